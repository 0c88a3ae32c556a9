"""Both libraries continue in the batch directories that either library of a release has left.

The recorded worker has processed record 0, and further batches are waiting."""

import pathlib

import weft
from support.c_programs import CLIENT
from support.cluster import LIMIT_S
from support.files import final_names
from support.programs import DONE, joined
from support.recordings import STAGE, StoredTest, recorded, records


class Batches(StoredTest):
    def setUp(self):
        super().setUp()
        self.directory = self.path("batches")

    @recorded("batches/*")
    def check_python_reads_the_rest(self, facts):
        node, stored, found = self.start_node(1), [facts["after"]], []
        with weft.connect(node.socket).batches(
                STAGE, self.directory, lambda: stored[-1], timeout=LIMIT_S,
                partition=tuple(facts["partition"]) or None) as batches:
            source = self.source(node, self.path("input", joined(records(0, 40))),
                                 "--name", "import")
            for batch in batches:
                found += batch
                stored.append(batch.number)
        self.assertEqual(found, records(1, 40))
        self.end_well(source)
        self.assertEqual(final_names(self.directory), [])

    @recorded("batches/c-*", "batches/python-*")
    def check_c_reads_the_rest(self, facts):
        node, results = self.start_node(1), self.path("results")
        self.path("results.last", f"{facts['after']} 0")
        reader = self.start_process(
            [CLIENT, "batches", node.socket, STAGE, "1", self.directory, results])
        self.send_well(node, joined(records(0, 40)), "--name", "import")
        self.assertEqual(reader.wait(LIMIT_S), DONE)
        self.assertEqual(pathlib.Path(results).read_bytes(), joined(records(1, 40)))
        self.assertEqual(final_names(self.directory), [])
