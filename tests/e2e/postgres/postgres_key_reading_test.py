"""Workers with `key` keep the order of records whose keys are hard to read."""

import json
import pathlib
import signal
import unittest

from support import ROOT
from support.machine import needs
from support.postgres_workers import SharedPostgresTest, python

# The key is a record's first letter, unless a file exists whose name is the record's last letter.
LOOKING_UP = """
def key_of(record):
    if os.path.exists(f"{stage}.{record.decode()[-1]}"):
        print("cannot look up")
        raise ConnectionError("no directory")
    return record[:1]
"""
RETRYING = "threads=4, on_error='retry', "


@needs("postgresql")
class Corpus(unittest.TestCase):
    def test_worker_reads_the_keys_that_weft_send_reads(self):
        """record_key_test.c checks `weft send` against the same file."""
        from weft.postgres._record_key import KeyReader
        corpus = pathlib.Path(ROOT, "tests/unit/base/text/record_keys.jsonl")
        for line in corpus.read_text("utf-8").splitlines():
            name, _, header, record, key = json.loads(line)
            with self.subTest(line):
                values = header.encode(), record.encode()
                if key is None:
                    self.assertRaises(ValueError, KeyReader(name), *values)
                else:
                    self.assertEqual(KeyReader(name)(*values), key.encode())

    def test_worker_also_reads_what_only_other_sources_can_send(self):
        from weft.postgres._record_key import KeyReader
        for header, record, key in ((b"", b'\n{"k": 1.50, "n": [NaN, -Infinity]}', b"1.50"),
                                    (b"n,k,k", b"1,2,3", b"2"), (b"k,n", b"ada", b"ada")):
            self.assertEqual(KeyReader("k")(header, record), key)
        self.assertRaisesRegex(ValueError, "no field 'k'", KeyReader("k"), b"", b'{"k": NaN}')
        self.assertRaisesRegex(ValueError, "not JSON", KeyReader("k"), b"", b"k")

    def test_malformed_keys_keep_the_names_under_which_they_are_queued(self):
        """A record would overtake the queued records of its key if the name changed."""
        from weft.postgres._record_key import KeyReader
        for header, record, name in ((b"", b'{"k": "caf\xe9"}', b"caf\xed\xb3\xa9"),
                                     (b"", rb'{"k": "a\ud83d"}', b"a\xed\xa0\xbd"),
                                     (b"k,v", b'"ab,1', b'"ab')):
            self.assertEqual(KeyReader("k")(header, record), name)

    def test_name_from_release_0_7_keeps_spaces_and_irregular_quotes(self):
        from weft.postgres._record_key import KeyReader
        name = KeyReader("a,b,c").legacy_name(b"a,b,c", b' x , "y""" ,"z"z\r', b"")
        self.assertEqual(name, b' x \x1fy"\x1f"z"z')


class KeyReading(SharedPostgresTest):
    def send_in_order(self, lines):
        import weft
        with weft.connect(self.nodes[0].socket).source(self.name, key=lambda r: "same") as source:
            source.send_many(lines)
            source.wait_for_commit(60)

    def break_lookup(self, letter):
        return pathlib.Path(self.path(f"{self.name}.{letter}", ""))

    def test_record_is_not_overtaken_after_a_temporary_error_of_the_key_function(self):
        marker = self.break_lookup(1)
        worker = self.worker(LOOKING_UP, "key=key_of, max_failed=9, temporary=(ConnectionError,)")
        self.send_in_order(["a1", "a2"])
        self.expect_log(worker, "is retrying: ConnectionError: no directory")
        marker.unlink()
        self.expect_lines(["a1", "a2"])

    def test_retry_reads_the_records_behind_an_unreadable_record_again(self):
        _, marker = self.break_lookup(1), self.break_lookup(2)
        self.worker(LOOKING_UP, RETRYING + "key=key_of")
        self.send_in_order(["a1", "b2", "c3"])
        self.expect_lines(["c3"])
        marker.unlink()
        result = python("-m", "weft.postgres", "keys", self.name, self.postgres.url(),
                        "(unreadable)", "--retry")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.expect_lines(["c3", "b2"])
        sizes = self.postgres.query("SELECT sum(records), sum(bytes) FROM weft_queue_sizes")
        self.assertEqual(sizes, [(1, 6)])

    def test_stage_with_a_wrong_key_is_failing_and_keeps_its_order_after_the_correction(self):
        lines = [json.dumps({"user": "ada", "n": number}) for number in range(30)]
        wrong = self.worker(options=RETRYING + "key='customer'")
        self.send_in_order(lines[:20])
        self.expect_report("most records have no readable key (ValueError: the record has no field")
        self.assertEqual(self.stage()["state"], "failing")
        wrong.signal(signal.SIGTERM)
        wrong.wait()
        self.worker("weft.postgres._moves.RECORDS_MAX = 3", "threads=4, key='user', max_failed=9")
        self.send_in_order(lines[20:])
        self.expect_lines(lines)

    def test_workers_stop_only_if_their_key_is_not_the_key_of_the_sources(self):
        for _ in range(2):
            self.worker(options="key='user', max_records=99")
        self.expect_sinks(2)
        # A worker reads only the start of the other's batch, which then ends inside a record.
        lines = [json.dumps({"user": number % 20, "n": number, "padding": "x" * 2000})
                 for number in range(200)]
        self.send(lines, "--json", "user")
        self.wait_until("the results are stored", lambda: self.count("lines") == 200)
        self.assertEqual(self.logs().strip(), "")
        self.start_sending(lines)
        for worker in self.workers:
            self.expect_exit(worker, "is not the key of its sources")
        self.assertEqual((self.count("lines"), self.count("weft_queue")), (200, 0))
        self.worker()
        self.wait_until("the batches are processed", lambda: self.count("lines") == 400)

    def test_worker_without_key_reports_queued_records_while_the_sources_are_quiet(self):
        keyed = self.holder(["a"], options="key=bytes")
        keyed.kill()
        self.worker("weft.postgres._worker.NO_KEY_S = 0")
        self.expect_report("this worker has no key")
