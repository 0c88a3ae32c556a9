"""The outbox of docs/sources-and-sinks/two-steps.md, whose programs crash at the worst moments."""

import json
import pathlib
import re

from support import ROOT
from support.pages import saved_file
from support.postgres_workers import PostgresTest, Worker, python

PAGE = "docs/sources-and-sinks/two-steps.md"
CRASHED = 9


class Outbox(PostgresTest):
    def start(self, name, crash_after=None):
        code = saved_file(PAGE, name)
        if crash_after:
            code = code.replace(crash_after, f"{crash_after}; os._exit({CRASHED})")
        prologue = f"import os\nos.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        self.workers.append(Worker(self.cluster.dir, self.nodes[0], prologue + code))
        self.addCleanup(self.workers[-1].end)
        return self.workers[-1]

    def wait_for(self, stage):
        result = python("-m", "weft.postgres", "wait", stage, self.postgres.url())
        self.assertEqual(result.returncode, 0, result.stderr)

    def setUp(self):
        super().setUp()
        for tables in re.findall("'(CREATE [^']*)'", pathlib.Path(ROOT, PAGE).read_text("utf-8")):
            self.postgres.query(tables)
        self.path("steps.py", saved_file(PAGE, "steps.py"))

    def wait_for_relay(self):
        self.wait_until("the relay is done",
                        lambda: self.postgres.value("SELECT count(*) FROM outbox") == 0)
        self.wait_for("products")

    def test_open_transaction_delays_no_other_row_and_each_key_keeps_its_order(self):
        insert = ("INSERT INTO outbox (record) SELECT json_build_object('product', {}, 'n', n) "
                  "FROM generate_series({}, {}) n")
        for _ in range(2):
            self.worker(options="key='product', threads=2", stage="products")
        with self.postgres.connect() as slow, slow.transaction():
            slow.execute(insert.format("'slow'", 0, 0))
            self.postgres.query(insert.format("(n % 4)::text", 1, 60))
            self.start("relay.py")
            self.wait_until("the other rows are processed", lambda: len(self.lines()) == 60)
        self.wait_for_relay()
        rows = [json.loads(line) for line in self.lines()]
        self.assertEqual(rows[60:], [{"product": "slow", "n": 0}])
        for key in range(4):
            self.assertEqual([row["n"] for row in rows if row["product"] == str(key)],
                             [n for n in range(1, 61) if n % 4 == key])

    def test_crashes_of_the_first_step_and_the_relay_count_nothing_twice(self):
        self.start("second.py")
        first = self.start("first.py", crash_after='{"product": product}),))')
        orders = self.path("orders", "".join(f"customer-{i} loom yarn\n" for i in range(600)))
        source = self.spawn(self.nodes[0], "send", "purchases", orders)
        self.assertEqual(first.wait(), CRASHED)
        self.start("first.py")
        self.assertEqual(source.wait(60), 0)
        self.wait_for("purchases")
        self.assertEqual(self.start("relay.py", "source.wait_for_commit()").wait(), CRASHED)
        self.assertEqual(self.start("relay.py", "source.send(record)").wait(), CRASHED)
        self.start("relay.py")
        self.wait_for_relay()
        self.assertEqual(dict(self.postgres.query("SELECT * FROM sold")),
                         {"loom": 600, "yarn": 600})
