"""What the workers of earlier releases and their node have stored opens whole after the migration.
tests/stored/record_postgres.py has recorded the data, and describes the unfinished work in it."""

import json
import pathlib
import subprocess

from support import ROOT
from support.cluster import LIMIT_S
from support.machine import program, release_check
from support.postgres_workers import GRANT, PostgresTest, python

COMMAND = "python3 -m weft.postgres | psql"
# The key `a` fails until the test releases it, so its later records join those that are queued.
HOLDING_ONE_KEY = """
def function(batch, db):
    store(batch, db)
    if b"queues,12, a " in batch and not os.path.exists("released"):
        raise TimeoutError
"""
KEYED = "key='user', threads=2, temporary=(TimeoutError,)"


def user_of(record):
    return record.split(",")[2]


class StoredTest(PostgresTest):
    def start_nodes(self, count):
        """Starts nothing, because `open` starts the recorded node."""

    def tool(self, name, *arguments):
        result = subprocess.run([program(name), "--dbname", self.postgres.url(), *arguments],
                                capture_output=True, text=True, timeout=LIMIT_S, check=False)
        self.assertEqual(result.returncode, 0, result.stderr)

    def open(self, release, ending):
        """Restores the database, and starts a new node with the recorded data directory."""
        subprocess.run(["tar", "xf", f"{ROOT}/tests/stored/postgres/{release}.tar.xz",
                        "--no-same-owner", "-C", self.cluster.dir, f"./{ending}"], check=True)
        folder = pathlib.Path(self.path(ending))
        self.committed = json.loads((folder / "committed.json").read_text("ascii"))
        self.postgres.query("DROP TABLE lines")
        self.tool("psql", "-v", "ON_ERROR_STOP=1", "--file", folder / "dump.sql")
        self.nodes = [self.start_node(1, **{"node.data_dir": folder / "data"})]
        if release != "0.5":  # That release has no destinations.
            self.move_stages()

    def move_stages(self):
        """Restored tables have another id, so the stored destinations must be released. The node
        still knows them after it has stored them itself."""
        node = self.nodes[0]
        values = node.settings["node.data_dir"] / "values"
        self.wait_until("the node has converted its destinations",
                        lambda: "weft:destinations" not in values.read_text("ascii"))
        node.restart()
        strays = {stage: self.spawn_logged(node, "recv", stage) for stage in self.committed}
        for stage, stray in strays.items():
            self.wait_until(f"stage {stage} keeps a sink out",
                            lambda stray=stray: "weft forget stage" in stray.said())
            stray.kill()
            forgotten = node.run("forget", "stage", stage)
            self.assertEqual(forgotten.returncode, 0, forgotten.stderr)

    def send_more(self, stage):
        records = [f"{stage},{n}, {'abc'[n % 3]} " for n in range(30, 40)]
        self.send(["stage,n,user", *records], "--csv", "--key-field", "user", stage=stage)
        self.committed[stage] += records

    def count(self, rows):
        return self.postgres.value(f"SELECT count(*) FROM {rows}")

    def expect_each_record_once(self):
        """Also compares the order within each key, and retries the failed records."""
        import weft.postgres

        def store(batch, db):
            db.execute("INSERT INTO lines (line) SELECT unnest(%s::text[])", (list(batch.text()),))

        self.wait_until("all records are processed",
                        lambda: self.count("weft_batches") == self.count("weft_queue") == 0)
        for stage, records in self.committed.items():
            self.assertEqual(self.count(f"weft_failed WHERE stage = '{stage}'"),
                             sum("bad" in record for record in records))
            self.assertEqual(weft.postgres.retry_failed(stage, self.postgres.url(), store), 0)
            lines = [line for line in self.lines() if line.startswith(stage)]
            self.assertEqual(sorted(lines, key=user_of), sorted(records, key=user_of))


class Recorded(StoredTest):
    usual_seconds = 60

    def finish(self, release, ending):
        self.open(release, ending)
        self.assertGreater(self.count("weft_batches"), 0)
        for stage in self.committed:
            self.worker(HOLDING_ONE_KEY, KEYED if stage == "queues" else "", stage=stage)
        for stage in self.committed:
            self.send_more(stage)
        if "queues" in self.committed:
            self.wait_until("only the failing key has records", lambda: self.count(
                "lines WHERE line ~ '^queues.*[bc] $'") == 25 and not self.count("weft_batches"))
            queues = self.postgres.query(
                "SELECT name, count(*) FROM weft_queue JOIN weft_keys USING (key) GROUP BY name")
            self.assertEqual(queues, [(b" a " if release == "0.7" else b"a", 10)])
            self.path("released", "")
        self.expect_each_record_once()
        self.assertEqual(self.count("pg_trigger WHERE tgname = 'weft_guard_progress'"), 0)
        self.assertEqual(self.count("pg_proc WHERE proname IN ('weft_take', 'weft_make_whole')"), 0)

    def test_killed_0_5(self):
        self.finish("0.5", "killed")

    @release_check
    def test_stopped_0_5(self):
        self.finish("0.5", "stopped")

    @release_check
    def test_killed_0_6(self):
        self.finish("0.6", "killed")

    @release_check
    def test_stopped_0_6(self):
        self.finish("0.6", "stopped")

    def test_killed_0_7(self):
        self.finish("0.7", "killed")

    @release_check
    def test_stopped_0_7(self):
        self.finish("0.7", "stopped")

    @release_check
    def test_killed_0_8(self):
        self.finish("0.8", "killed")

    @release_check
    def test_stopped_0_8(self):
        self.finish("0.8", "stopped")

    @release_check
    def test_killed_0_15(self):
        self.finish("0.15", "killed")

    @release_check
    def test_stopped_0_15(self):
        self.finish("0.15", "stopped")

    def test_killed_0_16(self):
        self.finish("0.16", "killed")

    @release_check
    def test_stopped_0_16(self):
        self.finish("0.16", "stopped")


class Migration(StoredTest):
    usual_seconds = 45

    def wait_for_the_owner(self, release, options, grant=""):
        """The user has only the privileges that the release has documented."""
        self.open(release, "stopped")
        self.postgres.query("CREATE USER app PASSWORD 'word'; GRANT ALL ON lines, lines_id_seq "
                            f"TO app; {GRANT.format('app')}; {grant}")
        url, before = self.postgres.url(user="app", password="word"), self.lines()
        for stage in self.committed:
            self.expect_log(self.worker(options=options, database=url, stage=stage), COMMAND)
        self.wait_until("the stage shows the command",
                        lambda: COMMAND in (self.stage(stage="batches").get("error") or ""))
        waiting = python("-m", "weft.postgres", "waiting", "batches", url)
        self.assertEqual((waiting.returncode, waiting.stdout), (1, ""))
        self.assertIn(COMMAND, waiting.stderr)
        self.assertEqual(self.lines(), before)
        self.postgres.query(python("-m", "weft.postgres").stdout)
        for stage in self.committed:
            self.send_more(stage)
        self.expect_each_record_once()

    def test_worker_waits_until_the_owner_has_upgraded_the_tables_of_0_5(self):
        self.wait_for_the_owner("0.5", "")

    def test_upgrade_of_the_tables_of_0_6_extends_the_grants_to_the_queues(self):
        self.wait_for_the_owner("0.6", "key='user'")

    @release_check
    def test_worker_waits_until_the_owner_has_upgraded_the_tables_of_0_7(self):
        self.wait_for_the_owner("0.7", "key='user'",
                                "GRANT ALL ON weft_queue, weft_keys, weft_queue_sizes TO app")

    def test_worker_repeats_an_upgrade_that_has_waited_for_a_lock(self):
        self.open("0.6", "stopped")
        with self.postgres.connect(autocommit=False) as connection:
            connection.execute("LOCK TABLE weft_batches IN ROW EXCLUSIVE MODE")
            self.expect_log(self.worker(stage="batches"), "lock timeout")
        self.send_more("batches")
        self.expect_each_record_once()

    def test_dump_of_0_6_that_is_restored_over_later_queues_waits_until_they_are_emptied(self):
        self.open("0.6", "stopped")
        self.tool("pg_dump", "-Fc", "--file", self.path("dump"))
        first = self.worker(HOLDING_ONE_KEY.replace("queues", "batches").replace("12", "21"), KEYED,
                            stage="batches")
        self.wait_until("the failing key has a queue",
                        lambda: self.count("lines WHERE line ~ '^batches,29'"))
        first.kill()
        self.tool("pg_restore", "--clean", "--if-exists", self.path("dump"))
        before = self.lines()
        truncate = "TRUNCATE weft_queue, weft_keys, weft_queue_sizes"
        self.expect_log(self.worker(options=KEYED, stage="batches"), truncate)
        self.assertEqual(self.lines(), before)
        self.postgres.query(truncate)
        self.send_more("batches")
        self.expect_each_record_once()
