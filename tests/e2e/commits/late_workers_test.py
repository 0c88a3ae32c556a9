"""A worker that joins a stage takes no key that is in use."""

import os

from support.cluster import ClusterTest, agree, wait_until
from support.files import lines_in
from support.machine import needs
from support.pipes import Piped
from support.programs import FAST, NO, Program, Stories, joined
from support.released import V0_16, released_weft

KEYS = [b"key%02d" % n for n in range(40)]
NO_KEYS = "gets no keys"


class Jobs(ClusterTest, Stories):
    def setUp(self):
        super().setUp()
        self.nodes = self.start_nodes(2, **FAST)

    def stored(self, name):
        return sorted(lines_in(self.path(name))) if os.path.isdir(self.path(name)) else []

    def committing(self, node, name, *flags):
        return self.recv(node, "--commit-to", self.path(name), "--commit-interval", "10ms", *flags)

    def joins(self, *sinks):
        for sink in sinks:
            wait_until("the late sink says so", lambda sink=sink: NO_KEYS in sink.said())

    def begin_printing(self):
        first = self.recv(self.nodes[0])
        source = self.source(self.nodes[0])
        source.write(KEYS)
        wait_until("the job has begun", lambda: len(first.lines()) == len(KEYS))
        late = [self.recv(node) for node in self.nodes]
        self.joins(*late)
        source.write(KEYS)
        wait_until("the first sink gets all", lambda: len(first.lines()) == 2 * len(KEYS))
        return source, first, late

    def test_late_printing_sinks_succeed_with_the_job(self):
        source, first, late = self.begin_printing()
        self.end_input(source, first, *late)
        self.assertEqual([sink.lines() for sink in late], [[], []])

    def test_late_printing_sinks_fail_with_the_job(self):
        source, first, late = self.begin_printing()
        source.kill()
        self.assertEqual([sink.wait() for sink in (first, *late)], [NO] * 3)

    def test_late_sinks_join_a_listed_job_after_one_source_has_finished(self):
        first = self.committing(self.nodes[0], "first", "--sources", "a,b")
        self.send_well(self.nodes[0], joined(KEYS), "--name", "a")
        late = [self.committing(node, f"late{node.number}", "--sources", "a,b")
                for node in self.nodes]
        self.joins(*late)
        self.send_well(self.nodes[1], joined(KEYS), "--name", "b")
        self.end_well(first, *late)
        self.assertEqual(self.stored("first"), sorted(2 * KEYS))
        self.end_well(self.committing(self.nodes[1], "late2", "--sources", "a,b"))

    def test_sink_that_misses_its_job_succeeds_only_on_another_node(self):
        first = self.committing(self.nodes[0], "first", "--sources", "a,")
        self.send_well(self.nodes[0], joined(KEYS), "--name", "a")
        self.end_well(first)
        self.end_well(self.committing(self.nodes[1], "late", "--sources", "a,"))
        self.assertEqual((self.stored("first"), self.stored("late")), (KEYS, []))
        again = self.committing(self.nodes[0], "again", "--sources", "a,")
        self.assertEqual(again.wait(), NO)
        self.assertIn("had already finished", again.said())

    def test_committing_sinks_of_one_node_wait_for_their_number(self):
        def start(number):
            return self.committing(self.nodes[1], f"out{number}", "--workers", "3")

        sinks = [start(0)]
        source = self.source(self.nodes[0], "--name", "a")
        source.write(KEYS)
        wait_until("the first sink waits", lambda: "2 more of the 3 workers" in sinks[0].said())
        sinks += [start(1), start(2)]
        self.end_input(source, *sinks)
        shares = [self.stored(f"out{number}") for number in range(3)]
        self.assertTrue(all(shares), shares)
        self.assertEqual(sorted(key for share in shares for key in share), KEYS)

    def test_sink_that_resumes_its_directory_gets_keys_again(self):
        sinks = [self.committing(node, f"out{node.number}") for node in self.nodes]
        source = self.source(self.nodes[0], "--sinks", "2", "--name", "a")
        source.write(KEYS)
        wait_until("both have records", lambda: self.stored("out1") and self.stored("out2"))
        sinks[1].kill()
        sinks[1] = self.committing(self.nodes[1], "out2")

        def has_new_record():
            source.write([b"new " + key for key in KEYS])
            return any(line.startswith(b"new") for line in self.stored("out2"))

        wait_until("the resumed sink has keys", has_new_record)
        self.end_input(source, *sinks)


class Pipes(Piped):
    def check_order(self, late_node, is_paused=False):
        self.output()
        flags = ["--follow", "--delimiter", " ", "--key-field", "1"]
        busy, go = self.path("busy"), self.path("go")
        self.pipe(2, "sh", "-c", f"touch {busy}; until test -e {go}; do sleep 0.1; done; cat",
                  flags=flags)
        self.placed(2)
        self.send_well(self.nodes[0], joined(key + b" 0" for key in KEYS), *flags[1:])
        wait_until("the first pipe holds the records", lambda: os.path.exists(busy))
        late = Program(self, self.nodes[late_node - 1], "pipe", self.stage(), self.stage() + ".out",
                       "--dir", self.path("late"), *flags, "--", "cat")
        rounds = 1

        def is_waiting():
            nonlocal rounds
            self.send_well(self.nodes[0], joined(key + b" %d" % rounds for key in KEYS), *flags[1:])
            rounds += 1
            return "to pass on its earlier records" in late.said()

        wait_until("the late pipe has records and waits", is_waiting)
        if is_paused:
            self.nodes[1].freeze()
            wait_until("the late pipe misses an answer",
                       lambda: any("node 2 to answer" in text for text in self.status(late_node)))
            self.nodes[1].thaw()
        self.assertEqual(self.lines(), [])
        with open(go, "wb"):
            pass
        wait_until("all records are out", lambda: len(self.lines()) == rounds * len(KEYS))
        for key in KEYS:
            self.assertEqual([line for line in self.lines() if line.startswith(key)],
                             [key + b" %d" % n for n in range(rounds)])

    def test_pipe_on_the_same_node_does_not_overtake(self):
        self.check_order(2)

    def test_pipe_on_another_node_does_not_overtake(self):
        self.check_order(3)

    def test_pipe_does_not_overtake_one_whose_node_is_paused(self):
        self.check_order(3, is_paused=True)

    @needs(V0_16)
    def test_pipe_does_not_overtake_while_a_member_is_old(self):
        self.nodes.append(self.start_node(4, weft=released_weft(V0_16), **self.settings))
        agree(self.nodes, (1, 2, 3, 4))
        self.check_order(3)
