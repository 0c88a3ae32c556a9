"""The systems of systems.py with a PostgreSQL server, in which all workers store their totals."""

import array
import os
import sys
import time
from typing import Any, Iterator

from job.systems import HERE, TIMEOUT_S, WORKERS, Process, System, Weft
from support.hosts import GOSSIP_PORT, SHUFFLE_PORT, Hosts
from support.postgres import Postgres

TABLES = """CREATE TABLE totals (customer text PRIMARY KEY, orders bigint, cents bigint);
    CREATE TABLE sums (orders bigint, cents bigint)"""


class WithPostgres(System):
    """The server has its default settings, which include synchronous_commit = on."""

    def start_database(self, **options: Any) -> None:
        self.postgres = Postgres(self.dir, **options)
        self.cleanups.callback(self.postgres.close)
        self.db = self.cleanups.enter_context(self.postgres.start().connect())
        self.db.execute(TABLES)
        os.sync()  # Otherwise the disk would write the new server's files during the measurement.

    def value(self, statement: str) -> Any:
        return self.db.execute(statement).fetchone()[0]

    def wal_bytes(self) -> int:
        return int(self.value("SELECT pg_current_wal_insert_lsn() - '0/0'"))

    def times(self, name: str = "*") -> Iterator[tuple[int, int]]:
        """Yields when each timed order was sent and when it was stored, in microseconds."""
        for path in self.dir.glob(f"{name}.times"):
            numbers = array.array("q", path.read_bytes())
            yield from zip(numbers[::2], numbers[1::2])


class WeftOnPostgres(Weft, WithPostgres):
    def start(self) -> None:
        self.start_database()
        super().start()

    def start_worker(self, n: int, name: str, mode: str) -> Process:
        """A worker never ends by itself, so it counts as a server."""
        self.spawn(*self.launcher(n), sys.executable, HERE / "on_postgres.py", self.socket(n),
                   self.postgres.url(), name, mode)
        self.servers.append(self.programs.pop())
        return self.servers[-1]

    def start_workers(self, mode: str = "") -> list[Process]:
        return [self.start_worker(n, f"worker{n}", mode) for n in WORKERS]

    def finish_job(self) -> None:
        self.finish()
        until = time.monotonic() + TIMEOUT_S
        while self.value("SELECT EXISTS (SELECT FROM weft_batches)"):
            self.check(until)
            time.sleep(0.01)


class WeftOnHosts(WeftOnPostgres):
    """Each node and the database have a network namespace of their own. This needs root."""

    def start(self) -> None:
        self.hosts = Hosts(len(WORKERS) + 1)
        self.cleanups.callback(self.hosts.close)
        last = len(WORKERS) + 1
        self.start_database(host=self.hosts.address(last), launcher=self.hosts.launcher(last))
        self.start_nodes([f"{self.hosts.address(n + 1)}:{GOSSIP_PORT}" for n in WORKERS])

    def launcher(self, n: int) -> list[str]:
        return self.hosts.launcher(n + 1)

    def network_settings(self, n: int) -> list[str]:
        return [f"shuffle.bind={self.hosts.address(n + 1)}:{SHUFFLE_PORT}", "security.insecure=yes"]
