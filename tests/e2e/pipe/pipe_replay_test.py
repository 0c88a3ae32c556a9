"""Sending the input that a pipe has set aside again."""

import pathlib

from support.cluster import wait_until
from support.pipes import OneNode
from support.programs import DONE, NO, Program, joined

ROWS = [b"ada,%d" % n for n in range(20)]


class Replay(OneNode):
    def sets_aside(self, header, *flags):
        """Returns the corrected file. Each pipe prefixes its lines with its partition."""
        self.output()
        for index in (0, 1):
            Program(self, self.nodes[0], "pipe", self.stage(), self.stage() + ".out", "--follow",
                    "--dir", self.path(f"pipe{index}"), "--partition", f"{index}/2",
                    "--max-failures", "1", "--",
                    "awk", f"/oops/ {{ exit 3 }} NR > {len(header)} {{ print {index}, $0 }}")
        self.send_well(self.nodes[0], joined([*header, *ROWS, b"ada,oops"]), "--name", "first",
                       *flags)
        directory = pathlib.Path(self.cluster.dir)
        wait_until("the input is set aside", lambda: list(directory.glob("pipe?/failed/*")))
        [path] = directory.glob("pipe?/failed/*")
        path.write_bytes(path.read_bytes().replace(b"oops", b"20"))
        return path

    def is_refused(self, reason, *args):
        sent = self.nodes[0].run("send", self.stage(), *map(str, args))
        self.assertEqual(sent.returncode, NO)
        self.assertRegex(sent.stderr.decode(), reason + ".*repeat the flags of the first send")

    def arrives_in_its_partition(self, path, *flags):
        sent = self.nodes[0].run("send", self.stage(), str(path), "--name", "again", *flags)
        self.assertEqual(sent.returncode, DONE, sent.stderr)
        prefix = path.parent.parent.name[-1:].encode() + b" "
        expected = [prefix + row for row in (*ROWS, b"ada,20")]
        wait_until("all rows have arrived", lambda: self.lines() == expected)

    def test_file_with_a_header_needs_its_flags(self):
        flags = ["--csv", "--key-field", "customer"]
        path = self.sets_aside([b"customer,cents"], *flags)
        self.is_refused("CSV header", path)
        self.is_refused("CSV header", path, "--csv", "--key-field", "1")
        self.is_refused("CSV header", "--from", path.parent)
        self.arrives_in_its_partition(path, *flags)

    def test_file_with_key_fields_needs_its_flags(self):
        flags = ["--key-field", "1", "--delimiter", ","]
        path = self.sets_aside([], *flags)
        self.is_refused("lose their keys", path)
        self.arrives_in_its_partition(path, *flags)

    def test_lines_that_are_their_own_keys_need_no_flags(self):
        path = self.sets_aside([])
        sent = self.nodes[0].run("send", self.stage(), str(path))
        self.assertEqual(sent.returncode, DONE, sent.stderr)
        wait_until("all rows have arrived", lambda: len(self.lines()) == len(ROWS) + 1)
