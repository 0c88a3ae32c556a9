"""The libraries of release 0.16 against new nodes. mixed_releases_test.py covers C's peers."""

import pathlib
import subprocess
import sys

from support import ROOT
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.programs import DONE, FAST, Stories, joined, words
from support.released import V0_16, released_libweft, released_python, released_weft

SOURCE = """
with node.source(stage, name="import") as source:
    for line in sys.stdin.buffer.read().splitlines()[source.committed:]:
        source.send(line)
"""
WORKER = """
for batch in node.batches(stage, sys.argv[3], int(sys.argv[4])):
    for record in batch:
        print(record.decode())
print(batch.number)
"""
MEMBER = """
with node.group(stage, 2, lambda *_: None) as group:
    group.join()
    print(group.allreduce(21))
    group.finish()
"""
ENTRIES = """
node.kv.set("colour", "blue")
print(node.kv.get("colour"), len(node.members()))
"""


class PreviousLibraries(ClusterTest, Stories):
    release = V0_16
    usual_seconds = 15

    def setUp(self):
        super().setUp()
        self.nodes = self.start_nodes(2, **FAST)
        self.library = released_python(self.release, self.path("older"))

    def python(self, node, code, *args):
        prelude = ("import sys, weft\nassert '/older/' in weft.__file__\n"
                   "node, stage = weft.connect(sys.argv[1]), sys.argv[2]\n")
        return self.start_process(
            [sys.executable, "-c", prelude + code, node.socket, self.stage(), *args],
            {"PYTHONPATH": self.library, "WEFT_JOB": "test"},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def output_of(self, program, data=b""):
        output, _ = program.communicate(data, timeout=LIMIT_S)
        self.assertEqual(program.returncode, DONE)
        return output

    def compile_client(self):
        """Builds the release's own test program against its library."""
        folder = released_libweft(self.release, self.path("libweft"))
        source = subprocess.check_output(
            ["git", "-C", ROOT, "show", f"{self.release}:tests/e2e/client.c"])
        subprocess.run(["cc", self.path("client.c", source), "-I", folder, "-o", f"{folder}/client",
                        f"{folder}/libweft.so.0", f"-Wl,-rpath,{folder}"], check=True)
        return f"{folder}/client"

    def test_python_resumes_a_named_source_and_reads_each_record_once(self):
        after = b"0"
        for begin, end in (0, 1000), (1000, 2000):
            worker = self.python(self.nodes[0], WORKER, self.path("batches"), after)
            self.output_of(self.python(self.nodes[1], SOURCE), joined(words(end)))
            *received, after = self.output_of(worker).splitlines()
            self.assertEqual(received, words(end)[begin:])

    def test_python_runs_a_group_and_sets_entries(self):
        members = [self.python(node, MEMBER) for node in self.nodes]
        self.assertEqual([self.output_of(member) for member in members], [b"42\n"] * 2)
        self.assertEqual(self.output_of(self.python(self.nodes[0], ENTRIES)), b"blue 2\n")
        wait_until("the entry arrives", lambda: self.nodes[1].get("colour", 1) == "blue")

    def test_c_reads_each_record_of_a_resumed_source_once(self):
        client, results = self.compile_client(), self.path("results")
        for count in 1000, 2000:
            worker = self.start_process([client, "batches", self.nodes[0].socket, self.stage(), "1",
                                         self.path("batches"), results], stdout=subprocess.PIPE)
            subprocess.run([released_weft(self.release), "-S", self.nodes[1].socket, "send",
                            self.stage(), "--name", "import"], input=joined(words(count)),
                           check=True, timeout=LIMIT_S)
            self.output_of(worker)
            self.assertEqual(pathlib.Path(results).read_bytes(), joined(words(count)))
