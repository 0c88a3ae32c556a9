"""The C library at real nodes. tests/e2e/client.c has the programs."""

import collections
import os
import pathlib
import re
import signal
import subprocess
import unittest

from support import BUILD, ROOT
from support.c_programs import HEADER, Program, build, build_example
from support.cluster import (
    ClusterTest,
    SharedClusterTest,
    check_growth,
    memory_kib,
    wait_until,
)
from support.machine import needs
from support.pages import saved_file
from support.process import Process, freeze

MEMORY_KIB = 16 * 1024  # that a source may take while its sink is full


def build_sink_example(directory):
    """The receiving loop of the C library's reference page, as the body of a program."""
    with open(os.path.join(ROOT, "docs", "reference", "c.md"), encoding="utf-8") as f:
        loop = re.search(r"^    struct weft_sink \*sink = weft_sink_open\(.*?_close\(sink\);\n",
                         f.read(), re.MULTILINE | re.DOTALL)[0]
    return build(os.path.join(directory, "sink-example"),
                 f"#include <stdio.h>\n#include <weft.h>\nint main(void)\n{{\n{loop}}}\n")


Edges = list[tuple[int, int]]


def edge_list(edges: Edges) -> bytes:
    return b"".join(b"%d %d\n" % edge for edge in edges)


def pagerank(edges: Edges) -> tuple[list[str], int]:
    """Returns the lines that the example must print, and the step at which it converges."""
    degree = collections.Counter(a for a, _ in edges)
    score = [10**9] * (max(map(max, edges)) + 1)
    for step in range(1, 200):
        total = [0] * len(score)
        for a, b in edges:
            total[b] += score[a] // degree[a]
        previous, score = score, [15 * 10**7 + each * 85 // 100 for each in total]
        if sum(abs(a - b) for a, b in zip(previous, score)) <= 20 * len(edges):
            return sorted(f"{v} {each / 1e9:.9f}" for v, each in enumerate(score)), step
    raise AssertionError("the scores do not converge")


class PageRankExample(ClusterTest):
    """The graph is a long path with a few shortcuts, so that every step changes the scores."""

    EDGES = [(v, v + 1) for v in range(400)] + [(v, v * 7 % 400) for v in range(0, 400, 150)]

    def setUp(self):
        super().setUp()
        self.nodes = self.cluster.start(3)
        with open(os.path.join(ROOT, "docs/examples/pagerank.c"), encoding="utf-8") as f:
            self.program = pathlib.Path(build(self.path("pagerank"), f.read()))

    def run_members(self, *inputs: bytes, code: int = 0) -> tuple[list[str], str]:
        """Runs one member for each input. Returns their scores and their messages."""
        members = []
        for rank, content in enumerate(inputs):
            (self.program.parent / f"edges{rank}").write_bytes(content)
            members.append(self.start_process(
                [self.program, str(len(inputs)), f"edges{rank}"], cwd=self.program.parent,
                env={"WEFT_NODE_SOCKET": self.nodes[rank].socket, "WEFT_JOB": "test"}, text=True,
                stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        scores, said = map("".join, zip(*(member.communicate(timeout=60) for member in members)))
        self.assertEqual([member.returncode for member in members], [code] * len(inputs), said)
        return sorted(scores.splitlines()), said

    def assert_run(self, edges: Edges, first_step: int, size: int = 3) -> None:
        scores, said = self.run_members(*[edge_list(edges)] * size)
        self.assertEqual(scores, pagerank(edges)[0])
        self.assertEqual(said.count(f"starts after step {first_step}\n"), size, said)

    def snapshots(self, pattern="*"):
        return sorted(self.program.parent.glob(f"pagerank-{pattern}"))

    def test_members_resume_only_from_snapshots_that_all_of_them_have(self):
        self.assert_run(self.EDGES, 0)
        last = pagerank(self.EDGES)[1]
        self.assertCountEqual([path.suffix for path in self.snapshots()],
                              [f".{last - 1}", f".{last}"] * 3)
        self.assert_run(self.EDGES, last)
        for node in self.nodes:
            contacts = re.findall(r"first contact with .* at (\S+), .* shuffle:addr", node.log())
            self.assertCountEqual(contacts,
                                  [n.get("shuffle:addr") for n in self.nodes if n is not node])

        # Rank 1 fails when it cannot save step 50, so it is one step behind the others.
        obstacle = self.snapshots("*-1-of-3.*")[0].with_suffix(".50")
        for path in self.snapshots("*-1-of-3.*"):
            path.unlink()
        obstacle.mkdir()
        said = self.run_members(*[edge_list(self.EDGES)] * 3, code=1)[1]
        self.assertEqual(said.count("starts after step 0\n"), 3, said)
        self.assertEqual(said.count("member 1 (node 2) of group pagerank"), 2, said)
        self.assertEqual(said.count(f"cannot create {obstacle.name}"), 3, said)
        obstacle.rmdir()
        self.assert_run(self.EDGES, 49)

        self.snapshots(f"*-0-of-3.{last}")[0].write_bytes(b"cut short")
        self.assert_run(self.EDGES, last - 1)

        # The lowest step is now the last but one, which rank 2 does not have.
        self.snapshots(f"*-0-of-3.{last}")[0].unlink()
        self.snapshots(f"*-2-of-3.{last - 1}")[0].unlink()
        self.assert_run(self.EDGES, 0)

        self.assert_run(self.EDGES, 0, size=1)
        self.assert_run(self.EDGES[:-1], 0)

    def test_changed_program_does_not_resume_from_old_scores(self) -> None:
        self.assert_run([(0, 1)], 0, size=1)
        code = pathlib.Path(ROOT, "docs/examples/pagerank.c").read_text(encoding="utf-8")
        build(self.program, code.replace("DAMPING_PERCENT = 85", "DAMPING_PERCENT = 50"))
        self.assertEqual(self.run_members(b"0 1\n")[0], ["0 0.500000000", "1 0.750000000"])

    def test_edge_list_is_read_completely_or_refused(self) -> None:
        for content in (b"# Directed graph\r\n# FromNodeId\tToNodeId\r\n0\t1\r\n1\t2\r\n",
                        b"%" + b" long" * 1000 + b"\n\n  0  1 # first\n1 2",
                        b"\xef\xbb\xbf0,1\r\n1;2\r\n,\r\n"):
            self.assertEqual(self.run_members(content)[0], pagerank([(0, 1), (1, 2)])[0])
        for line in (b"source,target", b"1", b"1 2 0.5", b"-1 2", b"1 2.0", b"1 4294967298",
                     b"1 2\r2 3", b"1 2" + b" " * 1000 + b"3", "1 2".encode("utf-16-le")):
            self.assertIn("edges0:3: ", self.run_members(b"#\n0 1\n" + line, code=1)[1])
        self.assertIn("contains no edges", self.run_members(b"# empty\n", code=1)[1])
        said = self.run_members(b"0 1\n", b"1 0\n", code=1)[1]
        self.assertEqual(said.count("different graphs"), 2, said)


class CLibrary(SharedClusterTest):
    def test_each_record_reaches_the_owner_of_its_key(self):
        sinks = [Program(self, n, "sink", "owners", 1) for n in self.nodes]
        source = Program(self, self.nodes[0], "source", "owners", 3, 2)
        lines = [f"{i % 100:02d},{i}" for i in range(20000)]
        source.write("\n".join([*lines, ""]).encode())
        self.assertEqual(source.wait()[-1], "acknowledged 20000")
        for sink in sinks:
            sink.wait()
        records = [sink.lines("record ") for sink in sinks]
        self.assertEqual(sorted(sum(records, [])), sorted(lines))
        self.assertEqual(sum(len({r[:2] for r in found}) for found in records), 100)

    def test_checkpoint_has_a_mark_at_both_ends(self):
        sink = Program(self, self.nodes[1], "sink", "marks", 1)
        source = Program(self, self.nodes[0], "source", "marks", 1, 0)
        source.write(b"before\n" * 100)
        wait_until("the records arrive", lambda: len(sink.lines("record")) == 100)
        epoch = self.nodes[2].json("barrier")["epoch"]
        for program in (source, sink):
            wait_until("the outcome arrives", lambda p=program: p.lines("committed"))
        source.write(b"behind\n")
        source.wait()
        sink.wait()
        for program in (source, sink):
            self.assertEqual(program.lines("mark "), [f"{epoch} 100"])
            self.assertEqual(program.lines("committed "), [f"{epoch} 100"])
        lines = [line for line in sink.lines() if "waiting" not in line]
        self.assertEqual(lines[100:102], [f"mark {epoch} 100", f"committed {epoch} 100"])
        self.assertEqual(lines[102], "record behind")

    def test_open_attaches_without_a_further_call(self):
        program = build(self.path("idle"), """
            #include <stdio.h>
            #include <weft.h>
            int main(int argc, char **argv)
            {
                struct weft_sink *sink = weft_sink_open(argv[argc - 1], "idle-in", 1);

                getchar();
                weft_sink_close(sink);
            }""")
        idle = self.start_process([program, self.nodes[0].socket], stdin=subprocess.PIPE)
        wait_until("the sink is attached", lambda: "idle-in" in str(self.nodes[0].info()))
        idle.communicate(timeout=30)

    def test_one_thread_reads_several_sinks(self):
        sinks = Program(self, self.nodes[1], "sinks", "first", "second", "third")
        for stage in ("second", "third", "first"):
            source = Program(self, self.nodes[0], "source", stage, 1, 0)
            source.write(f"{stage}\n".encode() * 1000)
            source.wait()
        self.assertEqual(sorted(sinks.wait()),
                         sorted(f"record {s}" for s in ("first", "second", "third") * 1000))

    def test_full_sink_makes_the_source_wait(self):
        sink = Program(self, self.nodes[1], "sink", "full", 1)
        wait_until("the sink is there", lambda: self.nodes[0].get("weft:sinks", 2))
        freeze(sink.process)
        source = Program(self, self.nodes[0], "full", "full", 1000)
        before_kib = memory_kib(source.process)
        wait_until("the source waits", lambda: len(source.lines()) == 2)
        state, sent = source.lines()[0].split()
        self.assertEqual((state, source.lines()[1]),
                         ("full", "the sinks have not accepted the records yet"))
        check_growth(memory_kib(source.process) - before_kib, MEMORY_KIB)
        sink.process.send_signal(signal.SIGCONT)
        self.assertEqual(source.wait()[-1], f"acknowledged {sent}")
        sink.wait()
        self.assertEqual(len(sink.lines("record")), int(sent))

    def test_record_is_sent_without_another_call(self):
        sink = Program(self, self.nodes[1], "sink", "rare", 1)
        source = Program(self, self.nodes[0], "rare", "rare",
                         configuration="[Node]\r\n  Socket = '{}' ; its path\r\n[shuffle]\n")
        wait_until("the records arrive", lambda: sink.lines("record") == ["one", "two"])
        source.write(b"\n")
        lines = source.wait()
        self.assertIn("belongs to the process that opened it", lines[0])
        self.assertEqual(lines[1:], ["acknowledged 2"])
        self.assertEqual(sink.wait()[-1], "record two")

    def test_killed_program_is_reported_at_the_other_end(self):
        sink = Program(self, self.nodes[1], "sink", "killed", 1)
        source = Program(self, self.nodes[0], "source", "killed", 1, 0)
        source.write(b"x\n")
        wait_until("the record arrives", lambda: sink.lines("record") == ["x"])
        source.process.kill()
        sink.wait(1)
        self.assertEqual(len(sink.lines("lost")), 1, sink.lines())

        sink = Program(self, self.nodes[1], "sink", "killed", 2)
        source = Program(self, self.nodes[0], "source", "killed", 1, 0)
        source.write(b"x\n")
        wait_until("the record arrives", lambda: sink.lines("record") == ["x"])
        sink.end()
        # The source may have exited already, which communicate() tolerates.
        source.process.communicate(b"y\n", timeout=60)
        self.assertIn("error", source.wait(1)[-2])

    def test_keys_are_text_and_watched(self):
        program = Program(self, self.nodes[0], "keys")
        self.assertEqual(program.wait(), [
            '1 c:a b="<é>"', "", "end",
            "1 c:a=", '1 c:a b="<é>"', "", "end",
            '1 c:a b="<é>"', "", "1 c:a b=(null)",
            'names that begin with "node:" are reserved for the node\'s own KV entries; choose '
            'another name',
            'there is no command "nonsense"'])

    def test_examples_of_the_reference_run_as_printed(self):
        sink = build_sink_example(self.cluster.dir)
        source = build(os.path.join(self.cluster.dir, "loom"),
                       saved_file("clients/c/README.md", "loom.c"))
        environment = {**os.environ, "WEFT_NODE_SOCKET": self.nodes[0].socket}
        reading = Process([sink], env=environment, stdout=subprocess.PIPE)
        subprocess.run([source], env=environment, check=True, timeout=60)
        self.assertEqual(reading.communicate(timeout=60)[0], b"loom\n")
        listing = build_example(self.cluster.dir, "docs/reference/c.md")
        self.assertRegex(subprocess.check_output([listing], env=environment, text=True, timeout=60),
                         r"^service/api = 10.0.0.5:8080\n(.+ is active\n){3}$")


class Header(unittest.TestCase):
    @needs("g++")
    def test_all_standards_accept_it(self):
        for language, standards in (("c", "c89 c99 c11 c2x"), ("c++", "c++98 c++11 c++20")):
            for standard in standards.split():
                subprocess.run(["cc", "-x", language, f"-std={standard}", "-pedantic", "-Wall",
                                "-Wextra", "-Wno-long-long", "-Werror", "-fsyntax-only", HEADER],
                               check=True)

    def test_library_exports_what_the_header_describes(self):
        text = subprocess.run(["cc", "-E", "-P", HEADER], check=True, capture_output=True,
                              text=True).stdout
        function_types = set(re.findall(r"typedef [\w *]*\b(weft_\w+)\(", text))
        described = set(re.findall(r"\b(weft_\w+)\(", text)) - function_types
        listed = subprocess.run(["nm", "--dynamic", "--defined-only", "--format=posix",
                                 os.path.join(BUILD, "libweft.so")],
                                check=True, capture_output=True, text=True).stdout
        exported = {line.split("@")[0] for line in listed.splitlines() if " T " in line}
        # Only the library of the embedded node calls this function.
        self.assertEqual(exported, described | {"weft_internal_register_port"})

    def test_library_needs_only_the_c_library(self):
        listed = subprocess.run(["readelf", "--dynamic", os.path.join(BUILD, "libweft.so")],
                                check=True, capture_output=True, text=True).stdout
        needed = set(re.findall(r"\(NEEDED\).*\[lib(\w+)", listed))
        self.assertEqual(needed - {"asan", "ubsan", "tsan", "pthread"}, {"c"})


class CLibraryAtFailingNodes(ClusterTest):
    def test_id_members_and_checkpoint_are_returned_in_structs(self):
        program = build(self.path("structs"), r"""
            #include <inttypes.h>
            #include <stdio.h>
            #include <weft.h>
            int main(int argc, char **argv)
            {
                struct weft_node *node = weft_node_open(argv[argc - 1]);
                struct weft_checkpoint c;
                struct weft_member m;
                uint64_t id = 0;
                int rc;

                weft_node_id(node, &id);
                printf("%" PRIu64 "\n", id);
                weft_node_list_members(node, 2);
                while (weft_node_next_member(node, &m) == WEFT_OK) {
                    printf("%" PRIu64 " %s %s %s %d %d\n", m.node, m.name, m.state, m.address,
                            m.is_live, m.is_self);
                }
                rc = weft_node_take_checkpoint(node, &c);
                printf("%d %s %" PRIu64 " %" PRIu64 " %u %s\n", rc,
                        c.outcome == WEFT_COMMITTED ? "committed" :
                        c.outcome == WEFT_ABORTED ? "aborted" : "unknown",
                        c.checkpoint, c.epoch, c.left_out, weft_node_error(node));
                weft_node_close(node);
            }""")
        first, second = self.cluster.start(2, **{"checkpoint.align_timeout": "6s"})

        def run(expected):
            *lines, last = subprocess.check_output([program, first.socket], text=True,
                                                   timeout=60).splitlines()
            c = first.checkpoints()[0]
            self.assertEqual(
                last, f"{expected} {c['checkpoint_id']} {c['epoch']} 0 {c['reason'] or ''}")
            return lines

        self.assertEqual(run("0 committed"), ["1", *(
            f"{m['id']} {m['name']} active {m['shuffle_addr']} 1 {m['self']:d}"
            for m in first.members().values())])
        sink = Program(self, second, "sink", "frozen", 1)
        source = Program(self, first, "source", "frozen", 1, 0)
        source.write(b"x\n")
        wait_until("the record arrives", lambda: sink.lines("record"))
        freeze(sink.process)
        run("-1 aborted")

    def test_committing_sink_is_opened_by_name(self):
        node = self.cluster.node(1, **{"node.data_dir": self.path("data")})
        node.start()
        sink = Program(self, node, "committing", "orders", configuration="[node]\nsocket={}\n")
        source = Program(self, node, "source", "orders", 1, 0)
        source.write(b"x\n")
        self.assertEqual(source.wait()[-1], "acknowledged 1")
        lines = sink.wait()
        self.assertEqual(lines[0], "record x")
        self.assertTrue([line for line in lines if line.startswith("committed")], lines)

    def test_requests_go_on_with_a_restarted_node(self):
        node = self.cluster.node(1).start()
        program = Program(self, node, "members")
        program.write(b"\n")
        wait_until("an answer", lambda: '"id":"1"' in "".join(program.lines()))
        node.kill()
        program.write(b"\n")
        wait_until("an error", lambda: program.lines("no node answers at " + node.socket))
        node.start()
        program.write(b"\n")
        self.assertIn('"id":"1"', program.wait()[-1])

    def test_killed_node_fails_its_streams(self):
        nodes = self.cluster.start(2)
        sink = Program(self, nodes[1], "sink", "killed", 1)
        source = Program(self, nodes[0], "source", "killed", 1, 0)
        source.write(b"x\n")
        wait_until("the record arrives", lambda: sink.lines("record") == ["x"])
        for node in nodes:
            node.kill()
        self.assertEqual(sink.wait(1)[-1], "error the node closed the connection before the end of "
                                           "the input")
        self.assertEqual(source.wait(1)[-2:], [
            "error the node closed the connection before confirming the 1 records that were sent; "
            "some or all of them may have been delivered", "acknowledged 0"])
        nodes[0].start()
        sink = Program(self, nodes[0], "sink", "killed", 1)
        source = Program(self, nodes[0], "source", "killed", 1, 0)
        source.write(b"y\n")
        self.assertEqual(source.wait()[-1], "acknowledged 1")
        self.assertEqual(sink.wait()[-1], "record y")
