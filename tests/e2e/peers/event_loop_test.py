"""Event loops in C: the example on libuv, and a loop that calls the handle with a timeout of 0."""

import pathlib
import subprocess

from support import BUILD
from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.peers import Handles, records

POLLING = r"""
    #include <poll.h>
    #include <stdio.h>
    #include <weft.h>

    int main(int argc, char **argv)
    {
        struct weft_peers *peers = weft_peers_open(NULL, argv[argc - 1]);
        struct weft_poll handle = weft_peers_poll(peers);
        struct pollfd fd = {.fd = handle.fd, .events = handle.events};
        struct weft_message messages[64];
        size_t count;
        int sent = WEFT_AGAIN;

        setvbuf(stdout, NULL, _IONBF, 0);
        weft_peers_set_timeout(peers, 0);
        while (weft_peers_drain(peers, messages, 64, &count) == WEFT_OK) {
            for (size_t i = 0; i < count; i++) {
                if (messages[i].kind == WEFT_MESSAGE_RECORD) {
                    fwrite(messages[i].record.data, 1, messages[i].record.size, stdout);
                }
            }
            if (sent == WEFT_AGAIN) {
                sent = weft_peers_send_to(peers, 1, "hello\n", 6);
            }
            poll(&fd, 1, -1);
        }
        weft_peers_close(peers);
        return sent;
    }
"""


class Libuv(ClusterTest):
    def test_example_shuffles_all_numbers(self):
        copies = [self.start_process([f"{BUILD}/tests/tasks"], {"WEFT_NODE_SOCKET": node.socket},
                                     stdout=subprocess.PIPE) for node in self.cluster.start(3)]
        counts = [int(copy.communicate(timeout=2 * LIMIT_S)[0].split()[1]) for copy in copies]
        self.assertEqual([copy.returncode for copy in copies], [0, 0, 0])
        self.assertEqual((sum(counts), {count % 3 for count in counts}), (3_000_000, {0}))


class Polling(ClusterTest, Handles):
    def test_loop_greets_once_and_prints_records_until_its_node_stops(self):
        program = build(self.path("loop"), POLLING)
        nodes = self.cluster.start(2)
        peers = self.open(nodes[0])
        output = pathlib.Path(self.path("output"))
        with output.open("wb") as file:
            loop = self.start_process([program, self.stage()],
                                      {"WEFT_NODE_SOCKET": nodes[1].socket}, stdout=file)
        self.assertEqual(records(peers, 1), [b"hello\n"])

        lines = [b"%d\n" % number for number in range(1000)]  # They need more than one drain.
        for line in lines:
            peers.send_to(2, line)
        peers.flush()
        wait_until("all records are printed", lambda: output.read_bytes() == b"".join(lines))
        self.assertEqual(peers.drain(), [])
        nodes[1].stop()
        self.assertEqual(loop.wait(LIMIT_S), 0)
