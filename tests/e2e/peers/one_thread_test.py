"""One thread holds two peers of the same stage, as a unit test of a user's program does."""

import subprocess

from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest
from support.peers import Handles, records, send_until_held
from support.programs import FAST

BOTH_PEERS = r"""
    #include <assert.h>
    #include <weft.h>

    int main(int argc, char **argv)
    {
        struct weft_peers *client = weft_peers_open(argv[1], "test");
        struct weft_peers *server = weft_peers_open(argv[argc - 1], "test");
        struct weft_message m;
        uint64_t id;

        assert(weft_peers_id(server, &id) == WEFT_OK);
        assert(weft_peers_send_to(client, id, "request", 7) == WEFT_OK);
        assert(weft_peers_flush(client) == WEFT_OK);
        assert(weft_peers_recv(server, &m) == WEFT_OK && m.record.size == 7);
        assert(weft_peers_send_to(server, m.from, "reply", 5) == WEFT_OK);
        assert(weft_peers_flush(server) == WEFT_OK);
        weft_peers_close(server);
        weft_peers_close(client);
        return 0;
    }
"""


class Flush(ClusterTest, Handles):
    def test_flush_in_c_fills_the_inbox_of_the_other_handle(self):
        one, two = self.start_nodes(2, **FAST)
        subprocess.run([build(self.path("both"), BOTH_PEERS), one.socket, two.socket],
                       check=True, timeout=LIMIT_S)

    def test_flush_in_python_fills_the_inbox_only_within_its_credit(self):
        client, server = self.open_all(self.start_nodes(2, **FAST))
        client.send_to(2, "request")
        client.flush()
        self.assertEqual(records(server, 1), [b"request"])
        count = send_until_held(client, 2, bytes(100_000))
        self.assertRaises(TimeoutError, client.flush, timeout=2)
        self.assertEqual(len(records(server, count)), count)
