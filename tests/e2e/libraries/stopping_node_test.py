"""Programs that start while their node is stopping, as under a supervisor that restarts both."""

import signal
import subprocess
import sys

from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest, wait_until

PYTHON = """
import asyncio, sys, weft, weft.aio

async def open_in_task():
    node = await weft.aio.connect(wait=60)
    print((await node.health())["state"], flush=True)
    async with node.peers("tasks"):
        pass

if sys.argv[1] == "tasks":
    asyncio.run(open_in_task())
    sys.exit()
node = weft.connect(wait=60)
print(node.health()["state"], flush=True)
if sys.argv[1] == "peers":
    node.peers("peers").close()
elif sys.argv[1] == "group":
    with node.group("group", 1) as group:
        group.finish()
elif sys.argv[1] == "sink":
    with node.sink("words") as sink:
        assert list(sink) == [b"loom"]
else:
    with node.source("words") as source:
        source.send("loom")
"""
C = r"""
    #include <stdio.h>
    #include <string.h>
    #include <weft.h>

    int main(void)
    {
        struct weft_node *node = weft_node_open(NULL);
        struct weft_peers *peers;
        uint64_t id;
        int rc;

        puts(strstr(weft_node_call(node, "{\"cmd\":\"health\"}"), "draining") ? "draining" : "");
        fflush(stdout);
        rc = weft_node_wait(node);
        weft_node_close(node);
        peers = weft_peers_open(NULL, "c");
        rc = rc == WEFT_OK ? weft_peers_id(peers, &id) : rc;
        weft_peers_close(peers);
        return rc;
    }
"""


class Restart(ClusterTest):
    def test_opening_waits_for_the_new_node_and_requests_reach_the_old_one(self):
        commands = [[build(self.path("program"), C)]] + [
            [sys.executable, "-c", f"import weft.aio\ninput()\n{PYTHON}", kind]
            for kind in ("peers", "tasks", "group", "sink", "source")]
        node = self.start_node(1)
        sink = self.spawn(node, "recv", "held", stdout=subprocess.PIPE)
        source = self.spawn(node, "send", "held", stdin=subprocess.PIPE)
        source.stdin.write(b"first\n")
        source.stdin.flush()
        self.assertEqual(sink.stdout.readline(), b"first\n")
        sink.send_signal(signal.SIGSTOP)  # The node now drains until its time limit.
        source.stdin.write(b"unread\n")
        source.stdin.flush()

        def start(command):
            return self.start_process(command, {"WEFT_NODE_SOCKET": node.socket}, text=True,
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE)

        programs = [start(command) for command in commands[1:]]
        node.signal(signal.SIGTERM)
        wait_until("the node drains", lambda: node.info()["state"] == "draining")
        for program in programs:
            print(file=program.stdin, flush=True)
        programs.append(start(commands[0]))
        self.assertEqual({program.stdout.readline() for program in programs}, {"draining\n"})
        node.process.wait(LIMIT_S)
        node.start()
        self.assertEqual([program.wait(LIMIT_S) for program in programs], [0] * len(programs))
