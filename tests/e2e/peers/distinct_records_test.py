"""Large records, which the nodes do not copy, arrive intact whatever happens around them."""

import os
import signal
import subprocess

from support import ROOT
from support.c_programs import compile_sources
from support.ciphers import WITH_AEGIS
from support.cluster import LIMIT_S, ClusterTest, agree, wait_until
from support.machine import needs
from support.ports import free_port
from support.process import areas, mappings
from support.programs import FAST
from support.proxy import TcpProxy
from support.released import V0_16, released_libweft, released_weft

SOURCE = os.path.join(ROOT, "tests/e2e/peers/distinct_records.c")
# With this budget, the areas fit but their extensions do not, and the windows stay small.
SMALL_BUDGET = {"shuffle.memory_budget": "24MiB", "shuffle.max_frame": "2MiB"}


class Peers(ClusterTest):
    def setUp(self):
        super().setUp()
        # The linker's flag lets LD_LIBRARY_PATH override the path of the new library.
        self.program = compile_sources(
            self.path("peer"), SOURCE, "-I", ROOT, "-O2", "-pthread", "-Wl,--enable-new-dtags")

    def start(self, node, *arguments, **env):
        return self.start_process(
            [self.program, *arguments], {"WEFT_NODE_SOCKET": node.socket, **env},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def await_warm(self, programs):
        for program in programs:
            self.assertEqual(program.stdout.readline(), b"warm\n")
        return programs

    def finish(self, programs):
        for program in programs:
            program.stdin.close()
        self.assertEqual([program.wait(2 * LIMIT_S) for program in programs], [0] * len(programs))


class Unencrypted(Peers):
    usual_seconds = 10
    cipher = "none"

    def settings(self):
        return {}

    def connections(self, node):
        peers = node.info()["shuffle"]["peers"]
        return [peer for peer in peers if peer.get("cipher") == self.cipher]

    def test_broken_connections_damage_no_record(self):
        port, settings = free_port(), {**FAST, **self.settings()}
        proxy = TcpProxy(port)
        self.addCleanup(proxy.close)
        nodes = [self.start_node(1, **settings), self.start_node(2, **settings, **{
            "shuffle.bind": f"127.0.0.1:{port}", "shuffle.advertise": proxy.addr})]
        programs = self.await_warm([self.start(node, "check", "2") for node in nodes])

        def truncated():
            return nodes[1].info()["shuffle"]["dropped"]["truncated"]

        wait_until("three connections have broken within a frame",
                   lambda: proxy.break_all() or truncated() >= 3, 3 * LIMIT_S, every=0.3)
        self.finish(programs)

    def test_neighbour_that_overwrites_its_areas_and_is_killed_harms_nobody(self):
        nodes = self.start_nodes(2, **FAST, **self.settings())
        scribblers = [self.start(node, "scribble") for node in nodes]
        programs = self.await_warm([self.start(node, "check", "2") for node in nodes])
        self.await_warm(scribblers)
        for scribbler in scribblers:
            scribbler.kill()
            self.assertEqual(scribbler.wait(LIMIT_S), -signal.SIGKILL)
        self.finish(programs)
        for node in nodes:
            self.assertTrue(self.connections(node))
            self.assertFalse(any(node.info()["shuffle"]["dropped"].values()))


class ChaCha(Unencrypted):
    is_release_check = True  # CI has the same tests with AEGIS.
    cipher = "chacha20poly1305"

    def settings(self):
        return {"security.key_file": self.key_file(), "security.aegis": "no"}


@needs("aegis")
class Aegis(Unencrypted):
    cipher = "aegis128l"

    def settings(self):
        return {"security.key_file": self.key_file(), **WITH_AEGIS}


class Mixed(Peers):
    usual_seconds = 10

    def test_small_budget_and_node_without_shared_memory(self):
        nodes = [self.start_node(n, **FAST, **settings) for n, settings in enumerate(
            ({}, SMALL_BUDGET, {"shuffle.shared_memory": "no"}), 1)]
        programs = self.await_warm([self.start(node, "check", "3") for node in nodes])
        for program in programs[:2]:
            wait_until("the program has an area", lambda p=program: areas(p.pid))
        self.assertEqual(areas(programs[2].pid), 0)
        self.finish(programs)

    @needs(V0_16)
    def test_every_mix_of_libraries_and_nodes_with_the_previous_release(self):
        key = {"security.key_file": self.key_file()}
        older = {"LD_LIBRARY_PATH": released_libweft(V0_16, self.path("older"))}
        nodes = [self.start_node(n, **FAST, **key) for n in (1, 2)]
        nodes += [self.start_node(n, weft=released_weft(V0_16), **FAST, **key) for n in (3, 4)]
        agree(nodes, [1, 2, 3, 4])
        programs = self.await_warm([self.start(node, "check", "4", **library)
                                    for node, library in zip(nodes, [older, {}] * 2)])
        self.assertEqual([mappings(each.pid, "/older/libweft.so") > 0 for each in programs],
                         [True, False] * 2)
        self.finish(programs)
