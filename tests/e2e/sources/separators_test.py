"""Sources reject the records that a sink would write as two."""

import asyncio
import pathlib

import weft
import weft.aio
from support.cluster import ClusterTest
from support.programs import DONE, NO, Stories

WHOLE = [b"plain", b'5" disk', b'1,"a\nb"', b'\xef\xbb\xbf"a\n""b"""\r', b'1; "a\r\nb" ;2',
         b"1\ta\\\nb", b'"C:\\"|"a\nb"']
SPLIT = [b"a\nb", b"a\n", b"\n", b'1,"a"\n2,"b"', b'say "a\nb"', b'"a\nb" c', b'"a\nb""',
         b"a\\\\\nb", b'{\n"a": 1}']


class Separators(ClusterTest, Stories):
    def setUp(self):
        super().setUp()
        self.nodes = self.start_nodes(2, **{"checkpoint.expect": 2})
        self.socket, self.out = self.nodes[0].socket, self.path("out")

    def stored(self):
        return b"".join(path.read_bytes() for path in sorted(pathlib.Path(self.out).glob("[!.]*")))

    def test_python_source_rejects_a_record_and_stays_usable(self):
        sink = self.recv(self.nodes[1], "--commit-to", self.out)
        with weft.connect(self.socket).source(self.stage(), timeout=60) as source:
            for record in SPLIT:
                self.assertRaisesRegex(ValueError, "line feed", source.send, record)
                self.assertRaisesRegex(ValueError, "line feed", source.send_many, [b"x", record])
            source.send_many(WHOLE)
        self.end_well(sink)
        self.assertEqual(self.stored(), b"\n".join(WHOLE) + b"\n")

    def test_running_source_follows_the_separator_of_new_sinks(self):
        sink = self.recv(self.nodes[1], "--commit-to", self.path("first"), "--follow", "--null")
        producer = weft.Producer(self.stage(), path=self.socket, timeout=60)
        producer.send(b"a\nb")
        sink.stop()
        self.recv(self.nodes[1], "--commit-to", self.out, "--follow")
        producer.send(b"first")
        self.assertRaisesRegex(ValueError, "line feed", producer.send, b"c\nd")
        producer.send(b"e\0f")
        producer.close()

    def test_c_source_has_the_same_rule(self):
        self.recv(self.nodes[1], "--commit-to", self.out, "--follow")
        for record in SPLIT:
            sent = self.send(self.nodes[0], record + b"\0", "--null")
            self.assertEqual(sent.returncode, NO, record)
            self.assertIn(b"record 1 of standard input: a record contains a line feed", sent.stderr)
        self.send_well(self.nodes[0], b"\0".join(WHOLE), "--null")

    def test_named_source_resumes_after_the_record_is_corrected(self):
        sink = self.recv(self.nodes[1], "--commit-to", self.out, "--null", "--sources", "in")
        sent = self.send(self.nodes[0], b"a\nb\nc\0d\n", "--name", "in")
        self.assertEqual(sent.returncode, NO)
        self.assertIn(b"record 3 of standard input: a record contains a NUL", sent.stderr)
        self.send_well(self.nodes[0], b"a\nb\ncd\n", "--name", "in")
        self.end_well(sink)
        self.assertEqual(self.stored(), b"a\0b\0cd\0")

    def test_csv_of_any_dialect_is_sent(self):
        sink, data = self.recv(self.nodes[1]), b'1:"a\nb"\n2:c^\nd\n'
        self.send_well(self.nodes[0], data, "--csv", "--delimiter", ":", "--escape", "^")
        self.end_well(sink)
        self.assertEqual(sink.lines(), data.splitlines())

    def test_pipe_announces_its_separator_to_an_asyncio_source(self):
        async def send():
            async with (await weft.aio.connect(self.socket)).source("in", timeout=60) as source:
                with self.assertRaisesRegex(ValueError, "line feed"):
                    await source.send(b"a\nb")
                await source.send(b"a\0b")

        sink = self.recv(self.nodes[0], "--commit-to", self.out)
        pipe = self.nodes[1].spawn("pipe", "in", self.stage(), "--dir", self.path("pipe"), "--",
                                   "cat")
        asyncio.run(send())
        self.assertEqual(pipe.wait(60), DONE)
        self.end_well(sink)
        self.assertEqual(self.stored(), b"a\0b\n")
