"""Workers with `key` keep the order of records whose keys are hard to read."""

import json
import pathlib
import signal
import unittest

from support import ROOT
from support.machine import needs
from support.postgres import PYTHONPATH
from support.postgres_workers import SharedPostgresTest, python
from support.released import SEVENTH, released_python

RETRYING = "threads=4, on_error='retry', "


@needs("postgresql")
class Corpus(unittest.TestCase):
    def test_worker_reads_the_keys_that_weft_send_reads(self):
        """record_key_test.c checks `weft send` against the same file."""
        from weft.postgres._record_key import reader_of
        corpus = pathlib.Path(ROOT, "tests/unit/cli/formats/record_keys.jsonl")
        for line in corpus.read_text("utf-8").splitlines():
            name, _, header, record, key = json.loads(line)
            with self.subTest(line):
                values = header.encode(), record.encode()
                if key is None:
                    self.assertRaises(ValueError, reader_of(name), *values)
                else:
                    self.assertEqual(reader_of(name)(*values), key.encode())


class KeyReading(SharedPostgresTest):
    def test_workers_warn_only_if_their_key_is_not_the_key_of_the_sources(self):
        for _ in range(2):
            self.worker("weft.postgres._moves.COMPARING_SHARE = 1", "key='user', max_records=99")
        self.expect_sinks(2)
        lines = [json.dumps({"user": number % 20, "n": number}) for number in range(200)]
        self.send(lines, "--json", "user")
        self.wait_until("the results are stored", lambda: self.count("lines") == 200)
        self.assertEqual(self.logs().strip(), "")
        self.send(lines, "--json", "n")
        self.wait_until("a worker warns", lambda: "is not the key of its sources" in self.logs())

    @needs("releases")
    def test_csv_key_with_spaces_stays_in_one_queue_through_an_upgrade_and_a_rollback(self):
        """All calls fail until the end, and the workers of the two releases take turns."""
        released = released_python(SEVENTH, self.path("released"))
        self.postgres.query(python("-m", "weft.postgres", path=[released, *PYTHONPATH]).stdout)
        lines = []
        for library, users in ((released, "a"), (None, "ab"), (released, "ab"), (None, "ab")):
            worker = self.worker("function = lambda batch, db: 1 / 0", RETRYING + "key='user,x'",
                                 library=library)
            new = [f"{len(lines)}, {user} ,\t1" for user in users]
            self.send(["n, user, x", *new], "--csv", "--key-field", "user,x")
            lines += new
            self.wait_until("the records are queued",
                            lambda: self.count("weft_queue") == len(lines))
            worker.signal(signal.SIGTERM)
            worker.wait()
        queues = self.postgres.query("SELECT name, count(*) FROM weft_queue "
                                     "JOIN weft_keys USING (key) GROUP BY name ORDER BY name")
        self.assertEqual(queues, [(b" a \x1f\t1", 4), (b"b\x1f1", 3)])
