"""Orders from a file to a database: source, filter, program and nodes are killed at any time, and
each order counts once."""

import collections
import contextlib
import signal
import sqlite3
import sys
import time

from support.batches import EXAMPLE
from support.cluster import LIMIT_S, REPEAT, agree, seeded, wait_until
from support.files import Files
from support.programs import Program

RANDOM_S = 10 * REPEAT
CUSTOMERS = 97
ORDERS_PER_S = 4000


class WholeWay(Files):
    """`send --name` at any node, `pipe` at nodes 1 and 2, and the example of the Python client,
    which writes to SQLite, at node 3."""

    def setUp(self):
        super().setUp()
        self.orders_file = self.path("orders.csv")
        self.orders = 0
        with open(self.orders_file, "wb") as f:
            f.write(b"id,customer,cents\n")
        self.grow()
        self.filters = {number: self.filter(number) for number in (1, 2)}
        self.program = self.start_program()

    def grow(self, more=ORDERS_PER_S):
        with open(self.orders_file, "ab") as f:
            for number in range(self.orders, self.orders + more):
                f.write(b"%d,customer %d,%d\n" % (number, number % CUSTOMERS, number))
        self.orders += more

    def source(self, number):
        return Program(self, self.nodes[number - 1], "send", "raw", self.orders_file,
                       "--name", "import", "--csv", "--key-field", "customer")

    def filter(self, number):
        return Program(self, self.nodes[number - 1], "pipe", "raw", "orders", "--csv",
                       "--key-field", "customer", "--follow", "--dir", self.path(f"filter{number}"),
                       "--", "cat")

    def start_program(self):
        return self.start_process([sys.executable, EXAMPLE], cwd=self.cluster.dir,
                                  env={"WEFT_NODE_SOCKET": self.nodes[2].socket})

    def kill(self, what):
        """The program, or a filter by its number."""
        if what == "program":
            self.program.kill()
            self.assertEqual(self.program.wait(LIMIT_S), -signal.SIGKILL, "it has ended before")
            self.program = self.start_program()
        else:
            self.filters[what].kill()
            self.filters[what] = self.filter(what)

    def kill_node(self, number):
        self.nodes[number - 1].restart()
        self.kill("program" if number == 3 else number)
        agree(self.nodes, (1, 2, 3))

    def totals(self):
        path = self.path("totals.db")
        with contextlib.closing(sqlite3.connect(path)) as db:
            return dict(db.execute("SELECT * FROM totals"))

    def test_each_order_counts_once(self):
        chance = seeded()
        end = time.monotonic() + RANDOM_S
        while time.monotonic() < end:
            source = self.source(1 + chance.randrange(3))
            time.sleep(chance.random() * 1.5)
            what = chance.choice(["source", 1, 2, "program", "node"])
            print(f"    {what}", flush=True)
            if what == "node":
                self.kill_node(1 + chance.randrange(3))
            elif what != "source":
                self.kill(what)
            source.kill()
            self.grow()
        self.assertEqual(self.source(1).wait(), 0)
        expected = collections.Counter()
        for number in range(self.orders):
            expected[f"customer {number % CUSTOMERS}"] += number
        wait_until("all orders have counted",
                   lambda: sum(self.totals().values()) >= expected.total())
        self.assertEqual(self.totals(), dict(expected))
