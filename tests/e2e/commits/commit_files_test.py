"""`weft recv --commit-to`: each line is in exactly one file, whatever ends."""

import contextlib
import fcntl
import os
import pathlib
import signal
import time

from support.cluster import agree, everything, wait_until
from support.files import (
    FAST,
    Files,
    final_names,
    lines_in,
    marked_names,
)
from support.flow import Flow
from support.process import freeze
from support.programs import DONE, NO, joined
from support.users import public_weft


class CommittedFiles(Files):
    usual_seconds = 40

    def flow_to_two_sinks(self):
        sinks = [self.sink(n) for n in (1, 2)]
        self.placed(1, 2)
        return sinks, self.flow(3)

    def test_each_line_is_in_one_file(self):
        sinks = [self.sink(n) for n in (1, 2, 3)]
        self.placed(1, 2, 3)
        flow = self.flow(1)
        count = self.commits(self.dirs[1])
        self.commits(self.dirs[1], count)
        self.ends(flow, sinks)
        self.check(flow, self.dirs)
        for name in final_names(self.dirs[1]):
            self.assertRegex(name, rf"^{self.stage()}-\d{{12}}-2$")

    def test_lines_are_in_files_when_their_source_ends(self):
        """Also if the sink goes on: a script may read the files then."""
        self.sink(2, None, "--follow")
        self.placed(2)
        for count in range(1, 11):
            self.send_well(self.nodes[count % 3], b"weft\n")
            self.assertEqual(len(lines_in(self.dirs[1])), count)

    def test_several_sinks_share_a_directory(self):
        shared = self.dirs[0]
        sinks = [self.sink(n, shared) for n in (1, 2, 3)]
        self.placed(1, 2, 3)
        flow = self.flow(2)
        self.commits(shared)
        sinks[2].kill()
        before = final_names(shared)
        sinks[2] = self.sink(3, shared)
        wait_until("the new sink commits, and not only names an old file", lambda: sum(
            name.endswith("-3") for name in final_names(shared) if name not in before) > 1)
        self.ends(flow, sinks)
        self.check(flow, [shared])

    def test_a_killed_sink_starts_again(self):
        sinks, flow = self.flow_to_two_sinks()
        for _ in range(3):
            self.commits_more(self.dirs[1])
            sinks[1].kill()
            sinks[1] = self.sink(2)
        self.commits_more(self.dirs[0], 3)
        self.ends(flow, sinks)
        self.check(flow, self.dirs[:2])

    def test_a_stopped_sink_is_left_out_and_attaches_again(self):
        """The epoch that it holds up is aborted. Its lines are in other files."""
        sinks, flow = self.flow_to_two_sinks()
        self.commits(self.dirs[1])
        freeze(sinks[1].process)
        self.commits_more(self.dirs[0], 3)
        sinks[1].process.send_signal(signal.SIGCONT)
        wait_until("it attaches again", lambda: "reattaching" in sinks[1].said())
        self.commits_more(self.dirs[1])
        self.ends(flow, sinks)
        self.check(flow, self.dirs[:2])

    def test_the_only_sink_has_a_file_of_an_undecided_epoch(self):
        """Sink 1 has written its part of an epoch that sink 2 holds up. Both are killed,
        and only sink 1 starts again."""
        sinks, flow = self.flow_to_two_sinks()
        self.commits(self.dirs[1])
        freeze(sinks[1].process)
        time.sleep(1)
        wait_until("sink 1 has written its part", lambda: marked_names(self.dirs[0]))
        for sink in sinks:
            sink.kill()
        sinks = [self.sink(1)]
        self.commits_more(self.dirs[0])
        self.ends(flow, sinks)
        self.recv(self.nodes[1], "--commit-to", self.dirs[1], "--timeout", "1s").wait()
        self.check(flow, self.dirs[:2])

    def test_files_appear_in_the_order_of_their_epochs(self):
        """Sink 1 is killed with a file of an epoch that sink 2 holds up. The next sink
        cannot settle this file for a while, because the test has locked it."""
        sinks, flow = self.flow_to_two_sinks()
        self.commits(self.dirs[0])
        freeze(sinks[1].process)
        wait_until("sink 2 holds up an epoch", lambda: marked_names(self.dirs[0]))
        sinks[0].kill()
        before = final_names(self.dirs[0])
        earlier = marked_names(self.dirs[0])
        with contextlib.ExitStack() as files:
            for name in earlier:
                file = files.enter_context(open(os.path.join(self.dirs[0], name), "rb"))
                fcntl.flock(file, fcntl.LOCK_EX)
            sinks[0] = self.sink(1)
            sinks[1].process.send_signal(signal.SIGCONT)
            wait_until("later epochs commit", lambda: final_names(self.dirs[0]) != before
                       or len(marked_names(self.dirs[0])) > len(earlier) + 2)
            self.assertEqual(final_names(self.dirs[0]), before)
        self.commits(self.dirs[0], len(before) + 2)
        self.ends(flow, sinks)
        self.check(flow, self.dirs[:2])

    def test_a_node_is_killed_and_starts_again(self):
        sinks, flow = self.flow_to_two_sinks()
        self.commits(self.dirs[1])
        self.nodes[1].restart()
        self.assertEqual(sinks[1].wait(), NO, sinks[1].said())
        agree(self.nodes, (1, 2, 3))
        sinks[1] = self.sink(2)
        self.commits_more(self.dirs[1])
        self.ends(flow, sinks)
        self.check(flow, self.dirs[:2])


class Table(Flow):
    """A flow of CSV records."""

    HEADER = b"key\tsource\tnumber"

    def __init__(self, story, node, stage, **kwargs):
        super().__init__(story, node, stage, "--csv", "--delimiter", "\t", key="key", **kwargs)

    def feed(self):
        self.stdin.write(self.HEADER + b"\n")
        super().feed()


class CsvFiles(Files):
    """Each file begins with the header, and has it only there."""

    def table(self, number, **kwargs):
        return Table(self, self.nodes[number - 1], self.stage(), **kwargs)

    def check_tables(self, flows, dirs):
        rows = []
        for directory in dirs:
            for name in final_names(directory):
                with open(os.path.join(directory, name), "rb") as f:
                    header, *others = f.read().splitlines()
                self.assertEqual(header, Table.HEADER, name)
                self.assertTrue(others, name)
                self.assertFalse(header in others, name)
                rows += others
        for flow in flows:
            self.assertEqual(sorted(flow.numbers(rows)), list(range(flow.written)))

    def test_sinks_that_come_later_know_the_header(self):
        sinks = [self.sink(n, None, "--follow") for n in (1, 2)]
        self.placed(1, 2)
        flows = [self.table(3), self.table(1)]
        self.commits(self.dirs[1])
        sinks[1].kill()
        sinks[1] = self.sink(2, None, "--follow")
        sinks.append(self.sink(3, None, "--follow"))
        for directory in self.dirs[1:]:
            self.commits_more(directory, 2)
        for flow in flows:
            flow.enough.set()
        self.end_well(*flows)
        self.check_tables(flows, self.dirs)

    def test_a_sink_goes_on_with_other_sources(self):
        sink = self.sink(1, None, "--follow")
        self.placed(1)
        for start in (self.table, self.flow):
            flow = start(2)
            self.commits_more(self.dirs[0])
            self.assertEqual(flow.finish(), DONE, flow.said())
            if isinstance(flow, Table):
                self.check_tables([flow], self.dirs[:1])
                tables = final_names(self.dirs[0])
        for name in set(final_names(self.dirs[0])) - set(tables):
            with open(os.path.join(self.dirs[0], name), "rb") as f:
                self.assertNotIn(Table.HEADER, f.read())
        self.send_well(self.nodes[1], b"id,city\n1,a\n", "--csv", "--key-field", "city")
        wait_until("it is told", lambda: "use different stages" in sink.said())
        with open(os.path.join(self.dirs[0], final_names(self.dirs[0])[-1]), "rb") as f:
            self.assertEqual(f.read(), b"id,city\n1,a\n")

    def texts(self):
        return [pathlib.Path(self.dirs[0], name).read_bytes() for name in final_names(self.dirs[0])]

    def test_sources_with_names_have_their_own_headers(self):
        self.sink(1, None, "--follow")
        tables = [b"id,city\n1,a\n", b"city,id\nb,2\n", b"3,c\n", b"id,city\n4,d\n"]
        for number, table in enumerate(tables):
            key = "city" if b"city" in table else "2"
            self.send_well(self.nodes[number % 2], table, "--csv", "--key-field", key, "--name",
                           f"day{number}")
        self.assertEqual(self.texts(), tables)

    def test_record_that_equals_the_header_is_kept(self):
        """A large record follows a header that no sink acknowledges."""
        self.sink(1, None, "--follow")
        table = b"word\n" + b"x" * 300_000 + b"\nword\nloom\n"
        for number, name in enumerate(((), ("--name", "words"))):
            self.send_well(self.nodes[1], table, "--csv", "--key-field", "word", *name)
            rows = [row for text in self.texts() for row in text.splitlines()[1:]]
            self.assertTrue(rows == table.splitlines()[1:] * (number + 1))

    def test_records_that_are_sent_again_have_their_header(self):
        """The source is interrupted while the stage has no sink."""
        sink = self.sink(1, None, "--follow")
        source = self.source(self.nodes[1], "--csv", "--key-field", "city")
        source.write([b"id,city", b"1,a"])
        self.commits(self.dirs[0])
        freeze(sink.process)
        source.write([b"2,b"])
        wait_until("it is on its way", lambda: any(
            peer["unconfirmed_records"] for peer in self.nodes[1].info()["shuffle"]["peers"]))
        sink.end()
        source.process.terminate()
        self.sink(1, None, "--follow")
        wait_until("it is in a file", lambda: b"2,b" in b"".join(self.texts()))
        self.assertEqual(self.texts(), [b"id,city\n1,a\n", b"id,city\n2,b\n"])


class RandomEnds(Files):
    """Node 3 has the source. The sinks on other nodes are killed or stopped, or their nodes
    are, and start again."""

    def test_sinks_and_their_nodes_end_at_any_time(self):
        self.random_ends([1, 2], self.dirs[:2])

class RandomEndsWithMajority(RandomEnds):
    is_release_check = True
    settings = {**FAST, "checkpoint.expect": 3}


class LittleMemory(Files):
    settings = {**FAST, "shuffle.max_frame": "1MiB", "shuffle.memory_budget": "17MiB"}

    def test_more_lines_than_a_node_can_keep(self):
        lines = [b"%09d %s" % (i, b"x" * 110) for i in range(200000)]
        sink = self.sink(1)
        self.placed(1)
        sent = self.send(self.nodes[0], joined(lines))
        self.assertEqual(sent.returncode, DONE, everything())
        self.assertEqual(sink.wait(), DONE, sink.said())
        self.assertEqual(lines_in(self.dirs[0]), lines)


class UnusableDirectories(Files):
    def test_a_directory_that_is_not_writable_is_reported(self):
        os.mkdir(self.dirs[0], 0o555)
        self.nodes[0].weft = public_weft(self.cluster)
        user = {"user": 65534} if os.geteuid() == 0 else {}
        result = self.nodes[0].run(
            "recv", self.stage(), "--commit-to", self.dirs[0], **user)
        self.assertEqual(result.returncode, NO, everything())
        self.assertEqual(
            result.stderr.decode(),
            f"weft: cannot create files in {self.dirs[0]}: Permission denied\n")
