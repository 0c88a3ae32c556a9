"""Orders from a file to a database: source, filter, program and nodes are killed at any time, and
each order counts once."""

import collections
import sys

from support.batches import EXAMPLE, query_live, total_cents
from support.cluster import seeded, wait_until
from support.faults import FaultDeck
from support.files import Files
from support.growing import GrowingInput, MovingSource
from support.programs import Program

CUSTOMERS = 97


def order(number):
    """The first line is the header. The price of each order is its number."""
    if number == 0:
        return b"id,customer,cents"
    return b"%d,customer %d,%d" % (number, number % CUSTOMERS, number)


class WholeWay(Files):
    """`send --name` at any node, `pipe` at nodes 1 and 2, and the example of the Python client,
    which writes to SQLite, at node 3."""

    def filter(self, number):
        return Program(self, self.nodes[number - 1], "pipe", "raw", "orders", "--csv",
                       "--key-field", "customer", "--follow", "--dir", self.path(f"filter{number}"),
                       "--", "cat")

    def start_program(self):
        return self.start_process([sys.executable, EXAMPLE], cwd=self.cluster.dir,
                                  env={"WEFT_NODE_SOCKET": self.nodes[2].socket})

    def start_worker(self, number):
        return self.start_program() if number == 3 else self.filter(number)

    def test_each_order_counts_once(self):
        chance, database = seeded(), self.path("totals.db")
        workers = {number: self.start_worker(number) for number in (1, 2, 3)}
        log = GrowingInput(order)
        source = MovingSource(self, log, chance, "--name", "import", "--csv", "--key-field",
                              "customer", stage="raw")

        def is_pending():
            return total_cents(database) < sum(range(log.count()))

        deck = FaultDeck(chance, ["source", "filter", "program", "node"])
        for kind in deck:
            deck.aim(lambda: total_cents(database), is_pending)
            if kind == "source":
                source.kill_and_move()
                continue
            number = chance.choice({"filter": [1, 2], "program": [3], "node": [1, 2, 3]}[kind])
            if kind == "node":
                source.restart_node(self.nodes[number - 1])
            if kind == "node" and number != 3:
                workers[number].end()  # Only the program must outlive its node.
            else:
                workers[number].kill()
            workers[number] = self.start_worker(number)
        expected = collections.Counter()
        for number in range(1, len(source.finish())):
            expected[f"customer {number % CUSTOMERS}"] += number
        wait_until("all orders have counted", lambda: not is_pending())
        self.assertEqual(dict(query_live(database, "SELECT * FROM totals")), dict(expected))
