"""The outbox of docs/recipes/two-steps.md, with programs that crash at the worst moments."""

import pathlib
import re

from support import ROOT
from support.pages import saved_file
from support.postgres_workers import PostgresTest, Worker, python

PAGE = "docs/recipes/two-steps.md"
CRASHED = 9


class Outbox(PostgresTest):
    def start(self, name, crash_after=None):
        code = saved_file(PAGE, name)
        if crash_after:
            code = code.replace(crash_after, f"{crash_after}; os._exit({CRASHED})")
        prologue = f"import os\nos.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        self.workers.append(Worker(self.cluster.dir, self.nodes[0], prologue + code))
        self.addCleanup(self.workers[-1].kill)
        return self.workers[-1]

    def wait_for(self, stage):
        result = python("-m", "weft.postgres", "wait", stage, self.postgres.url())
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_crashes_of_the_first_step_and_the_relay_count_nothing_twice(self):
        for tables in re.findall("'(CREATE [^']*)'", pathlib.Path(ROOT, PAGE).read_text("utf-8")):
            self.postgres.query(tables)
        self.path("steps.py", saved_file(PAGE, "steps.py"))
        self.start("second.py")
        first = self.start("first.py", crash_after="len(products) + 1))")
        orders = self.path("orders", "".join(f"customer-{i} loom yarn\n" for i in range(1100)))
        source = self.spawn(self.nodes[0], "send", "orders", orders)
        self.assertEqual(first.wait(), CRASHED)
        self.start("first.py")
        self.assertEqual(source.wait(60), 0)
        self.wait_for("orders")
        self.assertEqual(self.start("relay.py", "source.wait_for_commit()").wait(), CRASHED)
        self.assertEqual(self.start("relay.py", "source.send(record)").wait(), CRASHED)
        self.start("relay.py")
        self.wait_until("the outbox is empty",
                        lambda: self.postgres.value("SELECT count(*) FROM outbox") == 0)
        self.wait_for("products")
        self.assertEqual(dict(self.postgres.query("SELECT * FROM sold")),
                         {"loom": 1100, "yarn": 1100})
