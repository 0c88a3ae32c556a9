"""PostgreSQL workers process each record exactly once and in order, although workers, machines,
connections and the database fail all the time.

Three hosts run a node and workers, and a fourth runs PostgreSQL and PgBouncer. The test injects
every kind of fault once, in a random order, which takes about a minute. It repeats that until
WEFT_SECONDS have passed, and for ten minutes under `./dev soak`. The seed determines the records
and the order of the faults, but not their timing.

postgres_mutants.py shows that this test fails if a rule of the library is broken."""

import collections
import json
import os
import random
import re
import shutil
import signal
import tempfile
import time
import unittest

from support import clicks
from support.clicks_worker import OVERLAP
from support.cluster import DEFAULT_PHI, REPEAT, ClusterTest, agree, seeded, wait_until
from support.faults import FaultDeck
from support.hosts import GOSSIP_PORT, SHUFFLE_PORT, Hosts
from support.machine import needs
from support.postgres import PgBouncer, Postgres
from support.postgres_breaker import COMMIT, INSERT, Breaker
from support.postgres_mutations import MUTATIONS
from support.postgres_workers import STAGE, Worker
from support.process import freeze
from support.voters import voters_are

SECONDS = float(os.environ.pop("WEFT_SECONDS", 30 * (REPEAT - 1)))
MACHINES, DATABASE_HOST = (1, 2, 3), 4
ROUTES = ("direct", "pool", "breaker")  # The ways in which a worker reaches the database.
WORKERS_MAX = 6
CHECK_S = 0.5
# The sources slow down while this many records wait, so that a busy machine can catch up.
LAG_MAX = 400
WAIT_S = 180  # The node may wait a minute for a sink that has been slow before.
# The server does not wait for its log unless the library asks for that. Only its processes crash,
# so the log is safe without fsync once it is written.
POSTGRES = {"synchronous_commit": "off", "fsync": "off", "wal_writer_delay": "10s"}
PGBOUNCER = {"tcp_keepidle": 5, "tcp_keepintvl": 1, "tcp_keepcnt": 4, "tcp_user_timeout": 9000}
FAULTS = ["kill_worker", "kill_worker_in_batch", "kill_worker_in_cut", "pause_worker",
          "pause_worker_in_batch", "pause_worker_until_evicted", "add_worker", "remove_worker",
          "destroy_machine", "drop_packets", "crash_database", "leave_stray_row",
          "leave_commit_unrecorded", "time_out", "deadlock",
          *(f"break_{statement} {moment}" for statement in ("insert", "commit")
            for moment in ("before", "after", "late"))]


@needs("hosts", "postgresql")
class Exactness(ClusterTest):
    phi = DEFAULT_PHI
    usual_seconds = 80
    faults = FAULTS
    seconds = SECONDS
    library = None  # A directory with another copy of the library, for the workers.
    driver = "psycopg"  # An entry of DRIVERS in clicks_worker.py.
    clicks_per_s = 70  # The rate of one source.
    quirks = {"bad": 0.003}

    def setUp(self):
        super().setUp()
        self.chance = seeded()
        self.done = collections.Counter()
        self.all_workers = []  # It includes those that have ended.
        self.began = self.check_at = time.monotonic()
        self.hosts = Hosts(DATABASE_HOST)
        self.addCleanup(self.hosts.close)
        place = self.hosts.address(DATABASE_HOST), self.hosts.launcher(DATABASE_HOST)
        self.postgres = Postgres(self.cluster.dir, *place, **POSTGRES)
        self.addCleanup(self.postgres.close)
        self.db = self.postgres.start().connect()
        self.addCleanup(lambda: self.db.close())
        self.db.execute(f"{clicks.TABLES} SET LOCAL synchronous_commit = on")
        self.pool = PgBouncer(self.cluster.dir, self.postgres, *place, **PGBOUNCER)
        self.addCleanup(self.pool.close)
        self.pool.start()
        self.nodes = {machine: self.start_node(machine) for machine in MACHINES}
        agree(self.nodes.values(), MACHINES)

    def start_service(self):
        # The first three workers are always replaced, so each machine and each route has one.
        self.workers = list(map(self.start_worker, MACHINES, self.chance.sample(ROUTES, 3)))
        self.workers.append(self.start_worker(self.chance.choice(MACHINES), "pool"))
        self.sources = [self.start_source(machine) for machine in MACHINES]
        self.judge = clicks.Judge(self.query, self.sources)
        self.catch_up()
        self.wait_for_voters()

    def start_node(self, machine):
        return self.cluster.node(machine, **{
            "launcher": self.hosts.launcher(machine),
            "seeds": [f"{self.hosts.address(other)}:{GOSSIP_PORT}" for other in MACHINES],
            "gossip.bind": f"0.0.0.0:{GOSSIP_PORT}", "shuffle.bind": f"0.0.0.0:{SHUFFLE_PORT}",
            "security.insecure": "yes", "checkpoint.expect": len(MACHINES),
            "node.data_dir": tempfile.mkdtemp(prefix="data-", dir=self.cluster.dir)}).start()

    def options(self, route):
        """Returns further arguments of `process` for a new worker."""
        return {"max_records": 10} if route == "direct" else {}

    def choose_library(self):
        return self.library

    def start_worker(self, machine, route):
        """Most workers store small parts, so that batches of several parts are common."""
        breaker = Breaker(self.cluster.dir, self.postgres) if route == "breaker" else None
        url = breaker.url if breaker else (self.pool if route == "pool" else self.postgres).url()
        settings = dict(self.options(route), stage=STAGE, url=url, driver=self.driver, route=route,
                        part_bytes=1 << 20 if breaker else 400)
        worker = Worker(self.cluster.dir, self.nodes[machine], clicks.PROGRAM, json.dumps(settings),
                        library=self.choose_library())
        self.all_workers.append(worker)
        worker.machine, worker.route, worker.breaker = machine, route, breaker
        self.addCleanup(self.end, worker)
        return worker

    def start_source(self, machine):
        chance = random.Random(self.chance.random())
        source = clicks.Source(f"web{machine}", chance, self.nodes[machine],
                               lambda: random.choice(list(self.nodes.values())),
                               self.clicks_per_s, self.quirks)
        self.addCleanup(setattr, source, "is_abandoned", True)
        source.start()
        return source

    def end(self, worker):
        worker.end()
        if worker.breaker:
            worker.breaker.close()

    def replace(self, worker):
        self.end(worker)
        self.workers[self.workers.index(worker)] = self.start_worker(worker.machine, worker.route)

    # --- waiting and checking ---

    def query(self, statement, values=None):
        return self.db.execute(statement, values).fetchall()

    def value(self, statement, values=None):
        return self.query(statement, values)[0][0]

    def check(self):
        for worker in self.all_workers:
            if overlap := re.search(f"{OVERLAP} .*", worker.log()):
                raise clicks.WrongResult(overlap[0])
        lag = sum(len(source.records) for source in self.sources) - self.judge.check_progress()
        for source in self.sources:
            source.rate_share = 0.05 if lag > LAG_MAX else 1
        for worker in self.workers:
            if worker.process.poll() is not None:
                self.on_exit(worker)

    def on_exit(self, worker):
        self.fail(f"a worker has exited with {worker.process.returncode}:\n{worker.log()}")

    def wait(self, what, condition, every=0.05):
        """Keeps checking the results and the workers while it waits."""
        def is_met():
            if time.monotonic() >= self.check_at:
                self.check()
                self.check_at = time.monotonic() + CHECK_S
            return condition()

        try:
            return wait_until(what, is_met, WAIT_S, every, quiet=True)
        except clicks.WrongResult:
            raise
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.account()}") from None

    def account(self):
        rows = self.query("SELECT epoch, cut, attachment, part FROM weft_batches LIMIT 20")
        return "\n".join([
            f"--- batches: {rows}\n--- the database:\n{self.postgres.log()[-2000:]}",
            *(f"--- source {source.name}: {source.errors[-3:]}" for source in self.sources),
            *(f"--- worker on machine {worker.machine}, {worker.route}:\n{worker.log()[-2000:]}"
              for worker in self.workers)])

    def sleep(self, seconds):
        until = time.monotonic() + seconds
        self.wait("the time has passed", lambda: time.monotonic() >= until)

    def wait_for_voters(self):
        agree(self.nodes.values(), MACHINES)
        voters_are(self.nodes.values(), *MACHINES)

    def catch_up(self):
        for _ in range(3):
            sent = sum(len(source.records) for source in self.sources)
            self.wait("the workers have caught up", lambda: self.judge.check_progress() > sent, 0.1)

    def choose(self, *routes):
        return self.chance.choice([w for w in self.workers if w.route in (routes or ROUTES)])

    def hold(self, worker, place="call"):
        """Waits until the worker stops in a call or a move. Returns a call's transaction id."""
        open(self.path(f"hold-{place}-{worker.process.pid}"), "x").close()
        path = self.path(f"holding-{worker.process.pid}")
        self.wait("the worker holds a batch", lambda: os.path.exists(path))
        with open(path, encoding="ascii") as file:
            return file.read()

    def release(self, worker):
        os.remove(self.path(f"holding-{worker.process.pid}"))

    def choose_busy(self):
        """Returns a worker that has just received a batch, at a random point of its work."""
        worker = self.choose()
        self.hold(worker)
        self.release(worker)
        self.sleep(self.chance.uniform(0, 0.3))
        return worker

    # --- faults ---

    def inject(self, fault):
        """Each fault's method returns only when it has evidence that the fault has happened."""
        print(f"    {time.monotonic() - self.began:6.1f} s: {fault}", flush=True)
        name, *arguments = fault.split()
        getattr(self, name)(*arguments)
        self.done[fault] += 1

    def overlap(self):
        """Often injects a second fault before the first is over."""
        faults = [fault for fault in ("crash_database", "add_worker") if fault in self.faults]
        if faults and self.chance.random() < 0.6 and len(self.workers) < WORKERS_MAX:
            self.inject(self.chance.choice(faults))

    def kill_worker(self):
        worker = self.choose_busy()
        worker.kill()
        self.replace(worker)

    def kill_worker_in_batch(self, place="call"):
        worker = self.choose()
        self.hold(worker, place)
        self.sleep(self.chance.uniform(0, 0.5))
        worker.kill()
        self.release(worker)
        self.replace(worker)

    def kill_worker_in_cut(self):
        """The other workers have inserted their rows by then, and the cut is aborted."""
        self.catch_up()
        worker = self.choose_busy()
        freeze(worker.process)
        self.sleep(self.chance.uniform(0.5, 1.5))
        worker.kill()
        self.replace(worker)

    def pause_worker(self):
        worker = self.choose_busy()
        freeze(worker.process)
        self.sleep(self.chance.uniform(0.2, 1.5))
        worker.process.send_signal(signal.SIGCONT)

    def pause_worker_in_batch(self, place="call"):
        """The worker's sink keeps running at first, so that later epochs are waiting."""
        worker = self.choose()
        self.hold(worker, place)
        self.sleep(1)
        freeze(worker.process)
        self.release(worker)
        self.sleep(self.chance.uniform(0, 1))
        worker.process.send_signal(signal.SIGCONT)

    def pause_worker_until_evicted(self):
        """The stage can commit again only when the node has evicted the worker. That takes a minute
        if the sink was slow in its latest commit, so the stage must first catch up."""
        self.catch_up()
        worker = self.choose_busy()
        freeze(worker.process)
        until = time.monotonic() + 8
        self.sleep(1)
        self.overlap()
        self.sleep(until - time.monotonic())
        self.wait("the stage commits without the worker", lambda: self.value(
            "SELECT max(recorded) > now() - interval '2s' FROM weft_commits"), every=0.2)
        worker.process.send_signal(signal.SIGCONT)

    def add_worker(self):
        if len(self.workers) >= WORKERS_MAX:
            self.stop(self.workers[-1])
        self.workers.append(self.start_worker(self.chance.choice(sorted(self.nodes)),
                                              self.chance.choice(ROUTES)))

    def remove_worker(self):
        self.stop(self.choose())

    def stop(self, worker):
        """Sends SIGTERM during a batch or shortly after it."""
        self.hold(worker)
        self.release(worker)
        time.sleep(self.chance.choice([0, self.chance.uniform(0, 0.3)]))
        worker.process.terminate()
        self.assertEqual(worker.wait(WAIT_S), 0, worker.log())
        if worker in self.workers[:len(MACHINES)]:
            self.replace(worker)
        else:
            self.end(worker)
            self.workers.remove(worker)

    def destroy_machine(self):
        """Destroys a machine that has a source, and replaces it with an empty machine."""
        self.choose_busy()
        source = self.chance.choice(self.sources)
        machine, moves = source.node.number, source.moves
        lost = self.wipe(machine)
        self.wait("the source has moved", lambda: source.moves > moves)
        self.overlap()
        self.rebuild(machine, lost)

    def wipe(self, machine):
        """Returns the positions and routes of the machine's workers."""
        node = self.nodes.pop(machine)
        lost = [(i, worker) for i, worker in enumerate(self.workers) if worker.machine == machine]
        node.kill()
        for _, worker in lost:
            worker.kill()
            self.end(worker)
            self.workers.remove(worker)
        shutil.rmtree(node.settings["node.data_dir"])
        return [(i, worker.route) for i, worker in lost]

    def rebuild(self, machine, lost):
        self.nodes[machine] = self.start_node(machine)
        for i, route in lost:
            self.workers.insert(i, self.start_worker(machine, route))
        self.wait_for_voters()

    def drop_packets(self):
        """Cuts a machine off while its worker holds a batch, until the server ends that worker's
        transaction. The worker continues, unaware of that. The machine then returns or is lost."""
        worker = self.choose("direct", "pool")
        transaction = self.hold(worker)
        self.hosts.cut(worker.machine)
        self.release(worker)
        self.wait("the server has released the batch", lambda: self.value(
            "SELECT pg_xact_status(%s::xid8) = 'aborted'", (transaction,)), every=0.2)
        self.done[f"packets dropped with a lock, {worker.route}"] += 1
        self.overlap()
        self.sleep(self.chance.uniform(0, 1))
        lost = self.wipe(worker.machine) if self.chance.random() < 0.3 else None
        self.hosts.mend(worker.machine)
        if lost:
            self.rebuild(worker.machine, lost)
        else:
            self.wait_for_voters()

    def crash_database(self):
        recoveries = self.postgres.log().count("automatic recovery in progress")
        self.postgres.crash()
        self.db.close()
        self.db = self.postgres.start().connect()
        self.assertGreater(self.postgres.log().count("automatic recovery in progress"), recoveries)

    def leave_stray_row(self):
        """A mark that belongs to no commit can carry a later epoch than rows that are yet to come.
        A worker rarely dies just after such a mark, so the test inserts the row that it leaves."""
        self.catch_up()
        record = self.sources[0].records[0]
        self.assertTrue(self.query(
            "INSERT INTO weft_batches SELECT stage, max(epoch) + %s, %s, 0, 0, 1, history, '', %s "
            "FROM weft_stages JOIN weft_commits USING (stage) GROUP BY stage, history RETURNING 1",
            (self.chance.randint(3, 8), str(self.chance.getrandbits(63)),
             len(record).to_bytes(4, "little") + record)))
        self.sleep(self.chance.uniform(0, 0.5))

    def leave_commit_unrecorded(self):
        """If all workers with rows in an epoch die before its outcome, a later epoch may be
        recorded first. That is rare too, so the test deletes the commits of waiting epochs."""
        worker = self.choose()
        self.hold(worker)
        self.wait("two later epochs are waiting", lambda: self.query(
            "DELETE FROM weft_commits WHERE epoch < (SELECT max(epoch) FROM weft_commits) AND "
            "epoch > (SELECT min(epoch) FROM weft_batches JOIN weft_commits USING (epoch, cut)) "
            "RETURNING epoch"))
        self.release(worker)

    def run_in_function(self, statement, error):
        worker, errors = self.choose(), self.postgres.log().count(error)
        os.rename(self.path("statement", statement), self.path(f"run-{worker.process.pid}"))
        return lambda: self.postgres.log().count(error) > errors

    def time_out(self):
        self.wait("a statement has timed out", self.run_in_function(
            "SET LOCAL statement_timeout = 50; SELECT pg_sleep(60)", "due to statement timeout"))

    def deadlock(self):
        """The worker asks for the test's lock once the test waits for the worker's lock."""
        with self.postgres.connect(autocommit=False) as other:
            other.execute("SET deadlock_timeout = '10min'; SELECT pg_advisory_xact_lock(1)")
            has_failed = self.run_in_function("""DO $$ BEGIN
                PERFORM pg_advisory_xact_lock(2);
                WHILE NOT EXISTS (SELECT FROM pg_locks WHERE objid = 2 AND NOT granted) LOOP
                    PERFORM pg_sleep(0.02);
                END LOOP;
                PERFORM pg_advisory_xact_lock(1); END $$""", "deadlock detected")
            self.wait("the worker has its lock",
                      lambda: self.query("SELECT 1 FROM pg_locks WHERE objid = 2"))
            other.execute("SELECT pg_advisory_xact_lock(2)")
        self.wait("the deadlock is logged", has_failed)

    def break_insert(self, moment):
        self.break_connection(INSERT, moment)

    def break_commit(self, moment):
        self.break_connection(COMMIT, moment)

    def break_connection(self, statement, moment):
        worker = self.choose("breaker")
        self.hold(worker)
        worker.breaker.break_at(statement, moment)
        self.release(worker)
        self.wait("the connection is broken", lambda: worker.breaker.has_broken)

    # --- the test ---

    def finish(self):
        """Waits until all records are committed and no batch remains. A late insert below the
        search bound is invisible to the workers, and is deleted only a minute later."""
        for source in self.sources:
            source.is_ending = True
        self.wait("all records are committed", lambda: all(s.is_committed for s in self.sources))
        self.wait("no batch remains", lambda: not self.value(
            "SELECT count(*) FROM weft_batches WHERE epoch >= weft_oldest(%s)", (STAGE,)), 0.2)
        self.check()

    def test_sessions_equal_those_of_an_independent_computation(self):
        self.start_service()
        deck = FaultDeck(self.chance, self.faults, rounds=1, seconds=self.seconds)
        for fault in deck:
            self.inject(fault)
            deck.judge(all(source.is_alive() for source in self.sources))
        self.finish()
        sessions = self.judge.check_sessions()
        batches = self.query(
            "SELECT route, count(*), count(*) FILTER (WHERE is_continued) FROM calls GROUP BY 1")
        print(f"    {self.judge.check_progress()} records, {sessions} sessions, "
              f"{sum(source.moves for source in self.sources)} moves of sources\n"
              f"    calls of each route, and those that continued a batch: {batches}\n"
              f"    faults: {dict(sorted(self.done.items()))}")
        self.assertCountEqual([route for route, _, _ in batches], ROUTES)
        self.check_variety()

    def check_variety(self):
        self.assertTrue(self.value("SELECT bool_or(is_continued) FROM calls"),
                        "no batch was half processed")


class Mutations(unittest.TestCase):
    def test_each_mutation_still_applies_to_the_library(self):
        for name, mutation in MUTATIONS.items():
            with self.subTest(name):
                self.assertLessEqual(set(mutation.faults), set(FAULTS))
                mutation.changed_files()
