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
