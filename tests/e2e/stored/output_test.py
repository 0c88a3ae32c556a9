"""`weft recv --commit-to` continues in the directories that earlier releases have left."""

import shutil

from support.files import final_names, lines_in, marked_names
from support.programs import joined
from support.recordings import StoredTest, recorded, records


class Output(StoredTest):
    usual_seconds = 20

    def sink(self, node, *args, directory=None):
        return self.recv(node, "--commit-to", directory or self.out, *args)

    @recorded("output/finished-*")
    def check_next_job_adds_its_files(self, _):
        node = self.start_node(1)
        sink = self.sink(node)
        self.send_well(node, joined(records(10, 20)))
        self.end_well(sink)
        self.assert_settled(records(0, 20))
        self.assertEqual(lines_in(self.out), records(0, 20))

    @recorded("output/finished-*")
    def check_cluster_without_its_history_is_refused(self, _):
        shutil.rmtree(self.data_dir(1))
        self.fails_with(self.sink(self.start_node(1)), "so it has lost its commit history")
        self.assertEqual(lines_in(self.out), records(0, 10))

    @recorded("output/committed-*", "output/undecided-*")
    def check_file_is_settled_by_its_epoch(self, facts):
        """The sink had voted for records 20 to 39, and was killed before it learned the outcome."""
        directories = self.out, self.path("other")
        self.assertTrue(marked_names(self.out))
        nodes = self.start_nodes(2)
        sinks = [self.sink(node, "--suffix", ".csv", directory=directory)
                 for node, directory in zip(nodes, directories)]
        self.sinks_on(nodes[0], nodes, key="weft:commits")
        if facts["release"] >= [0, 3]:
            self.send_well(nodes[0], joined(records(0, 60)), "--name", "import")
            self.assertIn("unfinished job", sinks[0].said())
        else:
            self.send_well(nodes[0], joined(records(facts["committed"], 60)))
        self.end_well(*sinks)
        self.assert_settled(records(0, 60), *directories)
        self.assertTrue(final_names(self.out)[-1].endswith(".csv"))

    @recorded("output/partitions-*")
    def check_partitions_keep_their_directories(self, _):
        node, directories = self.start_node(1), [self.out, self.path("other")]
        self.fails_with(self.sink(node, "--partition", "1/2"), "0/2")
        workers = [self.sink(node, "--partition", f"{index}/2", directory=directory)
                   for index, directory in enumerate(directories)]
        before = [lines_in(directory) for directory in directories]
        self.send_well(node, joined(records(0, 20) * 2), "--name", "import")
        self.end_well(*workers)
        self.assertCountEqual(before[0] + before[1], records(0, 20))
        self.assertEqual([lines_in(directory) for directory in directories],
                         [lines * 2 for lines in before])

    @recorded("output/listed-*")
    def check_listed_job_needs_only_its_unfinished_source(self, _):
        node = self.start_node(1)
        sink = self.sink(node, "--sources", "whole,import")
        self.send_well(node, joined(records(0, 20)), "--name", "import")
        self.end_well(sink)
        self.assert_settled(records(0, 20) + records(100, 105))
