"""The batch_timeout in programs that log, and under gevent."""

from support import ROOT
from support.machine import needs
from support.postgres_workers import PostgresTest

# The first call for each record logs without end, through a handler that sleeps under its lock.
LOGGING = """
import logging

class Slow(logging.Handler):
    def emit(self, record):
        time.sleep({})

logging.getLogger("own").addHandler(Slow())
logging.getLogger("own").propagate = False
seen = set()

def function(batch, db):
    line = next(iter(batch))
    if line not in seen:
        seen.add(line)
        while True:
            logging.getLogger("own").warning("working")
    store(batch, db)
    logging.getLogger("own").warning("stored")
"""
SLEEPING = """
calls = []

def function(batch, db):
    calls.append(1)
    if len(calls) == 1:
        time.sleep(600)
    store(batch, db)
"""


class InsideLogging(PostgresTest):
    def test_threads_are_interrupted_and_leave_no_lock_held(self):
        worker = self.worker(LOGGING.format(0.005), "key=bytes, threads=4, batch_timeout=1")
        self.send("abcd")
        self.wait_until("all records are stored", lambda: sorted(self.lines()) == list("abcd"))
        self.assertIsNone(worker.process.poll())

    def test_main_thread_is_interrupted(self):
        self.worker(LOGGING.format(0.005), "batch_timeout=1")
        self.send("a")
        self.expect_lines("a")

    def test_stuck_handler_ends_the_process(self):
        worker = self.worker(LOGGING.format(600), "key=bytes, batch_timeout=1, on_error='retry'")
        self.send("a")
        self.assertEqual(worker.wait(), 1)
        self.assertIn("stuck inside logging", worker.log())


@needs("python_servers")
class UnderGevent(PostgresTest):
    def test_waiting_call_is_interrupted(self):
        site = f"import sys; sys.path.append('{ROOT}/build/python-servers')\n"
        self.path("sitecustomize.py", site + "import gevent.monkey; gevent.monkey.patch_all()")
        for line, key in ("a", ""), ("b", ", key=bytes"):
            worker = self.worker(SLEEPING + "assert 'gevent' in repr(time.sleep.__module__)",
                                 f"batch_timeout=1{key}", library=self.cluster.dir)
            self.send(line)
            self.wait_until("the record is stored", lambda line=line: line in self.lines())
            worker.process.terminate()
            self.assertEqual(worker.wait(), 0, worker.log())
