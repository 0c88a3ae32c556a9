"""Busy peers that share memory with their nodes, misuse it, or cannot have it."""

import os
import re
import socket
import subprocess
import threading
import types

from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest, seeded, wait_until
from support.machine import needs
from support.peers import Handles, records
from support.process import areas
from support.programs import FAST

# This peer returns each record. For one that begins with "fork", it also starts a child, which
# checks that record after it has read a byte, and then overwrites it.
ECHO = r"""
    #include <stdio.h>
    #include <string.h>
    #include <unistd.h>
    #include <weft.h>

    int main(int argc, char **argv)
    {
        if (argc > 3 && setuid(45671) != 0) {
            return 2;
        }
        struct weft_peers *peers = weft_peers_open(argv[1], argv[2]);
        struct weft_message m;

        while (weft_peers_recv(peers, &m) == WEFT_OK) {
            if (m.kind != WEFT_MESSAGE_RECORD) {
                continue;
            }
            if (memcmp(m.record.data, "fork", 4) == 0 && fork() == 0) {
                int is_intact = getchar() != EOF && memcmp(m.record.data, "fork", 4) == 0;

                memset((char *)m.record.data, 0, m.record.size);
                weft_peers_close(peers);
                _exit(write(1, is_intact ? "y" : "n", 1) != 1);
            }
            if (weft_peers_send_to(peers, m.from, m.record.data, m.record.size) != WEFT_OK) {
                break;
            }
        }
        weft_peers_close(peers);
        return 1;
    }
"""

# This peer sends batches to itself. For each byte of its input, it receives one batch in several
# parts. After each part it prints how many KiB a forked child has gained beyond those messages.
FORKS = r"""
    #include <assert.h>
    #include <stdio.h>
    #include <string.h>
    #include <sys/wait.h>
    #include <unistd.h>
    #include <weft.h>

    enum { BATCH = 12, PART = 2, RECORD_KIB = 200 };

    static char record[RECORD_KIB << 10];

    static long private_kib(void)
    {
        FILE *file = fopen("/proc/self/smaps_rollup", "r");
        char line[256];
        long kib;

        do {
            assert(fgets(line, sizeof(line), file) != NULL);
        } while (sscanf(line, "Anonymous: %ld", &kib) != 1);
        fclose(file);
        return kib;
    }

    static void check_in_child(const struct weft_message *messages, size_t count)
    {
        long expected = private_kib() + (long)count * RECORD_KIB;
        int status;

        if (fork() == 0) {
            dprintf(1, "%ld ", private_kib() - expected);
            for (size_t i = 0; i < count; i++) {
                assert(memcmp(messages[i].record.data, record, sizeof(record)) == 0);
            }
            _exit(0);
        }
        assert(wait(&status) > 0 && status == 0);
    }

    int main(void)
    {
        struct weft_peers *peers = weft_peers_open(NULL, "forks");
        struct weft_message messages[PART];
        size_t count;

        for (int round = 1; getchar() != EOF; round++) {
            memset(record, round, sizeof(record));
            for (int i = 0; i < BATCH; i++) {
                assert(weft_peers_send_to(peers, 1, record, sizeof(record)) == WEFT_OK);
            }
            for (size_t received = 0; received < BATCH; received += count) {
                assert(weft_peers_drain(peers, messages, PART, &count) == WEFT_OK);
                if (count == 0) {
                    assert(weft_peers_recv(peers, &messages[count++]) == WEFT_OK);
                }
                check_in_child(messages, count);
            }
            dprintf(1, "\n");
        }
        weft_peers_close(peers);
        return 0;
    }
"""

# This peer stops its node, sends a record, and overwrites the area that contains the record. A node
# recalls an idle area, so the record may travel through the socket, and the peer then tries again.
SCRIBBLER = """
    import ctypes, itertools, pathlib, signal, time
    node = int(os.environ["NODE_PID"])

    def areas():
        with open("/proc/self/maps") as lines:
            return [[int(address, 16) for address in line.split()[0].split("-")]
                    for line in lines if "weft-area" in line]

    def get_areas():
        for _ in range(1000):
            peers.send_to(1, bytes(50_000))
            peers.recv()
            if len(areas()) == 2:  # The stream and the inbox have one each.
                return
        sys.exit("the program has got no areas")

    def scribble_on(record):
        for start, end in areas():
            if record in ctypes.string_at(start, end - start):
                ctypes.memmove(start, os.urandom(end - start), end - start)
                return True
        return False

    for attempt in range(1, 11):
        get_areas()
        os.kill(node, signal.SIGSTOP)
        while ") T " not in pathlib.Path(f"/proc/{node}/stat").read_text():
            time.sleep(0.01)
        record = bytes([attempt]) * 50_000
        peers.send_to(1, record)
        peers.fan_out_barrier([1], attempt)
        has_hit = scribble_on(record)
        os.kill(node, signal.SIGCONT)
        kinds = sorted(message.kind for message in itertools.islice(peers, 2))
        if has_hit:
            break
    print("hit" if has_hit else "missed", *kinds)
    peers.close()
"""


class Busy(ClusterTest, Handles):
    """The test is the peer on node 1, and talks to a program in C on node 2."""

    def start_echo(self, node, *arguments):
        return self.start_process(
            [build(self.path("echo"), ECHO), node.socket, self.stage(), *arguments],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def exchange(self, peers, sizes=(10, 8170, 8240, 40_000, 65536, 200_000), rounds=20):
        chance = seeded()
        peers.list(2)
        for _ in range(rounds):
            sent = [chance.randbytes(size) for size in chance.sample(sizes * 3, 3 * len(sizes))]
            for record in sent:
                peers.send_to(2, memoryview(record))
            self.assertTrue(records(peers, len(sent)) == sent)

    def share(self, peers, *pids):
        wait_until("both directions have an area", lambda: self.exchange(peers, rounds=10) or all(
            areas(pid) >= 2 for pid in pids))


class Areas(Busy):
    def test_areas_come_with_traffic_grow_with_records_and_go_when_idle(self):
        one, two = self.start_nodes(2, **FAST)
        peers, echo = self.open(one), self.start_echo(two)
        pids = os.getpid(), echo.pid, one.process.pid, two.process.pid

        def info_during_sharing():
            """Returns None if the areas were recalled because the test itself was held up."""
            self.share(peers, *pids)
            info = one.info()
            return info if areas(one.process.pid) >= 2 else None

        for _ in range(2):
            info = wait_until("the node has answered in time", info_during_sharing)
            (shown,) = info["shared_memory"]
            self.assertTrue(shown["areas"] and shown["bytes"] and not shown["missing_areas"], shown)
            self.exchange(peers, (10, 3 << 20), 8)
            wait_until("all are returned", lambda: not (peers.drain() or any(map(areas, pids))))

    def test_info_shows_busy_connections_that_get_no_area(self):
        one, two = self.start_nodes(2, **FAST, **{"shuffle.shared_memory": "no"})
        peers, _ = self.open(one), self.start_echo(two)
        wait_until("both directions lack an area", lambda: self.exchange(peers) or re.search(
            rf"(?m)^{self.stage()} +0 B +0 +2$", one.run("info", text=True).stdout))

    def test_forked_child_keeps_its_message_and_a_kill_frees_the_areas(self):
        one, two = self.start_nodes(2, **FAST)
        peers, echo = self.open(one), self.start_echo(two)

        def check_child():
            """Returns whether the program still had its areas when the message arrived."""
            self.share(peers, echo.pid)
            peers.send_to(2, b"fork" * 20_000)
            records(peers, 1)
            was_shared = areas(echo.pid) >= 2
            self.exchange(peers)
            echo.stdin.write(b"!")
            self.assertEqual(echo.stdout.read(1), b"y")
            return was_shared

        wait_until("a child has kept a message from an area", check_child)
        self.share(peers, two.process.pid)
        echo.kill()
        self.assertEqual({peers.recv().kind, peers.recv().kind}, {"lost", "reset"})
        wait_until("the node has no area", lambda: areas(two.process.pid) == 0)

    def test_fork_copies_only_the_messages_that_the_program_holds(self):
        node = self.start_node(1, **FAST)
        program = self.start_process(
            [build(self.path("forks"), FORKS)], {"WEFT_NODE_SOCKET": node.socket},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

        def check_batches():
            """Returns whether the program had its areas both before and after these batches."""
            was_shared = areas(program.pid) >= 2
            for _ in range(5):
                program.stdin.write(b"!")
                line = program.stdout.readline()
                self.assertTrue(line.endswith(b"\n"), "the program has failed")
                self.assertLess(max(map(int, line.split())), 400)
            return was_shared and areas(program.pid) >= 2

        wait_until("the batches have passed through areas", check_batches)

    def test_program_that_scribbles_on_its_area_breaks_only_its_own_stream(self):
        one, two = self.start_nodes(2, **FAST)
        peers, echo = self.open(one), self.start_echo(two)
        self.share(peers, echo.pid)
        self.stage = lambda: "other"
        careless = self.start_peer(one, SCRIBBLER, NODE_PID=str(one.process.pid))
        self.exchange(peers)
        self.assertEqual(careless.communicate(timeout=LIMIT_S), (b"hit lost reset\n", b""))
        self.exchange(peers)

    @needs("users")
    def test_program_of_another_user_gets_its_areas(self):
        one, two = self.start_nodes(2, **FAST, **{"node.socket_group": os.getgid()})
        for folder in self.cluster.dir, two.dir:
            os.chmod(folder, 0o755)
        self.share(self.open(one), self.start_echo(two, "other").pid)


class WithoutAreas(Busy):
    def relay(self, node):
        """Returns a stand-in for the node, whose socket passes only bytes, and counts the rest."""
        relay = types.SimpleNamespace(socket=node.socket + "r", dropped=[])
        listener = socket.create_server(relay.socket, family=socket.AF_UNIX)
        self.addCleanup(listener.close)

        def copy(source, target):
            with source, target:
                while (message := source.recvmsg(1 << 18))[0]:
                    relay.dropped += [True] if message[2] & socket.MSG_CTRUNC else []
                    target.sendall(message[0])

        def accept():
            for _ in range(10):
                near, far = listener.accept()[0], socket.socket(socket.AF_UNIX)
                far.connect(node.socket)
                for pair in (near.dup(), far.dup()), (far, near):
                    threading.Thread(target=copy, args=pair, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return relay

    def test_sockets_that_pass_no_descriptors_carry_everything(self):
        nodes = self.start_nodes(2, **FAST)
        one, two = map(self.relay, nodes)
        peers = self.open(one)
        self.start_echo(two)
        wait_until("the offers of four areas and of two pages of acknowledgements have failed",
                   lambda: self.exchange(peers) or len(one.dropped + two.dropped) == 4 + 2)
        self.exchange(peers)
        self.assertEqual([areas(node.process.pid) for node in nodes], [0, 0])

    def test_setting_turns_shared_memory_off(self):
        one, two = self.start_node(1), self.start_node(2, **{"shuffle.shared_memory": "no"})
        echo = self.start_echo(two)
        self.share(self.open(one), one.process.pid)
        self.assertEqual(areas(echo.pid), 0)
