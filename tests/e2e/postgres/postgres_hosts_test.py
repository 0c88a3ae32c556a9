"""A machine vanishes silently while its PostgreSQL workers hold locks."""

import itertools
import time

from support import hosts
from support.cluster import DEFAULT_PHI, wait_until
from support.machine import needs
from support.postgres import PgBouncer, Postgres
from support.postgres_workers import PROLOGUE, Worker

# PgBouncer's connections to its clients need these settings, which the manual recommends.
POOL_SETTINGS = {"tcp_keepalive": 1, "tcp_keepidle": 5, "tcp_keepintvl": 1, "tcp_keepcnt": 4,
                 "tcp_user_timeout": 9000}
# Keepalives end a silent connection, and tcp_user_timeout ends one with an unacknowledged answer.
WAITS = {"silent": "time.sleep(600)", "answered": "db.execute('SELECT pg_sleep(0.5)')"}
HOLDING = """
def function(batch, db):
    store(batch, db)
    print("holding")
    for _ in range(1000):
        {}
"""


@needs("postgresql")
class VanishedMachine(hosts.HostsTest):
    phi = DEFAULT_PHI

    def node(self, i, wait=True, **settings):
        return super().node(i, wait, **{"node.data_dir": self.path(f"data{i}"),
                                        "checkpoint.expect": 3, **settings})

    def server(self, kind, *arguments, **settings):
        server = kind(self.cluster.dir, *arguments, host=self.hosts.address(1),
                      launcher=self.hosts.launcher(1), **settings)
        self.addCleanup(server.close)
        return server.start()

    def worker(self, node, stage, url, code=""):
        worker = Worker(self.cluster.dir, node,
                        f"{PROLOGUE}{code}\nweft.postgres.process(stage, database, function)",
                        stage, url)
        self.addCleanup(worker.end)
        return worker

    def send(self, stage, line):
        self.nodes[0].run("send", stage, input=f"{line}\n".encode(), timeout=90).check_returncode()

    def test_other_workers_take_over_with_and_without_pgbouncer(self):
        postgres = self.server(Postgres, fsync="off")
        postgres.query("CREATE TABLE lines (id serial, line text, pid int)")
        urls = {"direct": postgres.url(),
                "pooled": self.server(PgBouncer, postgres, **POOL_SETTINGS).url()}
        holders, survivors = {}, {}
        for route, wait in itertools.product(urls, WAITS):
            stage = f"{route}-{wait}"
            holders[stage] = holder = self.worker(self.nodes[2], stage, urls[route],
                                                  HOLDING.format(WAITS[wait]))
            self.send(stage, stage)
            wait_until(f"{stage} is held", lambda holder=holder: "holding" in holder.log())
            survivors[stage] = self.worker(self.nodes[1], stage, urls[route])

        def stored():
            return postgres.query("SELECT line, pid FROM lines ORDER BY id")

        self.hosts.cut(3)
        began, seen = time.monotonic(), set()

        def has_all():
            for line in {line for line, _ in stored()} - seen:
                seen.add(line)
                print(f"    {line}: {time.monotonic() - began:.1f} s", flush=True)
            return len(seen) == len(holders)

        wait_until("the batches are processed", has_all, timeout=100, every=0.25)
        self.assertCountEqual(stored(), [(stage, worker.process.pid)
                                         for stage, worker in survivors.items()])
        self.send("direct-silent", "later")
        wait_until("a later record is processed", lambda: stored()[-1][0] == "later")
