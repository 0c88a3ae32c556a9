"""A PostgreSQL worker as a process: how it stops, forks, and reports that it is too slow."""

import signal
import time

from support.postgres import PgBouncer
from support.postgres_workers import HOLDING, SharedPostgresTest
from support.proxy import TcpProxy

# The program calls process() in another thread, and sets `stop` on SIGUSR1.
IN_THREAD = """
stop = threading.Event()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
thread = threading.Thread(target=weft.postgres.process, args=(stage, database, function),
                          kwargs={"stop": stop})
thread.start()
signal.sigwait([signal.SIGUSR1])
stop.set()
print("stopping")
thread.join()
sys.exit()
"""
WAYS = (("", signal.SIGTERM), ("", signal.SIGINT), (IN_THREAD, signal.SIGUSR1))
SLEEPING = """
def function(batch, db):
    store(batch, db)
    db.execute("SELECT pg_sleep(600)")
"""


class WorkerStops(SharedPostgresTest):
    def proxy(self, server):
        proxy = TcpProxy(server.port)
        self.addCleanup(proxy.close)
        return proxy, server.url(port=proxy.port)

    def expect_return(self, worker):
        self.assertEqual(worker.wait(30), 0, worker.log())
        self.assertNotIn("Traceback", worker.log())

    def expect_sleepers(self, count):
        self.wait_until(f"{count} statements are sleeping", lambda: count == self.count(
            "pg_stat_activity WHERE wait_event = 'PgSleep'"))

    def interrupt(self, worker):
        """Sends two different signals, because two equal signals may arrive as one."""
        worker.signal(signal.SIGINT)
        worker.signal(signal.SIGTERM)
        self.expect_return(worker)

    def test_stop_completes_the_running_batch_and_reports_the_rest(self):
        for done, (code, number) in enumerate(WAYS):
            self.new_stage()
            worker = self.worker(HOLDING + code)
            self.send(["a"])
            self.expect_log(worker, "holding")
            self.send(["b"])
            worker.signal(number)
            if code == IN_THREAD:
                self.expect_log(worker, "stopping")
            time.sleep(0.5)  # The watchdog must leave the batch's connection alone.
            self.assertIsNone(worker.process.poll())
            self.release()
            self.expect_return(worker)
            self.assertEqual(self.lines(), ["a"] * (done + 1))
            self.expect_report("is waiting in its database", "cause")

    def test_stopped_workers_leave_no_descriptors_or_threads(self):
        worker = self.worker("""
            def count():
                return len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task"))

            def function(batch, db):
                store(batch, db)
                stop.set()

            for number in range(6):
                stop = threading.Event()
                weft.postgres.process(stage, database, function, stop=stop)
                first = first if number else count()
                print("stopped", number)
            while any(now > then for now, then in zip(count(), first)):
                time.sleep(0.02)
            sys.exit()""")
        for number in range(6):
            self.send([number])
            self.expect_log(worker, f"stopped {number}")
        self.assertEqual(worker.wait(), 0, worker.log())

    def test_second_signal_rolls_the_batch_back(self):
        worker = self.worker(HOLDING)
        self.send(["a"])
        self.expect_log(worker, "holding")
        self.interrupt(worker)
        worker = self.worker(SLEEPING)
        self.expect_sleepers(1)
        self.interrupt(worker)
        self.expect_sleepers(0)
        self.worker()
        self.expect_lines(["a"])

    def test_second_signal_ends_a_batch_whose_database_hangs(self):
        proxy, url = self.proxy(self.postgres)
        worker = self.worker(SLEEPING, database=url)
        self.send(["a"])
        self.expect_sleepers(1)
        proxy.hold()
        self.interrupt(worker)

    def test_waiting_workers_stop_while_the_database_hangs(self):
        proxy, url = self.proxy(self.postgres)
        self.holder(["a"])
        workers = [self.worker(code, database=url) for code, _ in WAYS]
        self.wait_until("all wait for the batch", lambda: self.count(
            "pg_stat_activity WHERE query LIKE '%weft_claim(%' AND pid <> pg_backend_pid()") == 3)
        proxy.hold()
        time.sleep(1)
        for worker, (_, number) in zip(workers, WAYS):
            worker.signal(number)
        for worker in workers:
            self.expect_return(worker)

    def test_worker_stops_while_a_pool_withholds_its_first_answer(self):
        pool = PgBouncer(self.cluster.dir, self.postgres, default_pool_size=1)
        self.addCleanup(pool.close)
        worker = self.worker(database=pool.start().url())
        self.expect_sinks(1)
        with pool.connect(autocommit=False) as other:
            other.execute("SELECT")  # This takes the pool's only connection to the server.
            self.expect_report("needs more than 5 s to answer")
            late = self.worker(database=pool.url())
            self.expect_log(late, "needs more than 5 s to answer")
            for each in (worker, late):
                each.signal(signal.SIGTERM)
                self.expect_return(each)

    def test_forked_child_can_be_terminated_and_leaves_the_connections_alone(self):
        worker = self.worker("""
            import multiprocessing
            def child(started):
                started.set()
                time.sleep(60)
            def function(batch, db):
                context = multiprocessing.get_context("fork")
                started = context.Event()
                process = context.Process(target=child, args=(started,))
                process.start()
                started.wait()
                process.terminate()
                process.join(20)
                process.kill()
                assert process.exitcode == -signal.SIGTERM
                if os.fork() == 0:
                    sys.exit()
                os.wait()
                store(batch, db)""")
        for line in "ab":
            self.send([line])
        self.expect_lines("ab")
        self.assertNotRegex(worker.log(), "cannot|Traceback")

    def test_child_of_a_killed_worker_does_not_keep_its_lock(self):
        worker = self.worker("""
            def function(batch, db):
                is_child = os.fork() == 0
                if is_child:
                    print("holding")
                for _ in range(3000):
                    if os.path.exists(f"{stage}.released") or not os.path.exists("token"):
                        break
                    time.sleep(0.05)
                os._exit(0)""")
        self.addCleanup(self.release)
        self.send(["a"])
        self.expect_log(worker, "holding")
        worker.kill()
        self.worker()
        self.expect_lines(["a"])


class WorkerDelays(SharedPostgresTest):
    def test_slow_database_is_reported_as_the_cause(self):
        worker = self.worker()
        self.expect_sinks(1)
        with self.postgres.connect(autocommit=False) as other:
            other.execute("LOCK weft_batches IN SHARE MODE")
            source = self.start_sending(["a"])
            self.expect_report("needs more than 5 s to answer", "cause")
            self.expect_log(worker, "the node evicts the worker and its records are sent again")
            self.expect_sinks(0)
        self.assertEqual(source.wait(60), 0)
        self.expect_lines(["a"])

    def test_function_that_holds_the_interpreter_lock_is_reported_as_the_cause(self):
        worker = self.worker("""
            import ctypes
            def function(batch, db):
                if b"a" in batch:
                    print("holding")
                    ctypes.PyDLL(None).sleep(9)
                store(batch, db)""")
        self.send(["a"])
        self.expect_log(worker, "holding")
        self.start_sending(["b"])
        self.expect_report("its function held Python's global interpreter lock")
        self.expect_lines("ab")

    def test_worker_keeps_processing_while_its_node_restarts(self):
        worker = self.holder(["a"])
        self.nodes[0].kill()
        self.release()
        self.expect_lines(["a"])
        self.nodes[0].start()
        self.send(["b"])
        self.assertEqual(self.nodes[0].stop(), 0)
        self.nodes[0].start()
        self.send(["c"])
        self.expect_lines("abc")
        self.expect_metric("database_backlog_batches", 0)
        self.assertIsNone(worker.process.poll())
