"""The calls of the C source that bindings use, and the resources of Python's sources."""

import asyncio
import gc
import os
import pathlib
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import weft
import weft.aio
from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest, is_sanitized

C = r"""
    #include <assert.h>
    #include <errno.h>
    #include <poll.h>
    #include <stdio.h>
    #include <weft.h>

    int main(int count, char **arguments)
    {
        const struct weft_record records[] = {{"warp", 4}, {"weft", 4}, {"a\nb", 3}};
        const struct weft_record keys[] = {{"ar", 2}, {"", 0}, {"x", 1}};
        struct weft_source *s = weft_source_open_with(
                arguments[1], arguments[count - 1], 1, WEFT_KEYED, NULL, WEFT_SOURCE_BACKGROUND);

        weft_source_set_timeout(s, 0);
        assert(weft_source_queue(s, records, NULL, 1) == WEFT_AGAIN);
        while (weft_source_advance(s) == WEFT_OK && !weft_source_is_ready(s)) {
            poll(&(struct pollfd){weft_source_poll(s).fd, weft_source_poll(s).events, 0}, 1, -1);
        }
        assert(weft_source_progress(s).flags == WEFT_SOURCE_STARTED);
        assert(weft_source_queue(s, records, NULL, 3) == WEFT_ERROR && errno == EINVAL);
        assert(weft_source_queue(s, records, keys + 1, 2) == WEFT_ERROR && errno == EINVAL);
        assert(weft_source_queue(s, records, keys, 2) == WEFT_OK);
        assert(weft_source_progress(s).sent == 2);
        getchar(); /* The thread sends the records meanwhile. */
        assert(weft_source_poll(s).events & POLLOUT);
        assert(weft_source_advance(s) == WEFT_OK && weft_source_poll(s).events == POLLIN);
        assert(weft_source_abandon(s, UINT64_MAX) == WEFT_ERROR);
        assert(weft_sources_await() == WEFT_ERROR);
        weft_source_stop(s, "no yarn");
        assert(weft_source_advance(s) == WEFT_ERROR && errno == EIO);
        weft_source_close(s);
        return 0;
    }
"""


def resources():
    """Returns the numbers of descriptors and threads, and the resident memory in MiB."""
    gc.collect()
    pages = int(pathlib.Path("/proc/self/statm").read_text("ascii").split()[1])
    return (len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task")),
            pages * os.sysconf("SC_PAGESIZE") >> 20)


class Bindings(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.start_node(1)

    def test_c_source_without_a_timeout_queues_all_or_nothing_and_sends_by_itself(self):
        sink = self.spawn(self.node, "recv", "s", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        program = self.start_process([build(self.path("program"), C), self.node.socket, "s"],
                                     stdin=subprocess.PIPE, stderr=subprocess.PIPE)
        self.assertEqual(sink.stdout.read(10), b"warp\nweft\n")
        self.assertIn(b"its last records may be lost", program.communicate(b"\n", LIMIT_S)[1])
        self.assertEqual(program.returncode, 1)

    def assert_level(self, work):
        work(0.1)
        before = resources()
        work(1)
        after = resources()
        self.assertLessEqual(after[0], before[0])
        self.assertLessEqual(after[1], before[1] + 1)  # A thread may still be exiting.
        if not is_sanitized(sys.executable):  # The sanitizer keeps freed memory.
            self.assertLess(after[2], before[2] + 16)

    def test_memory_and_descriptors_of_sources_stay_level(self):
        self.spawn(self.node, "recv", "s", "--follow", stdout=subprocess.DEVNULL,
                   stderr=subprocess.DEVNULL)
        node = weft.connect(self.node.socket)

        async def reopen(times):
            for _ in range(times):
                async with weft.aio.Node(node.path, LIMIT_S).source("s") as source:
                    await source.send("loom")

        def work(share):
            with node.source("s", lambda record: record[:40].decode()) as source:
                for number in range(int(500_000 * share)):
                    source.send(f"{number:64}")
                for _ in range(int(500 * share)):
                    source.send_many([bytearray(64)] * 1000)
            for _ in range(int(1000 * share)):
                with node.source("s", on_mark=print) as source:
                    source.send("loom")
            asyncio.run(reopen(int(1000 * share)))

        self.assert_level(work)

    def test_memory_and_descriptors_of_producers_stay_level(self):
        self.spawn(self.node, "recv", "s", "--follow", "--commit-to", self.path("out"),
                   "--commit-interval", "1ms", stderr=subprocess.DEVNULL)

        def send(record):
            producer = weft.Producer("s", path=self.node.socket, timeout=LIMIT_S)
            producer.send(record)
            producer.close()

        def work(share):
            with ThreadPoolExecutor(20) as pool:
                list(pool.map(send, ["loom"] * int(2000 * share)))

        self.assert_level(work)
