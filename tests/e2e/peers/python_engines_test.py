"""What Python's binding of peers could easily get wrong."""

import array
import asyncio
import contextlib
import copy
import io
import pathlib
import pickle
import random
import resource
import struct
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from unittest import mock

import weft
import weft.aio
from support import ROOT
from support.cluster import LIMIT_S, ClusterTest, ProcessTest
from support.peers import Handles, records, send_until_held
from support.programs import FAST, Shared
from weft._native import hash_key

STRESS = pathlib.Path(__file__).with_name("engine_stress.py")
RECORD = bytes(60_000)


def owner_of(ids, key):
    """Rendezvous hashing, as weft.h defines it."""
    return max(ids, key=lambda node: (hash_key(struct.pack("<QQ", hash_key(key), node)), node))


class Choice(ProcessTest):
    def test_owner_is_the_same_for_all_kinds_of_arguments(self):
        chance = random.Random(1)
        for _ in range(1000):
            ids = [chance.getrandbits(64) | 1 for _ in range(chance.choice([1, 3, 9]))]
            key = chance.randbytes(chance.randrange(300)).decode("latin-1")
            owners = {weft.Peers.owner(ids, key), weft.Peers.owner(tuple(ids), key.encode()),
                      weft.aio.Peers.owner(map(str, ids), bytearray(key.encode()))}
            self.assertEqual(owners, {owner_of(ids, key)})
        self.assertEqual(weft.Peers.owner([*range(1, 2000)], "k"), owner_of(range(1, 2000), "k"))


class Alike(Shared, Handles):
    def test_messages_are_ordinary_named_tuples(self):
        peers = self.open(self.nodes[0])
        peers.send_to("1", memoryview(b"abcd")[::2])
        peers.fan_out_barrier([1], 2 ** 64 - 1)
        for message in peers.recv(), peers.recv():
            self.assertEqual(hash(message), hash(tuple(message)))
            self.assertEqual(pickle.loads(pickle.dumps(message)), message)
        self.assertEqual(message.barrier, weft.Barrier(2 ** 64 - 1, 0, 0))

    def test_any_buffer_is_a_record_even_if_it_resembles_an_envelope(self):
        peers, prefix = self.open(self.nodes[0]), bytes.fromhex("ff 57 45 46 54 fe 00")
        sent = [array.array("H", [257]), prefix, prefix + b"\0", prefix + b"\1" + bytes(24)]
        for record in sent:
            peers.send_to(1, record)
        self.assertEqual(records(peers, len(sent)), [*map(bytes, sent)])

    def test_wrong_arguments_are_rejected(self):
        peers = self.open(self.nodes[0])
        self.assertRaises(TypeError, peers.send_to, 1, 7)
        self.assertRaises(ValueError, peers.send_to, 1, bytes((16 << 20) + 1))
        self.assertRaises(TypeError, peers.send_to, 1.0, "x")
        self.assertRaises(ValueError, peers.fan_out_barrier, [1], 1 << 64)
        for stage in "", "two words", "laminar":
            self.assertRaises(ValueError, weft.connect(self.nodes[0].socket).peers, stage)

    def test_refusal_of_a_file_or_table_says_how_to_get_its_bytes(self):
        class Table:
            def __arrow_c_stream__(self):
                raise NotImplementedError

        peers = self.open(self.nodes[0])
        for value, hint in ((io.BytesIO(), "BytesIO; pass its getvalue"), (io.StringIO(), "read()"),
                            (Table(), "Table; serialize it first")):
            self.assertRaisesRegex(TypeError, hint, peers.send_to, 1, value)

    def test_end_of_the_block_calls_the_public_methods(self):
        calls = mock.Mock()
        with self.open(self.nodes[0]) as peers:
            peers.flush, peers.close = calls.flush, calls.close
        self.assertEqual(calls.mock_calls, [mock.call.flush(), mock.call.close()])

    def test_lack_of_descriptors_is_not_blamed_on_the_node(self):
        program = self.start_peer(self.nodes[0], """
            import contextlib, resource
            resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
            # A node with a relative path keeps no idle connection.
            node, files = weft.connect(os.path.relpath(weft.connect().path)), []
            with contextlib.suppress(OSError):
                while True:
                    files.append(os.open(os.devnull, os.O_RDONLY))
            for call in lambda: peers.send_to(1, "first"), node.info:
                try:
                    call()
                except weft.WeftError as error:
                    print(type(error).__name__, "limit of open files" in str(error))
            os.close(files.pop())
            peers.send_to(1, "second")
            print(peers.recv().record.decode())""")
        self.assertEqual(program.communicate(timeout=LIMIT_S)[0].decode().splitlines(),
                         ["PeerError True", "NoNodeError True", "second"])

    def test_finalizer_can_use_a_handle_in_whose_calls_daemon_threads_have_ended(self):
        program = self.start_peer(self.nodes[0], """
            import threading, time

            class Owner:
                def __del__(self, peers=peers, sleep=time.sleep, write=os.write):
                    sleep(1)  # The threads wake up, and ask for the interpreter's lock.
                    peers.send_to(1, "last")
                    peers.flush()
                    write(1, peers.recv().record)
                    peers.close()

            for call, *arguments in (peers.recv,), (peers.list, 9), (peers.list, 8):
                threading.Thread(target=call, args=arguments, daemon=True).start()
            time.sleep(0.1)
            sys.modules["owner"] = Owner()""")
        self.assertEqual(program.communicate(timeout=LIMIT_S), (b"last", b""))
        self.assertEqual(program.returncode, 0)

    def test_pickling_any_handle_says_that_it_belongs_to_its_process(self):
        node, stage = weft.connect(self.nodes[0].socket), self.stage()
        lazy = weft.aio.Node(node.path, LIMIT_S)
        with (self.open(self.nodes[0]) as peers, node.sink(f"{stage}.s") as sink,
              node.source(f"{stage}.s", key=lambda record: record) as source,
              node.events() as changes, contextlib.closing(node.group(f"{stage}.g", 2)) as group):
            for handle in (peers, sink, source, changes, group,
                           lazy.peers(stage), lazy.sink(stage), lazy.source(stage)):
                self.assertRaisesRegex(TypeError, "belongs to the process", pickle.dumps, handle)

    def test_unopened_source_and_sink_can_be_copied(self):
        node = weft.aio.Node(self.nodes[0].socket, LIMIT_S)
        for handle in node.source(self.stage()), node.sink(self.stage()):
            handle.timeout = 7
            for duplicate in copy.copy(handle), copy.deepcopy(handle):
                self.assertIsNot(duplicate, handle)
                self.assertEqual((type(duplicate), duplicate.timeout), (type(handle), 7))

    def test_flush_covers_the_send_in_which_another_thread_is_blocked(self):
        one, two = self.open_all(self.nodes[:2])
        record = bytes(1 << 20)
        with ThreadPoolExecutor(1) as reader, ThreadPoolExecutor() as pool:
            reader.submit(two.drain).result()
            count = send_until_held(one, 2, record)
            sending = pool.submit(one.send_to, 2, record)
            time.sleep(0.3)
            self.assertRaisesRegex(TimeoutError, "earlier sends", one.flush, 0.1)
            received = reader.submit(records, two, count + 1)
            one.flush()
            sending.result(LIMIT_S)
            self.assertEqual(len(received.result(LIMIT_S)), count + 1)

    def test_flush_reports_a_loss_although_many_other_threads_have_sent_since(self):
        one, two = self.open_all(self.nodes[:2])
        one.send_to(2, "unread")
        for _ in range(1100):
            thread = threading.Thread(target=one.send_to, args=(2, "unread"))
            thread.start()
            thread.join()
        two.close()
        with ThreadPoolExecutor(1) as pool:
            self.assertRaises(weft.LostMessagesError, pool.submit(one.flush).result)
        self.assertRaises(weft.LostMessagesError, one.flush)
        one.flush()

    def test_blocked_call_serves_the_handles_of_ended_threads_and_tasks(self):
        async def open_in_task():
            peers = (await weft.aio.connect(self.nodes[1].socket)).peers(self.stage(), LIMIT_S)
            await peers.list(2)
            return peers

        one, three = self.open(self.nodes[0]), self.open(self.nodes[2])
        thread = threading.Thread(target=three.drain)
        thread.start()
        thread.join()
        two = asyncio.run(open_in_task())
        self.addCleanup(lambda: asyncio.run(two.close()))
        for node in 2, 3:
            one.send_to(node, "unread")
        one.flush()
        self.assertEqual(records(three, 1), [b"unread"])

    def test_blocked_sends_serve_the_handles_whose_receiver_ends_while_they_wait(self):
        one, two = self.open_all(self.nodes[:2])
        back_one, back_two = (self.open_in(self.stage() + ".back", node) for node in self.nodes[:2])
        back_two.list(2)
        are_held = threading.Barrier(3, timeout=LIMIT_S)

        def send_more_than_fits(peers, node):
            send_until_held(peers, node, RECORD)
            are_held.wait()
            peers.send_to(node, RECORD, timeout=20)

        with ThreadPoolExecutor(2) as senders:
            with ThreadPoolExecutor(1) as receiver:
                for peers in two, back_one:
                    receiver.submit(peers.drain).result()
                sends = [senders.submit(send_more_than_fits, one, 2),
                         senders.submit(send_more_than_fits, back_two, 1)]
                are_held.wait()
                time.sleep(0.5)
                self.assertFalse(any(send.done() for send in sends))
            next(as_completed(sends, timeout=10)).result()
            while not all(send.done() for send in sends):
                two.drain()
                back_one.drain()

    def test_handle_that_is_held_back_lets_the_process_sleep(self):
        one, _ = self.open_all(self.nodes[:2])
        send_until_held(one, 2, RECORD)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
        time.sleep(0.5)
        self.assertLess(resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before, 50)


class DeadNode(ClusterTest, Handles):
    def test_each_call_raises_its_usual_error(self):
        node = self.start_node(1, **FAST)
        peers, idle = self.open(node), self.open_in("other", node)
        node.kill()
        self.assertRaises(weft.NoNodeError, peers.send_to, 1, "first")
        for call in peers.recv, peers.drain, peers.list, lambda: peers.send_to(1, "second"):
            self.assertRaisesRegex(weft.StreamError, "local node has stopped", call)
        peers.leave()
        self.assertRaises(weft.StreamError, idle.recv)
        idle.flush()


class Stress(ClusterTest):
    slots = 3
    counts = {"interrupts": 1000, "closes": 7, "exits": 3, "leaks": 100_000, "reopens": 200}

    def environment(self):
        return {}

    def test_interrupts_threads_forks_and_exits_break_nothing(self):
        env = {**self.environment(), "WEFT_NODE_SOCKET": self.start_node(1, **FAST).socket}
        for name, count in self.counts.items():
            with self.subTest(name):
                program = self.start_process([sys.executable, STRESS, name, str(count)], env,
                                             stderr=subprocess.PIPE)
                errors = program.communicate(timeout=4 * LIMIT_S)[1].decode()
                self.assertEqual((program.returncode, errors), (0, ""), errors)


class LongStress(Stress):
    is_release_check = True
    counts = {"interrupts": 3000, "closes": 20, "leaks": 1_000_000, "reopens": 2000}


class ThreadSanitizer(Stress):
    is_release_check = True
    counts = {"interrupts": 3000, "closes": 20, "exits": 3}

    def environment(self):
        build = self.path("build")
        for arguments in (["-S", ROOT, "-B", build, "-G", "Ninja", "-DWEFT_PYTHON_CLIENT=ON",
                           f"-DPython3_EXECUTABLE={sys.executable}", "-DCMAKE_BUILD_TYPE=Debug",
                           "-DCMAKE_C_FLAGS=-O1 -fsanitize=thread"],
                          ["--build", build, "--target", "python"]):
            subprocess.run(["cmake", *arguments], stdout=subprocess.DEVNULL, check=True)
        runtime = subprocess.check_output(["cc", "-print-file-name=libtsan.so"], text=True)
        # The kernel tells glibc when a detached thread has ended, which the sanitizer cannot see.
        # Another thread then frees the thread-local variables of the extension.
        suppressions = pathlib.Path(self.path("suppressions"))
        suppressions.write_text("race:_dl_deallocate_tls\n", encoding="utf-8")
        return {"PYTHONPATH": f"{build}/python",
                "LD_PRELOAD": runtime.strip(), "PYTHONMALLOC": "malloc",
                "TSAN_OPTIONS": f"report_signal_unsafe=0 suppressions={suppressions}"}
