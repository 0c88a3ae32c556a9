"""The test of postgres_exact_test.py for workers with `key` and threads. Each record is processed
once, each key in order and never in two calls at once, and nothing remains in the queues.

Some records are slow, some fail once, and some always fail. The faults are divided among the
classes, so that each takes about a minute."""

import os
import unittest

from postgres import postgres_exact_test
from support.clicks import WrongResult
from support.clicks_worker import CRASH_CODE
from support.machine import needs
from support.postgres_mutations import QUEUE_MUTATIONS, SWITCH_MUTATIONS
from support.released import V0_16, released_python

THREADS = {"direct": 4, "pool": 3, "breaker": 2}
STATEMENTS = {"move": b"weft_enqueue(", "pick": b"weft_pick(", "claim": b"weft_claim_key(",
              "call": b"weft_consume_key("}


class WithKeys:
    """Changes an Exactness test so that its workers have a key."""

    usual_seconds = 60
    clicks_per_s = 15
    quirks = {"bad": 0.003, "flaky": 0.01, "slow": 0.03}

    def options(self, route):
        return {"threads": THREADS[route], "max_records": 1 if route == "pool" else 5}

    def finish(self):
        super().finish()
        self.wait("the queues are empty", lambda: not self.value(
            "SELECT count(*) FROM weft_queue JOIN weft_keys USING (key) WHERE id > done"), 0.2)
        if left := self.query("SELECT record FROM weft_queue"):
            raise WrongResult(f"no worker will find these queued records: {left}")
        self.wait("no key remains", lambda: not self.value("SELECT count(*) FROM weft_keys"), 0.2)
        self.assertEqual(self.query("SELECT sum(records), sum(bytes) FROM weft_queue_sizes"),
                         [(0, 0)])
        self.check()

    def check_variety(self):
        self.assertGreater(self.value("SELECT max(records) FROM calls"), 1)
        self.assertTrue(any(name.endswith(" flaky") for name in os.listdir(self.cluster.dir)))


class KeysAndLostWorkers(WithKeys, postgres_exact_test.Exactness):
    faults = ["kill_worker", "kill_worker_in_batch", "kill_worker_in_batch move",
              "kill_worker_in_cut", "pause_worker", "pause_worker_in_batch",
              "pause_worker_in_batch move", "pause_worker_until_evicted", "add_worker",
              "remove_worker", "destroy_machine", "send_crashing_record"]

    def on_exit(self, worker):
        if worker.process.returncode != CRASH_CODE:
            super().on_exit(worker)
        self.done["crashes of workers"] += 1
        self.replace(worker)

    def send_crashing_record(self):
        """The record must be set aside, unlike those that other threads were processing. The test
        skips the pauses after the second crash."""
        def is_set_aside():
            self.db.execute("UPDATE weft_keys SET due = now() WHERE key IN (SELECT key FROM "
                            "weft_keys WHERE losses > 0 FOR NO KEY UPDATE SKIP LOCKED)")
            return self.value(count) > before

        count = "SELECT count(*) FROM weft_failed WHERE record LIKE '% crash'"
        before = self.value(count)
        self.chance.choice(self.sources).next_quirks.append("crash")
        self.wait("the record is set aside", is_set_aside, every=0.5)
        self.catch_up()
        self.check()


class KeysAndLostConnections(WithKeys, postgres_exact_test.Exactness):
    is_release_check = True
    faults = ["drop_packets", "crash_database", "crash_database_in call", "crash_database_in move",
              "crash_pool", "leave_stray_row", "time_out", "deadlock", "prolong_call",
              "prolong_moves", "break_at pick after", "break_at pick late", "break_at claim late",
              *(f"break_at {statement} {moment}" for statement in ("move", "call")
                for moment in ("before", "after", "late"))]

    def break_at(self, statement, moment):
        self.break_connection(STATEMENTS[statement], moment)

    def crash_database_in(self, place):
        """The other workers take over before the held thread notices the crash."""
        worker = self.choose()
        self.hold(worker, place)
        self.crash_database()
        self.catch_up()
        self.release(worker)

    def crash_pool(self):
        worker = self.choose("pool")
        self.hold(worker)
        self.pool.close()
        self.pool.start()
        self.release(worker)

    def prolong_call(self):
        """The call outlasts the pause after which its key is due again. Other keys do not wait."""
        worker = self.choose()
        self.hold(worker)
        self.sleep(3)
        self.catch_up()
        self.release(worker)

    def prolong_moves(self):
        """Calls empty the queues of keys whose next records are inserted, but not yet visible."""
        self.db.execute("""
            CREATE SEQUENCE delays;
            CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                PERFORM nextval('delays'), pg_sleep(0.06);
                RETURN NULL;
            END $$;
            CREATE TRIGGER delay AFTER DELETE ON weft_batches
                FOR EACH ROW EXECUTE FUNCTION delay()""")
        self.wait("moves were delayed", lambda: self.value("SELECT last_value FROM delays") > 40)
        self.db.execute("SET LOCAL synchronous_commit = on; DROP FUNCTION delay CASCADE; "
                        "DROP SEQUENCE delays")


@needs(V0_16)
class SwitchFromV0_16(WithKeys, postgres_exact_test.Exactness):
    """Workers of 0.16 without a key create the tables, and are replaced one by one while the
    sources send."""

    is_release_check = True  # CI has postgres_upgrade_test.py.
    usual_seconds = 40
    faults = ["switch_to_keys_and_back"]
    # These apply to the workers that start from now on.
    has_key = False
    is_upgraded = False

    def setUp(self):
        super().setUp()
        self.released = released_python(V0_16, self.path("released"))

    def options(self, route):
        return super().options(route) if self.has_key else {"max_records": 2}

    def choose_library(self):
        return self.library if self.is_upgraded else self.released

    def deploy(self, workers):
        for worker in workers:
            if self.chance.random() < 0.5:
                worker.process.terminate()
                self.assertEqual(worker.wait(), 0, worker.log())
            self.replace(worker)
            self.sleep(self.chance.uniform(0.5, 1.5))

    def backlog(self):
        return sum(len(source.records) for source in self.sources) - self.judge.check_progress()

    def switch_to_keys_and_back(self):
        costly = self.path("costly", "")
        self.wait("a backlog has formed", lambda: self.backlog() > 150, 0.2)
        self.has_key = self.is_upgraded = True
        self.deploy(self.workers[:1])
        self.hold(self.workers[0])
        self.sleep(1)
        self.release(self.workers[0])
        self.deploy(self.workers[1:])
        os.remove(costly)
        self.crash_database()
        self.catch_up()
        self.switch_back()

    def switch_back(self):
        """Workers without a key start while records are queued, and must not overtake them. The
        last worker with a key leaves when the sources have paused and the queues are empty."""
        last, *others = self.workers
        self.has_key = False
        self.hold(last)
        self.deploy(others)
        self.release(last)
        for source in self.sources:
            source.clicks_per_s = 0
        self.sleep(0.5)
        self.wait("the queues are empty", lambda: self.backlog() == 0
                  and not self.value("SELECT count(*) FROM weft_keys"), 0.2)
        self.deploy([last])
        for source in self.sources:
            source.clicks_per_s = self.clicks_per_s
        self.catch_up()


class QueueMutations(unittest.TestCase):
    def test_each_mutation_still_applies_to_the_library(self):
        for test, mutations in ((KeysAndLostConnections, QUEUE_MUTATIONS),
                                (SwitchFromV0_16, SWITCH_MUTATIONS)):
            for name, mutation in mutations.items():
                with self.subTest(name):
                    self.assertLessEqual(set(mutation.faults), set(test.faults))
                    mutation.changed_files()
