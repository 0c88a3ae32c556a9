"""Python programs that use the library in `__del__`, after Python has stopped their threads."""

import subprocess
import sys
import textwrap

import weft
from support.cluster import LIMIT_S, ClusterTest

PROLOGUE = """
import os, sys, threading, time, weft

node = weft.connect()

def at_the_end(*calls):
    class Owner:
        def __del__(self, write=os.write, is_finalizing=sys.is_finalizing):
            assert is_finalizing()
            for call in calls:
                try:
                    call()
                    write(1, b"returned ")
                except RuntimeError:
                    write(1, b"refused ")

    # The stopped threads keep the globals of this program alive, so those cannot hold the object.
    sys.modules["owner"] = Owner()

is_inside = threading.Event()

def pause(seconds):
    is_inside.set()
    time.sleep(seconds)

def abandon_lock(lock):
    threading.Thread(target=lock.call, args=(pause, 600), daemon=True).start()
    is_inside.wait()
    is_inside.clear()
"""


class Finalizers(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.cluster.node(1, **{"node.data_dir": self.path("data")}).start()

    def start(self, code, **env):
        return self.start_process(
            [sys.executable, "-c", PROLOGUE + textwrap.dedent(code)],
            {"WEFT_NODE_SOCKET": self.node.socket, **env},
            stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def expect(self, program, outcomes):
        output, errors = program.communicate(timeout=LIMIT_S)
        self.assertEqual((program.returncode, output.decode().strip()), (0, outcomes), errors)

    def test_forked_child_exits_although_threads_contended_for_the_objects(self):
        """Without the GIL, a child can inherit a lock that was handed to a waiting thread."""
        self.expect(self.start(f"""
            import signal
            sink, group = node.sink("words"), node.group("one", 1)
            batches = node.batches("orders", {self.path("batches")!r}, 0)
            source, peers, changes = node.source("words"), node.peers("mesh"), node.events()
            objects = [sink._steps.connection.native, group._group, batches._reader._batches,
                       source._native, changes._steps._requests.native]
            calls = [*(each.poll for each in objects), peers._native.status]
            is_done = False

            def contend(call):
                while not is_done:
                    call()

            for call in calls:
                threads = [threading.Thread(target=contend, args=(call,)) for _ in range(3)]
                is_done = False
                for thread in threads:
                    thread.start()
                for _ in range(10):
                    if (child := os.fork()) == 0:
                        os._exit(0)
                    killer = threading.Timer({LIMIT_S / 2}, os.kill, (child, signal.SIGKILL))
                    killer.start()
                    status = os.waitpid(child, 0)[1]
                    killer.cancel()
                    if status != 0:
                        os._exit(1)
                is_done = True
                for thread in threads:
                    thread.join()
            """), "")

    def test_source_delivers_although_its_thread_held_the_lock(self):
        with weft.connect(self.node.socket).sink("words", timeout=LIMIT_S) as sink:
            program = self.start("""
                source = node.source("words", on_mark=lambda _: pause(0.2))
                at_the_end(lambda send=source.send: send("last"), source.close)
                source.send("first")
                source.flush()
                assert source._can_use_reader()
                threading.Thread(target=node.checkpoint, daemon=True).start()
                is_inside.wait()""")
            self.assertEqual(list(sink), [b"first", b"last"])
        self.expect(program, "returned returned")

    def test_no_call_waits_for_a_stopped_thread_of_the_program(self):
        self.expect(self.start("""
            sink, source = node.sink("words"), node.source("words")
            abandon_lock(sink._lock)
            abandon_lock(source._lock)
            at_the_end(source.close, sink.close)"""), "refused returned")

    def test_batches_close_at_the_end(self):
        self.expect(self.start(f"""
            batches = node.batches("orders", {self.path("batches")!r}, 0, sources=0)
            with node.source("orders") as source:
                source.send("loom")
            next(batches)
            at_the_end(batches.close)"""), "returned")
