#!/usr/bin/env python3
"""Records what the PostgreSQL workers of a release and their node leave behind.

    tests/stored/record_postgres.py [RELEASE...]

Each release gets one archive in the folder postgres, with a directory for programs that were killed
and one for programs that were stopped. A directory has the database's dump, the node's data
directory, and the records that were committed to each stage. The records are CSV lines whose key is
in the column `user`. tests/e2e/postgres/postgres_stored_test.py opens the archives.

The recorder needs the PostgreSQL that `./dev test` fetches."""

import contextlib
import json
import pathlib
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile

from releases import RELEASES, released_python, released_weft

# isort: split
from support.cluster import Cluster, wait_until
from support.machine import program
from support.postgres import Postgres
from support.postgres_workers import PROLOGUE, Worker

FOLDER = pathlib.Path(__file__).with_name("postgres")
# Each of these releases but 0.15 has changed the tables or the node's entries about them.
RECORDED = ("0.5", "0.6", "0.7", "0.8", "0.15", "0.16")
HEADER = "stage,n,user"
HOLDING = """
def function(batch, db):
    store(batch, db)
    assert not any(b"bad" in record for record in batch)
    if any(b",14," in record for record in batch):
        print("holding")
        while not os.path.exists("released"):
            time.sleep(0.02)
"""
FAILING_FOR_ONE_KEY = """
def function(batch, db):
    store(batch, db)
    assert not any(b"bad" in record for record in batch)
    if any(b",12," in record for record in batch):
        raise TimeoutError
"""
# The worker is killed after it has stored a batch, and before it has told its node.
KILLED_BEFORE_THE_COMMIT = """
insert = weft.postgres._inbox.Inbox._insert
def insert_and_die(*arguments):
    insert(*arguments)
    os.kill(os.getpid(), signal.SIGKILL)
weft.postgres._inbox.Inbox._insert = insert_and_die
"""
# The worker is killed after the cluster has committed a batch, and before it has recorded that.
KILLED_AFTER_THE_COMMIT = """
weft.postgres._inbox.Inbox._record_commit = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
"""


def records_of(stage: str, first: int) -> list[str]:
    """Returns ten records. Release 0.7 takes the spaces around a field for a part of its key."""
    return [f"{stage},{n}, {'bad' if n == 5 else 'abc'[n % 3]} " for n in range(first, first + 10)]


def csv_of(records: list[str]) -> str:
    return "".join(f"{line}\n" for line in (HEADER, *records))


class Recording:
    """A node, a database and the workers of one release."""

    def __init__(self, release: str, is_killed: bool, cleanup: contextlib.ExitStack) -> None:
        self.minor = int(release.split(".")[1])
        self.is_killed = is_killed
        self.cleanup = cleanup
        self.committed: dict[str, list[str]] = {}
        cluster = Cluster()
        cleanup.callback(cluster.close)
        self.dir = pathlib.Path(cluster.dir)
        self.library = released_python(RELEASES[release], str(self.dir / "library"))
        self.postgres = Postgres(cluster.dir, fsync="off")
        cleanup.callback(self.postgres.close)
        self.postgres.start().query("CREATE TABLE lines (id serial, line text, pid int)")
        self.node = cluster.node(1, weft=released_weft(RELEASES[release]), **{
            "node.data_dir": self.dir / "data", "checkpoint.expect": 1, "admin.bind": ""}).start()

    def start_worker(self, stage: str, code: str = "", options: str = "") -> Worker:
        text = f"{PROLOGUE}{code}\nweft.postgres.process(stage, database, function, {options})\n"
        worker = Worker(self.dir, self.node, text, stage, self.postgres.url(), library=self.library)
        self.cleanup.callback(worker.end)
        return worker

    def end_worker(self, worker: Worker) -> None:
        worker.signal(signal.SIGKILL if self.is_killed else signal.SIGTERM)
        (self.dir / "released").touch()
        assert worker.wait() == (-signal.SIGKILL if self.is_killed else 0), worker.log()

    def send(self, stage: str, first: int) -> None:
        records = records_of(stage, first)
        result = self.node.run("send", stage, "--csv", "--key-field", "user",
                               input=csv_of(records).encode())
        assert result.returncode == 0, result.stderr
        self.committed.setdefault(stage, []).extend(records)

    def wait_for(self, rows: str, count: int) -> None:
        wait_until(f"{count} rows in {rows}",
                   lambda: self.postgres.value(f"SELECT count(*) FROM {rows}") == count, every=0.2)

    def leave_batches(self) -> None:
        """Leaves a failed record, a batch that is being processed, and a batch behind it."""
        options = "max_failed=1" + (", max_records=2" if self.minor >= 6 else "")
        worker = self.start_worker("batches", HOLDING, options)
        self.send("batches", 0)
        self.wait_for("lines", 9)
        self.send("batches", 10)
        wait_until("the worker holds a batch", lambda: "holding" in worker.log())
        self.send("batches", 20)
        self.wait_for("weft_batches JOIN weft_commits USING (stage, epoch, cut)", 2)
        self.end_worker(worker)

    def leave_queues(self) -> None:
        """Leaves a failed record, the queue of a failing key, and a batch with more of its
        records. A worker without `key` stores that batch, and cannot move it into the queues."""
        worker = self.start_worker("queues", FAILING_FOR_ONE_KEY, "key='user', threads=2, "
                                   "max_records=1, max_failed=1, temporary=(TimeoutError,)")
        self.send("queues", 0)
        self.send("queues", 10)
        self.wait_for("lines WHERE line ~ '^queues'", 16)
        self.wait_for("weft_failed WHERE stage = 'queues'", 1)
        self.wait_for("weft_keys WHERE attempts > 1", 1)
        self.end_worker(worker)
        worker = self.start_worker("queues")
        self.send("queues", 20)
        self.end_worker(worker)

    def leave_unresolved_batch(self, stage: str, code: str, is_committed: bool) -> None:
        records, path = records_of(stage, 20), self.dir / f"{stage}.csv"
        path.write_text(csv_of(records), encoding="ascii")
        worker = self.start_worker(stage, code)
        source = self.node.spawn("send", stage, "--csv", "--key-field", "user", str(path))
        self.cleanup.callback(source.communicate)
        self.cleanup.callback(source.end)
        assert worker.wait() == -signal.SIGKILL, worker.log()
        self.wait_for(f"weft_batches WHERE stage = '{stage}'", 1)
        self.wait_for(f"weft_commits WHERE stage = '{stage}'", 0)
        self.committed[stage] = records if is_committed else []

    def record(self, target: pathlib.Path) -> None:
        self.leave_batches()
        if self.minor >= 7:
            self.leave_queues()
        if self.is_killed:
            self.leave_unresolved_batch("unrecorded", KILLED_AFTER_THE_COMMIT, is_committed=True)
            self.leave_unresolved_batch("undecided", KILLED_BEFORE_THE_COMMIT, is_committed=False)
            values = self.dir / "data/values"
            wait_until("the node has stored the last destination",
                       lambda: self.minor < 6 or "undecided" in values.read_text("ascii"))
            self.node.kill()
        else:
            assert self.node.stop() == 0, self.node.log()
        shutil.copytree(self.dir / "data", target / "data")
        subprocess.run([program("pg_dump"), "--no-owner", "--file", target / "dump.sql",
                        self.postgres.url()], check=True)
        (target / "committed.json").write_text(json.dumps(self.committed), encoding="ascii")


def record(release: str) -> None:
    with tempfile.TemporaryDirectory(prefix="weft-") as folder:
        for ending in ("killed", "stopped"):
            with contextlib.ExitStack() as cleanup:
                Recording(release, ending == "killed", cleanup).record(pathlib.Path(folder, ending))
        with tarfile.open(FOLDER / f"{release}.tar.xz", "w:xz") as archive:
            archive.add(folder, ".")


if __name__ == "__main__":
    for name in sys.argv[1:] or RECORDED:
        record(name)
