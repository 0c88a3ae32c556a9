"""weft.start and weft.aio.start: the life of a node inside a Python program."""

import asyncio
import gc
import logging
import os
import pickle
import secrets
import signal
import subprocess
import sys
import textwrap
import threading

import weft
import weft.aio
from support import PYTHON_LIBRARY, ROOT
from support.cluster import DEFAULT_PHI, LIMIT_S, ClusterTest, agree, wait_until
from support.machine import needs
from support.ports import free_port

LOOPBACK = {"gossip.bind": "127.0.0.1:0", "shuffle.bind": "127.0.0.1:0", "cluster.new": True,
            "gossip.interval": "100ms", "gossip.phi": 60}


class Embedding(ClusterTest):
    def start(self, settings=None, **options):
        node = weft.start(settings={**LOOPBACK, **(settings or {})},
                          **{"environment": {}, **options})
        self.addCleanup(node.stop)
        return node

    def launch(self, code, settings=None, env=None):
        """Starts a program that has the variable `settings`, and turns warnings into errors."""
        head = f"import os, sys, weft\nsettings = { {**LOOPBACK, **(settings or {})} !r}\n"
        path = self.path(f"program{secrets.token_hex(4)}.py", head + textwrap.dedent(code))
        program = self.start_process(
            [sys.executable, "-W", "error", "-W", "ignore::DeprecationWarning", "-u", path], env,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        for pipe in program.stdin, program.stdout, program.stderr:
            self.addCleanup(pipe.close)
        return program

    def finish(self, program, timeout=LIMIT_S):
        """Returns the output of a program, which must succeed without a message."""
        output, errors = program.communicate(timeout=timeout)
        self.assertEqual((program.returncode, errors), (0, ""), errors)
        return output

    def launch_beside_separate_node(self, code, **settings):
        """The program's node has the id 2. The test's own peer is on the separate node 1."""
        self.separate = self.cluster.node(1, **settings).start()
        self.peers = weft.connect(self.separate.socket).peers("orders", LIMIT_S)
        self.addCleanup(self.peers.close)
        self.socket = self.path("socket")
        return self.launch(code, {"node.id": 2, "cluster.seed": self.separate.gossip_addr(),
                                  "node.socket": self.socket, "log.level": "error", **settings})

    def await_leave(self):
        wait_until("node 2 has left", lambda: self.separate.members()["2"]["state"] == "left")
        self.assertFalse(os.path.exists(self.socket))


class Starts(Embedding):
    def test_settings_override_the_environment_and_the_file(self):
        file = self.path("weft.ini", "[node]\nid = 1\nname = filed\n[cluster]\nname = filed\n")
        node = self.start({"node.id": 3, "log.level": "error"}, file=file,
                          environment={"WEFT_NODE_ID": "2", "WEFT_NODE_NAME": "variable"})
        info = node.info()
        self.assertEqual((node.id, info["name"], info["cluster"]), (3, "variable", "filed"))
        self.assertEqual(node.gossip_address, info["gossip"]["addr"])
        self.assertEqual(node.shuffle_address, node.members(wait=1)[0]["shuffle_addr"])

    def test_mistakes_are_explained(self):
        for error, text, settings, options in (
                (ValueError, "gossip.intervall.*no such setting", {"gossip.intervall": "1s"}, {}),
                (ValueError, "node.id", {"node.id": "one"}, {}),
                (ValueError, "node.name.*null", {"node.name": "a\0b"}, {}),
                (ValueError, "absent.ini", {}, {"file": self.path("absent.ini")}),
                (ValueError, "^(?!.*hidden)", {}, {"key": "hidden"}),
                (ValueError, "null", {}, {"key": "a\0b"}),
                (TypeError, "settings=", {}, {"file": {"node.id": 1}}),
                (TypeError, "environment must be a mapping", {}, {"environment": ["A=1"]}),
                (weft.WeftError, "in use", {"gossip.bind": self.start().gossip_address}, {})):
            with self.subTest(text), self.assertRaisesRegex(error, text):
                self.start(settings, **options)

    def test_connect_with_an_ini_file_advises_a_start(self):
        with self.assertRaisesRegex(weft.NoNodeError, r"not a socket.*WEFT_CONFIG.*weft\.start"):
            weft.connect(self.path("weft.ini", ""), timeout=LIMIT_S, wait=10 * LIMIT_S)

    def test_key_as_a_value_admits_the_node_to_an_encrypted_cluster(self):
        key = secrets.token_hex(32)
        separate = self.start_node(1, **{"security.key_file": self.key_file(key=key)})
        self.start({"node.id": 2, "cluster.seed": [separate.gossip_addr()]}, key=key)
        agree([separate], [1, 2])

    def test_program_observes_its_node(self):
        first = self.start({"node.id": 1})
        with first.watch_members(LIMIT_S) as changes:
            second = self.start({"node.id": 2, "cluster.seed": first.gossip_address})
            states = (member["state"] for member in changes if member["id"] == "2")
            self.assertIn("active", states)
            self.assertTrue(first.health()["healthy"])
            self.assertRegex(first.metrics(), r"(?m)^# TYPE weft_")
            self.assertIsNone(second.stop_reason())
            second.call("leave")
            self.assertIn("left", states)
        self.assertEqual(wait_until("the node has stopped", second.stop_reason),
                         "the node has left its cluster")
        first.stop()
        self.assertEqual(first.stop_reason(), "the program has stopped the node")
        self.assertRaises(weft.NoNodeError, first.info)

    def test_log_is_complete_when_the_stop_returns(self):
        with self.assertLogs("weft", logging.INFO) as log:
            self.start().stop()
        self.assertIn("INFO:weft:draining: refusing new work", log.output)

    def test_blocked_log_handler_delays_neither_the_node_nor_its_stop(self):
        is_blocked, may_return = threading.Event(), threading.Event()

        def block(record):
            is_blocked.set()
            may_return.wait()

        logger = logging.getLogger("weft")
        logger.addFilter(block)
        logger.setLevel(logging.INFO)
        self.addCleanup(logger.setLevel, logging.NOTSET)
        self.addCleanup(logger.removeFilter, block)
        self.addCleanup(may_return.set)
        node = self.start()
        self.assertTrue(is_blocked.wait(LIMIT_S))
        node.members(wait=1)
        node.stop()

    def test_node_is_pickled_as_a_plain_node(self):
        node = self.start()
        copy = pickle.loads(pickle.dumps(node))
        self.assertIs(type(copy), weft.Node)
        self.assertEqual(copy.info()["id"], str(node.id))

    def test_several_threads_may_stop_a_node(self):
        node = self.start()
        threads = [threading.Thread(target=call) for call in [node.stop, node.stop_reason] * 4]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(LIMIT_S)
            self.assertFalse(thread.is_alive())
        self.assertFalse(os.path.exists(node.path))

    def test_asyncio(self):
        async def main():
            async with await weft.aio.start(settings=LOOPBACK, environment={}) as node:
                async with node.peers("orders", LIMIT_S) as peers:
                    await peers.send_to(node.id, "hello")
                    self.assertEqual((await peers.recv()).record, b"hello")
                async with node.watch_members(LIMIT_S) as changes:
                    self.assertEqual((await changes.__anext__())["id"], str(node.id))
                self.assertIn("weft_", await node.metrics())
                self.assertIsNone(await node.stop_reason())
                self.assertIs(type(pickle.loads(pickle.dumps(node))), weft.aio.Node)
            self.assertFalse(os.path.exists(node.path))

        asyncio.run(main())

    def test_cancelled_start_leaves_no_node(self):
        """The node cannot start until the test has closed the pipe that is its INI file."""
        async def main():
            start = asyncio.create_task(weft.aio.start(pipe, LOOPBACK, environment={}))
            await asyncio.sleep(0)
            start.cancel()
            await asyncio.wait([start])
            self.assertTrue(start.cancelled())

        os.mkfifo(pipe := self.path("pipe"))
        gc.collect()
        threads = set(os.listdir("/proc/self/task"))
        asyncio.run(main())
        open(pipe, "wb").close()
        wait_until("its threads have ended", lambda: set(os.listdir("/proc/self/task")) <= threads)


class Processes(Embedding):
    def test_three_copies_find_each_other_from_an_ini_file(self):
        seed = f"127.0.0.1:{free_port()}"
        file = self.path("weft.ini", f"[cluster]\nseed = {seed}\n[log]\nlevel = error\n")
        copies = [self.launch(f"""
            with weft.start({file!r}, settings) as node, node.peers("greetings") as peers:
                for other in peers.list(3):
                    peers.send_to(other, str(node.id))
                records = (message.record for message in peers if message.kind == "record")
                print(sorted(int(next(records)) for _ in range(3)))
            """, {"node.id": number, "gossip.bind": address})
            for number, address in enumerate([seed, "127.0.0.1:0", "127.0.0.1:0"], 1)]
        self.assertEqual(list(map(self.finish, copies)), ["[1, 2, 3]\n"] * 3)

    def test_exit_without_a_stop_leaves_the_cluster_quietly(self):
        """A stop that waited for the open handles would outlast the second that the exit grants."""
        program = self.launch_beside_separate_node("""
            import atexit, gc, threading

            atexit.register(lambda: (peers.send_to(1, "last"), peers.flush()))
            peers = weft.start(settings=settings).peers("orders")
            gc.collect()
            sink = weft.connect(settings["node.socket"]).sink("rows")
            for wait in peers.recv, lambda: list(sink):
                threading.Thread(target=wait, daemon=True).start()
            peers.list(2)
            """)
        self.assertEqual(self.peers.recv().record, b"last")
        self.finish(program)
        self.await_leave()

    def test_ctrl_c_interrupts_a_receive_and_stops_the_node(self):
        program = self.launch_beside_separate_node("""
            try:
                with weft.start(settings=settings) as node, node.peers("orders") as peers:
                    peers.list(2)
                    print("ready")
                    peers.recv()
            except KeyboardInterrupt:
                print(node.stop_reason())
            """)
        self.assertEqual(program.stdout.readline(), "ready\n")
        program.send_signal(signal.SIGINT)
        self.assertEqual(self.finish(program), "the program has stopped the node\n")
        self.await_leave()

    def test_children_use_the_socket_and_can_start_their_own_nodes(self):
        self.assertEqual(self.finish(self.launch("""
            import multiprocessing

            def greet(node):
                with node.peers("children") as peers:
                    peers.send_to(peers.id, type(node).__name__)
                    print(peers.recv().record)
                with weft.start(settings=settings) as own:
                    assert own.info()["id"] != node.info()["id"]

            if __name__ == "__main__":
                with weft.start(settings=settings) as node, node.peers("orders") as peers:
                    if os.fork() == 0:
                        node.stop()
                        sys.exit()
                    peers.send_to(node.id, str(os.wait()[1]))
                    for method in "fork", "spawn":
                        child = multiprocessing.get_context(method).Process(target=greet,
                                                                            args=[node])
                        child.start()
                        child.join()
                        assert child.exitcode == 0
                    print(peers.recv().record, node.stop_reason(), os.path.exists(node.path))
            """)), "b'EmbeddedNode'\nb'Node'\nb'0' None True\n")

    def test_closed_standard_streams_stay_closed(self):
        self.finish(self.launch("""
            os.close(0)
            os.close(1)
            with weft.start(settings=settings):
                assert [os.readlink(f"/proc/self/fd/{fd}") for fd in (0, 1)] == ["/", "/"]
            """))

    def test_start_without_free_descriptors_fails_and_leaks_none(self):
        self.finish(self.launch("""
            import resource, time

            weft.start(settings=settings).stop()
            before = len(os.listdir("/proc/self/fd"))
            limits = resource.getrlimit(resource.RLIMIT_NOFILE)
            for limit in range(4, 100):
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limits[1]))
                try:
                    weft.start(settings=settings).stop()
                    break
                except weft.WeftError as error:
                    assert "open files" in str(error), error
            assert 20 < limit < 99, limit
            while len(os.listdir("/proc/self/fd")) > before:
                time.sleep(0.01)
            """))


class InterpreterLock(Embedding):
    """The program holds the lock in a call of ctypes, until the test writes to it. The node is
    declared dead after about eight intervals of silence."""

    phi = DEFAULT_PHI
    interval_ms, intervals = 750, 14
    usual_seconds = 30

    def check(self, wait):
        program = self.launch_beside_separate_node(f"""
            import asyncio, ctypes, logging, threading, weft.aio

            logging.getLogger("weft").addHandler(logging.NullHandler())
            logging.getLogger("weft").setLevel(logging.DEBUG)
            node = weft.start(settings={{**settings, "log.level": "debug"}})

            def in_thread():
                with node.peers("orders") as peers:
                    print(peers.recv().record)

            async def in_task():
                async with weft.aio.Node(node.path, 30).peers("orders") as peers:
                    print((await peers.recv()).record)

            threading.Thread(target=lambda: {wait}).start()
            input()
            c = ctypes.PyDLL(None)
            c.write(1, b"holding\\n", 8)
            c.read(0, ctypes.create_string_buffer(1), 1)
            """, **{"gossip.interval": f"{self.interval_ms}ms"})
        self.peers.list(2)
        print(file=program.stdin, flush=True)
        self.assertEqual(program.stdout.readline(), "holding\n")
        self.peers.send_to(2, "hello")  # This wakes the receiver, which then waits for the lock.
        last = self.separate.info()["gossip"]["rounds"] + self.intervals
        wait_until("the intervals have passed",
                   lambda: self.separate.info()["gossip"]["rounds"] >= last, 3 * LIMIT_S, every=1)
        self.assertEqual(self.separate.live(), [1, 2])
        self.assertEqual(self.separate.info()["gossip"]["deaths"], 0)
        self.assertEqual(self.finish(program), "b'hello'\n")

    def test_node_stays_live_while_a_thread_receives(self):
        self.check("in_thread()")

    def test_node_stays_live_while_a_task_receives(self):
        self.check("asyncio.run(in_task())")


class InterpreterLockForAMinute(InterpreterLock):
    is_release_check = True
    intervals = 82
    usual_seconds = 130


class ManyStarts(Embedding):
    count = 30

    def test_memory_descriptors_and_threads_stay_level(self):
        growth = self.finish(self.launch(f"""
            import gc, time

            def measure(count):
                for _ in range(count):
                    with weft.start(settings=settings) as node, node.peers("orders") as peers:
                        peers.send_to(node.id, "hello")
                        peers.recv()
                gc.collect()
                while len(os.listdir("/proc/self/task")) > 2:  # One serves the handles.
                    time.sleep(0.01)
                with open("/proc/self/statm") as sizes:
                    resident_kib = int(sizes.read().split()[1]) * os.sysconf("SC_PAGESIZE") // 1024
                return len(os.listdir("/proc/self/fd")), sys.getallocatedblocks(), resident_kib

            before = measure(20)
            print(*(now - then for now, then in zip(measure({self.count}), before)))
            """, env={"MALLOC_ARENA_MAX": "1"}), 10 * LIMIT_S)
        print("    the growth of descriptors, blocks and KiB:", growth, end="")
        descriptors, blocks, resident_kib = map(int, growth.split())
        self.assertEqual(descriptors, 0)
        self.assertLess(blocks, 300)
        self.assertLess(resident_kib, 8192)


class ThousandStarts(ManyStarts):
    is_release_check = True
    count = 1000


@needs("pytest")
class Fixture(ClusterTest):
    def test_clusters_are_apart_and_end_with_their_test(self):
        self.path("conftest.py", 'pytest_plugins = ["weft.testing"]\n')
        example = textwrap.dedent(read_fixture_example())
        self.path("test_example.py", example + textwrap.dedent("""
            import os

            kept = []

            def test_two_clusters_and_an_open_handle(weft_cluster):
                first, second = weft_cluster(3), weft_cluster(1, {"node.name": "lone"})
                assert [len(node.members()) for node in first + second] == [3, 3, 3, 1]
                assert second[0].info()["name"] == "lone"
                kept.extend([first[0].peers("open"), *first, *second])

            def test_earlier_nodes_have_stopped():
                assert [os.path.exists(node.path) for node in kept[1:]] == [False] * 4
            """))
        result = subprocess.run(
            [sys.executable, "-m", "pytest", "-W", "error", "--durations=0"], cwd=self.cluster.dir,
            env={**os.environ, "PYTHONPATH": f"{PYTHON_LIBRARY}:{ROOT}/build/pytest",
                 "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "WEFT_GOSSIP_PHI": "wrong"},
            stdout=subprocess.PIPE, text=True, timeout=2 * LIMIT_S, check=False)
        print(result.stdout)
        self.assertIn(" 3 passed ", result.stdout)


def read_fixture_example():
    with open(f"{PYTHON_LIBRARY}/weft/testing.py", encoding="utf-8") as file:
        return file.read().split("\n\n")[1] + "\n"
