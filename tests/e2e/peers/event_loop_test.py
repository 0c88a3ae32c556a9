"""The event loop in C that the reference of peers shows."""

import pathlib

from support import ROOT
from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.peers import Handles, records

PROGRAM = """
#include <poll.h>
#include <stdio.h>
#include <weft.h>
%s
int main(int argc, char **argv)
{
    struct weft_peers *peers = weft_peers_open(NULL, argv[argc - 1]);

    setvbuf(stdout, NULL, _IONBF, 0);
    serve(peers, 1);
    weft_peers_close(peers);
    return 0;
}
"""


class Manual(ClusterTest, Handles):
    def test_loop_greets_once_and_prints_records_until_its_node_stops(self):
        page = pathlib.Path(ROOT, "docs/reference/peers.md").read_text(encoding="utf-8")
        code = page.split("# In an event loop")[1].split("```c")[1].split("```")[0]
        program = compile_sources(self.path("loop"), self.path("loop.c", PROGRAM % code))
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
