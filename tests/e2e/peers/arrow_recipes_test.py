"""The recipes that shuffle Arrow data must convert their input without loss, or refuse it."""

import concurrent.futures
import datetime
import importlib
import math
import os
import subprocess
import sys

import weft
from support import PYTHON_LIBRARY, ROOT
from support.cluster import LIMIT_S, ClusterTest
from support.machine import needs
from support.pages import saved_file


def load_recipe(page, name):
    """Returns the definitions of a program, without running its main block."""
    definitions = {}
    exec(saved_file(f"docs/recipes/{page}", name).partition("\nwith weft")[0], definitions)
    return definitions


@needs("readers")
class ArrowRecipes(ClusterTest):
    def setUp(self):
        super().setUp()
        sys.path.insert(0, os.path.join(ROOT, "build/readers"))
        self.pa = importlib.import_module("pyarrow")

    def open_peers(self, count):
        self.handles = [weft.connect(node.socket).peers("orders", align=True, copy=False)
                        for node in self.cluster.start(count)]
        for peers in self.handles:
            self.addCleanup(peers.close)
        for peers in self.handles:
            self.ids = peers.list(wait=count, timeout=LIMIT_S)

    def shuffle(self, peers, batch, **types):
        """Runs one round of the recipe, whose schema has `types` instead of its own."""
        recipe = load_recipe("python-peers.md", "shuffle.py")
        usual = {field.name: field.type for field in recipe["SCHEMA"]}
        recipe["SCHEMA"] = self.pa.schema(usual | types)
        table = recipe["shuffle"](peers, self.ids, batch, 1)
        peers.resume()
        return table

    def shuffle_everywhere(self, batch, **types):
        """Passes the batch to every peer, and returns all customers with their totals."""
        pool = concurrent.futures.ThreadPoolExecutor(len(self.handles))
        self.addCleanup(pool.shutdown, wait=False)
        rounds = [pool.submit(self.shuffle, peers, batch, **types) for peers in self.handles]
        tables = [done.result(LIMIT_S) for done in rounds]
        return [(row["customer"], row["cents_sum"]) for table in tables
                for row in table.group_by("customer").aggregate([("cents", "sum")]).to_pylist()]

    def test_batches_with_other_types_and_columns_give_the_right_totals(self):
        pa = self.pa
        self.open_peers(2)
        names, cents = pa.array(["ada", "carl", None, "ada", "ida"]), pa.array([1, 2, 3, None, 5])
        categorical = pa.dictionary(pa.int8(), pa.large_string())
        cases = [{"customer": names.cast(kind), "cents": cents}
                 for kind in (pa.large_string(), pa.string_view(), categorical)]
        cases += [{"customer": names, "cents": cents.cast(kind)}
                  for kind in (pa.uint8(), pa.int32(), pa.float64(), pa.string())]
        cases.append({"day": cents, "cents": cents, "customer": names})
        for columns in cases:
            batch = pa.record_batch(columns)
            for kind in pa.string(), categorical:
                self.assertCountEqual(self.shuffle_everywhere(batch, customer=kind),
                                      [("ada", 2), ("carl", 4), (None, 6), ("ida", 10)],
                                      batch.schema)
        self.assertEqual(self.shuffle_everywhere(batch[:0]), [])

    def test_large_dictionary_is_divided_among_the_records(self):
        pa = self.pa
        self.open_peers(1)
        names = pa.array([f"{number:01000}" for number in range(3000)]).dictionary_encode()
        batch = pa.record_batch({"customer": names, "cents": range(3000)})
        table = self.shuffle(self.handles[0], batch, customer=names.type)
        self.assertEqual(table.to_pylist(), batch.to_pylist())
        self.assertEqual(table["cents"].num_chunks, 4)

    def test_missing_column_and_lossy_casts_are_refused_before_anything_is_sent(self):
        pa = self.pa
        self.open_peers(1)
        peers = self.handles[0]
        with self.assertRaisesRegex(ValueError, "lacks the column cents"):
            self.shuffle(peers, pa.record_batch({"customer": ["ada"], "price": [1]}))
        for values, kind in [([1.5], pa.int64()), ([math.nan], pa.int64()), (["x"], pa.int64()),
                             (pa.array([2**63], pa.uint64()), pa.int64()), ([300], pa.int8()),
                             ([2**53 + 1], pa.float64()), ([0.1], pa.float32()), ([2], pa.bool_()),
                             ([datetime.datetime.fromisoformat("2020-01-01T12:00")], pa.date32())]:
            batch = pa.record_batch({"customer": ["ada"], "cents": values})
            with self.assertRaises(ValueError, msg=f"{values} as {kind}"):
                self.shuffle(peers, batch, cents=kind)

        batch = pa.record_batch({"customer": ["ada", "ada"], "cents": [0.5, math.nan]})
        table = self.shuffle(peers, batch, cents=pa.float32())
        self.assertEqual(str(table["cents"].to_pylist()), "[0.5, nan]")

    def test_peer_with_another_schema_is_refused(self):
        pa = self.pa
        self.open_peers(2)
        other = load_recipe("python-peers.md", "shuffle.py")
        other["SCHEMA"] = pa.schema({"customer": pa.string(), "cents": pa.float64()})
        batch = pa.record_batch({"customer": ["ada"], "cents": [1]})
        for record in other["serialize"](batch.cast(other["SCHEMA"])):
            self.handles[1].send_to(self.handles[0].id, record)
        self.handles[1].fan_out_barrier([self.handles[0].id], 1)
        with self.assertRaisesRegex(SystemExit, "node 2 has another schema"):
            self.shuffle(self.handles[0], batch)

    def run_totals(self, nodes, files):
        """Runs a copy of totals.py on each node. Returns their exit codes and all their output."""
        code = saved_file("docs/recipes/arrays-and-tables.md", "totals.py")
        script = self.path("totals.py", code.replace("COPIES = 3", f"COPIES = {len(nodes)}"))
        paths = [self.path(f"{number}.csv", text) for number, text in enumerate(files)]
        programs = [self.start_process(
            [sys.executable, script, *paths],
            {"WEFT_NODE_SOCKET": node.socket,
             "PYTHONPATH": f"{PYTHON_LIBRARY}:{ROOT}/build/readers"},
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT) for node in nodes]
        output = "".join(program.communicate(timeout=LIMIT_S)[0].decode() for program in programs)
        return {program.returncode for program in programs}, output

    def test_csv_files_are_read_by_column_name_and_must_fit_the_schema(self):
        nodes = self.cluster.start(1)
        for text, exit_code, expected in [("cents,day,customer\n2,1,007\n", 0, "007 3\n"),
                                          ("customer,price\n007,2\n", 1, "Column 'cents'")]:
            exit_codes, output = self.run_totals(nodes, ["customer,cents\n007,1\n", text])
            self.assertEqual(exit_codes, {exit_code}, output)
            self.assertIn(expected, output)

    def test_tables_that_exceed_a_record_and_the_queues_give_the_right_totals(self):
        names = [f"{number:0500}" for number in range(20)]
        text = "customer,cents\n" + "".join(f"{name},1\n" for name in names) * 4000
        exit_codes, output = self.run_totals(self.cluster.start(2), [text, text])
        self.assertEqual(exit_codes, {0}, output)
        self.assertCountEqual(output.splitlines(), [f"{name} 8000" for name in names])
