"""Groups in Python, at real nodes."""

import array
import concurrent.futures
import contextlib
import gc
import select
import signal
import subprocess
import sys
import threading

import weft
from support.c_programs import build, build_example
from support.cluster import ClusterTest, SharedClusterTest
from support.groups import WAIT_S, joined, opened, staying_level, together

C_MEMBER = r"""
    #include <stdio.h>
    #include <weft.h>

    static int on_record(void *group, uint32_t from, const struct weft_record *record)
    {
        printf("%u %.*s\n", from, (int)record->size, record->data);
        return weft_group_owner(*(struct weft_group **)group, record->data, record->size) !=
                weft_group_rank(*(struct weft_group **)group);
    }

    int main(int argc, char **argv)
    {
        struct weft_group *group = weft_group_open(argv[argc - 1], "mixed", 3, on_record, &group);
        char key[400];
        int rc;

        for (int i = 1; i <= 300; i++) {
            size_t size = (size_t)snprintf(key, sizeof(key), "%0*d", i, i);

            if (weft_group_send(group, key, size, key, size) != WEFT_OK) {
                return 1;
            }
        }
        rc = weft_group_barrier(group, UINT64_MAX) || weft_group_finish(group);
        fputs(rc == WEFT_OK ? "" : weft_group_error(group), stderr);
        weft_group_close(group);
        return rc;
    }"""


class Basics(SharedClusterTest):
    def test_records_arrive_in_order_and_between_their_barriers(self):
        def numbers(step):
            return [b"%d-%d" % (step, n) for n in range(20000)]

        def member(group):
            with group:
                self.assertEqual([group.node(rank) for rank in range(group.size)], [1, 2, 3])
                for step in (1, 2):
                    group.send_to(group.ALL, "é")
                    for record in numbers(step):
                        group.send(record, key=record)
                    group.send_many(iter(numbers(step)), key=bytes.decode)
                    group.send_many([bytes(65536), b""], to=(group.rank + 1) % 3)
                    group.barrier(step)
                    own = [r for r in numbers(step) if group.owner(r) == group.rank]
                    for sender in range(3):
                        last = [bytes(65536), b""] if (sender + 1) % 3 == group.rank else []
                        self.assertTrue([r for s, r in group.received if s == sender]
                                        == ["é".encode(), *own, *own, *last])
                    group.received.clear()
                group.finish()
            return group.rank

        self.assertEqual(together(member, [opened(n, "order", 3) for n in self.nodes]), [0, 1, 2])

    def test_c_and_python_members_agree_on_owners(self):
        keys = [b"%0*d" % (i, i) for i in range(1, 301)]
        program = self.start_process([build(self.path("member"), C_MEMBER), self.nodes[1].socket],
                                     stdout=subprocess.PIPE)

        def member(group):
            with group:
                group.send_many(keys, key=lambda record: record)
                group.barrier(2**64 - 1)
                group.finish()

        groups = [opened(node, "mixed", 3) for node in self.nodes[::2]]
        with concurrent.futures.ThreadPoolExecutor(1) as reader:
            output = reader.submit(program.communicate, timeout=WAIT_S)
            together(member, groups)
        self.assertEqual(program.returncode, 0)
        of_c = [(int(line[:1]), line[2:]) for line in output.result()[0].splitlines()]
        for rank, received in enumerate([groups[0].received, of_c, groups[1].received]):
            self.assertEqual(sorted(received), sorted(
                (sender, key) for sender in range(3) for key in keys
                if groups[0].owner(key) == rank))

    def test_leaving_without_finish_fails_every_member(self):
        first, second = joined(self.nodes[:2], "early")
        with self.assertRaisesRegex(weft.GroupError, r"call finish\(\)"), second:
            pass
        lost = r"member 1 \(node 2\) of group early was lost"
        with self.assertRaisesRegex(weft.GroupError, lost), first:
            with self.assertRaisesRegex(weft.GroupError, lost):
                first.barrier(1)


class Calls(SharedClusterTest):
    def test_invalid_arguments_send_nothing(self):
        node = weft.connect(self.nodes[0].socket)
        for error, arguments in ((ValueError, ("a b", 1, print)), (ValueError, ("a", 0, print)),
                                 (ValueError, ("a", 65, print)), (TypeError, ("a", "1", print)),
                                 (TypeError, ("a", 1, 7))):
            self.assertRaises(error, node.group, *arguments)
        group = opened(self.nodes[0], "invalid", 1)
        self.assertRaisesRegex(weft.WeftError, "until the group is joined", lambda: group.rank)
        with group:
            for error, text, call in (
                    (ValueError, "rank is 1", lambda: group.send_to(1, b"x")),
                    (ValueError, "rank is -1", lambda: group.send_to(-1, b"x")),
                    (TypeError, "rank is None", lambda: group.send_to(None, b"x")),
                    (ValueError, "rank is 1", lambda: group.send_many([b"x"], to=1)),
                    (ValueError, "rank is 1", lambda: group.node(1)),
                    (ValueError, "65,537 bytes", lambda: group.send_to(0, bytes(65537))),
                    (ValueError, "the limit is 64 KiB", lambda: group.send_to(0, bytes(65537))),
                    (ValueError, "too long", lambda: group.send_many([b"x", bytes(65537)], to=0)),
                    (TypeError, "a record", lambda: group.send_many([b"x", 7], to=0)),
                    (TypeError, "a key", lambda: group.send(b"x", 7)),
                    (TypeError, "either", lambda: group.send_many([b"x"])),
                    (TypeError, "single record", lambda: group.send_many("xy", to=0)),
                    (ValueError, "id is -1", lambda: group.barrier(-1)),
                    (ValueError, "id is", lambda: group.barrier(2**64))):
                self.assertRaisesRegex(error, text, call)
            group.finish()
            group.finish()
            self.assertRaisesRegex(weft.WeftError, "has finished", group.send_to, 0, b"x")
        self.assertEqual(group.received, [])

    def test_second_member_on_a_node_is_refused(self):
        (first,) = joined(self.nodes[:1], "twice")
        self.assertRaisesRegex(weft.GroupError, "already has a member",
                               opened(self.nodes[0], "twice", 1).join)
        first.finish()

    def test_join_that_times_out_withdraws_the_member(self):
        with self.assertRaisesRegex(TimeoutError, "of group late"):
            opened(self.nodes[0], "late", 2, timeout=0.05).__enter__()
        together(weft.Group.finish, joined(self.nodes[:2], "late"))

    def test_different_ids_fail_all_members(self):
        together(lambda group: self.assertRaisesRegex(
            weft.GroupError, "is at barrier [01], but .* is at barrier [01]", group.barrier,
            group.rank), joined(self.nodes[:2], "ids"))

    def test_barrier_that_times_out_is_repeated_and_names_the_awaited_member(self):
        waits = []
        first = opened(self.nodes[0], "slow", 2, on_wait=waits.append)
        second = opened(self.nodes[1], "slow", 2)
        first.join()
        first.send_to(1, b"once")
        awaited = ("waiting for member 1 (node 2) of group slow to reach barrier 7; "
                   "node 2 is named n2")
        for _ in range(WAIT_S * 10):
            with self.assertRaises(TimeoutError) as timeout:
                first.barrier(7, timeout=0.1)
            if waits and "barrier 7" in waits[-1]:
                break
        self.assertEqual(waits[-1], awaited)
        self.assertIn(awaited, str(timeout.exception))
        for call in (lambda: first.send_to(1, b"x"), lambda: first.barrier(8), first.finish):
            self.assertRaisesRegex(weft.WeftError, r"barrier\(7\) has timed out", call)
        second.barrier(7)
        first.barrier(7)
        self.assertEqual((waits[-1], second.received), ("", [(0, b"once")]))
        together(weft.Group.finish, [first, second])

    def fill(self, group, rank):
        """Sends until the receiver holds the sender back. Returns the number of records."""
        for count in range(0, 10000, 10):
            records = iter([bytes(60000)] * 10)
            try:
                group.send_many(records, to=rank, timeout=0.3)
            except TimeoutError:
                self.assertEqual(len(list(records)), 10)
                return count
        return self.fail("the sender was never held back")

    def test_send_that_times_out_sends_nothing(self):
        first, second = joined(self.nodes[:2], "full")
        count = self.fill(first, 1)
        together(weft.Group.finish, [first, second])
        self.assertEqual(len(second.received), count)

    def test_loss_of_a_member_that_is_held_back_is_reported(self):
        first, second, third = joined(self.nodes, "held")
        self.fill(first, 1)
        first.close()
        for group in (third, second):
            self.assertRaisesRegex(weft.GroupError, "member 0 .* was lost", group.barrier, 1)

    def test_members_that_flood_each_other_do_not_deadlock(self):
        def member(group):
            for _ in range(500):
                group.send_to(group.ALL, bytes(30000))
            group.finish()
            return len(group.received)

        self.assertEqual(together(member, joined(self.nodes[:2], "flood")), [1000, 1000])

    def test_one_thread_drives_all_members_with_poll(self):
        groups = joined(self.nodes, "loop")
        for group in groups:
            group.send_to(group.ALL, b"x")
            group.advance()
        ready = groups
        while True:
            for group in ready:
                with contextlib.suppress(TimeoutError):
                    group.finish(timeout=0)
            waiting = {group.poll()[0]: group for group in groups if group.poll()[0] >= 0}
            if not waiting:
                break
            poll = select.poll()
            for group in waiting.values():
                poll.register(*group.poll())
            ready = [waiting[fd] for fd, _ in poll.poll(WAIT_S * 1000)]
            self.assertTrue(ready)
        self.assertEqual([len(group.received) for group in groups], [3, 3, 3])

    def check_first_has_failed(self, group, reason):
        with self.assertRaisesRegex(weft.GroupError, f"member 0 .* failed: .*{reason}"):
            group.barrier(1)  # The lost member may have reached this barrier.
            group.finish()

    def test_exception_in_on_record_fails_every_member_at_once(self):
        def time_out(*_):
            raise TimeoutError("of the program")

        for name, error, text, on_record in (
                ("raises", TimeoutError, "of the program", time_out),
                ("calls", weft.WeftError, "from its callback", lambda *_: first.send_to(0, b"x"))):
            first = opened(self.nodes[0], name, 2, on_record)
            second = opened(self.nodes[1], name, 2)
            second.send_to(0, b"x")
            second.advance()
            self.assertRaisesRegex(error, text, first.barrier, 1)
            self.assertRaisesRegex(weft.GroupError, "interrupted", first.send_to, 0, b"x")
            self.check_first_has_failed(second, text)

    def test_another_thread_can_close_a_waiting_member(self):
        group = opened(self.nodes[0], "closed", 2)
        threading.Timer(0.05, group.close).start()
        self.assertRaisesRegex(weft.GroupError, "was closed", group.join)

    def test_callback_that_ends_its_group_gets_no_further_record(self):
        for name, end in ("closed", weft.Group.close), ("aborted", lambda g: g.abort("aborted")):
            calls = []
            group = opened(self.nodes[0], f"{name}-inside", 1, lambda *_: calls.append(end(group)))
            group.send_many([b"x", b"y"], to=0)
            self.assertRaisesRegex(weft.GroupError, name, group.barrier, 1)
            self.assertEqual((len(calls), group.rank, group.node(0)), (1, 0, 1))

    def test_exception_in_a_callback_during_a_send_is_the_reason_of_later_calls(self):
        group = opened(self.nodes[0], "in-send", 1, lambda *_: 1 / 0)
        with self.assertRaisesRegex(weft.GroupError, "ZeroDivisionError"), group:
            with self.assertRaises(ZeroDivisionError):
                for _ in range(3):
                    group.send_to(0, bytes(60000))
                group.barrier(1)

    def test_member_that_only_its_callback_refers_to_is_collected(self):
        cycle = []
        cycle.append(opened(self.nodes[0], "cycle", 2, cycle.extend))
        other = opened(self.nodes[1], "cycle", 2)
        cycle[0].join()
        del cycle
        gc.collect()
        self.assertRaisesRegex(weft.GroupError, "member 0 .* was lost", other.barrier, 1)

    def start_member(self, name, size, body):
        program = ("import os, sys, weft\n"
                   f"with weft.connect().group({name!r}, {size}, print) as group:\n{body}")
        return self.start_process([sys.executable, "-B", "-c", program], text=True,
                                  env={"WEFT_NODE_SOCKET": self.nodes[0].socket},
                                  stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def test_exit_inside_the_block_succeeds_only_after_finish(self):
        for body, code in ((" sys.exit(0)", 1), (" sys.exit(3)", 3),
                           (" group.finish(); sys.exit()", 0)):
            program = self.start_member(f"exit{code}", 1, body)
            errors = program.communicate(timeout=WAIT_S)[1]
            self.assertEqual(program.returncode, code, errors)
            self.assertEqual("GroupError" in errors, code == 1, errors)

    def test_ctrl_c_fails_the_other_members(self):
        program = self.start_member("ctrl-c", 2, " group.send_to(0, 'x'); sys.stdout.reconfigure("
                                                 "line_buffering=True); group.barrier(1)")
        other = opened(self.nodes[1], "ctrl-c", 2)
        self.assertEqual(program.stdout.readline(), "0 b'x'\n")
        program.send_signal(signal.SIGINT)
        self.assertTrue(program.communicate(timeout=WAIT_S)[1].endswith("KeyboardInterrupt\n"))
        self.check_first_has_failed(other, "KeyboardInterrupt")

    def test_forked_child_neither_uses_nor_disturbs_the_group(self):
        program = self.start_member("fork", 1, """
            group.send_to(0, "parent")
            if os.fork() == 0:
                try:
                    group.send_to(0, "child")
                except weft.WeftError as error:
                    print(error)
                sys.exit()
            print(os.wait()[1])
            group.finish()""")
        output, errors = program.communicate(timeout=WAIT_S)
        self.assertRegex(output, "^this group belongs to the process .*\n0\n0 b'parent'\n$", errors)
        self.assertEqual(program.returncode, 0)


class Resources(SharedClusterTest):
    def test_memory_and_descriptors_stay_level(self):
        with opened(self.nodes[0], "level", 1) as group:
            for turn in staying_level(self, 100):
                for _ in range(5000):
                    group.send("record", key=b"key")
                group.send_many([b"record"] * 5000, key=bytes)
                group.exchange([bytes(100_000)])
                group.allreduce(array.array("d", bytes(100_000 + 8 * turn)))
                self.assertEqual(len(group.received), 10_000)
                group.received.clear()
            group.finish()
        for turn in staying_level(self, 2000):
            with opened(self.nodes[0], f"reopened-{turn % 100}", 1) as group:
                group.exchange([bytes(10_000)])
                group.finish()


class Manual(SharedClusterTest):
    def test_program_of_the_reference_runs_as_printed(self):
        program = build_example(self.cluster.dir, "docs/reference/groups.md")
        members = [self.start_process([program], stdout=subprocess.PIPE,
                                      env={"WEFT_NODE_SOCKET": node.socket, "WEFT_GROUP_SIZE": "3"})
                   for node in self.nodes]
        for member in members:
            self.assertEqual((member.communicate(timeout=WAIT_S)[0], member.returncode),
                             (b"the total is 499500\n", 0))


class FailingNodes(ClusterTest):
    def test_member_learns_that_its_own_node_was_killed(self):
        (node,) = self.cluster.start(1)
        (group,) = joined([node], "killed")
        node.kill()
        self.assertRaisesRegex(weft.GroupError, "own node has stopped", group.barrier, 1)

    def test_other_threads_run_while_an_abort_waits_for_a_frozen_node(self):
        def fail(rank, record):
            raise KeyError

        def fail_in_callback(group):
            group.send_to(0, b"record")
            self.assertRaises(KeyError, group.advance)

        (node,) = self.cluster.start(1)
        aborts = {lambda group: group.abort("no reason"): joined([node], "aborted")[0],
                  fail_in_callback: weft.connect(node.socket).group("failed", 1, fail)}
        aborts[fail_in_callback].join(WAIT_S)
        node.freeze()
        for abort, group in aborts.items():
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                call, turns = pool.submit(abort, group), 0
                while concurrent.futures.wait([call], 0.001).not_done:
                    turns += 1
                call.result()
            self.assertGreater(turns, 20)
            self.assertRaises(weft.GroupError, group.barrier, 1)
        node.thaw()
