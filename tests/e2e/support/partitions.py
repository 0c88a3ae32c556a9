"""A cluster with workers that hold fixed partitions."""

import glob

from support.cluster import ClusterTest, wait_until
from support.messages import check_no_error

KEYS = [f"key-{i}" for i in range(40)]
KEY_FIELD = ("--key-field", "1")


class PartitionTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.sent = []

    def worker(self, node, partition, directory=None, stage="s", follow=True):
        directory = self.path(directory or f"p{partition.split('/')[0]}")
        return self.spawn_logged(node, "recv", stage, "--commit-to", directory, "--partition",
                                 partition, *(["--follow"] if follow else []))

    def kill(self, program):
        self.assertIsNone(program.poll(), program.said())
        program.kill()

    def succeeds(self, program):
        wait_until("the command exits", lambda: program.poll() is not None, quiet=True)
        self.assertEqual(program.returncode, 0, program.said())
        check_no_error(program.args, program.said())

    def end_input(self, source):
        source.stdin.close()
        source.stdin = None  # Otherwise the cleanup would flush it.
        self.succeeds(source)

    def refused(self, node, *args, code=1):
        """Runs a command that must fail, and returns its message."""
        result = node.run(*args)
        self.assertEqual(result.returncode, code, result.stderr.decode())
        return result.stderr.decode()

    def refused_worker(self, node, partition, directory):
        flags = ["--partition", partition] if partition else []
        return self.refused(node, "recv", "s", "--commit-to", self.path(directory), *flags)

    def next_round(self):
        """Returns a file with one new record for each key. Records are numbered in their order."""
        lines = [f"{key}\t{len(self.sent) + i}" for i, key in enumerate(KEYS)]
        self.sent += lines
        return self.path(f"input-{len(self.sent)}", "".join(f"{line}\n" for line in lines))

    def begin_send(self, node, stage="s"):
        return self.spawn_logged(node, "send", stage, self.next_round(), *KEY_FIELD)

    def send(self, node, stage="s"):
        self.succeeds(self.begin_send(node, stage))

    def files(self, directory):
        """Returns the lines of each committed file, in the order of the epochs."""
        files = []
        for path in sorted(glob.glob(self.path(f"{directory}/*"))):
            with open(path, encoding="utf-8") as f:
                files.append(f.read().splitlines())
        return files

    def records(self, directory):
        return [line for lines in self.files(directory) for line in lines]

    def wait_for_records(self, *directories):
        wait_until("all records are in files",
                   lambda: sum(len(self.records(d)) for d in directories) >= len(self.sent),
                   quiet=True)

    def owner(self, node, key, stage="s"):
        code, answer = node.call("owner", stage=stage, key=key)
        return answer if code == 0 else {}

    def holders(self, node, stage="s"):
        """Returns the node that holds each partition, or None for a missing partition."""
        answers = (self.owner(node, key, stage) for key in KEYS)
        return {a["partition"]: a["node"] and int(a["node"]) for a in answers if a}

    def wait_for_holders(self, node, *holders, stage="s"):
        wait_until(f"the holders are {holders}",
                   lambda: self.holders(node, stage) == dict(enumerate(holders)))

    def check_partitions(self, node, *directories, stage="s"):
        """Each directory has the records of its partition: all of them, once, and in order."""
        partition = {key: self.owner(node, key, stage)["partition"] for key in KEYS}
        self.wait_for_records(*directories)
        for index, directory in enumerate(directories):
            expected = [line for line in self.sent if partition[line.split("\t")[0]] == index]
            self.assertTrue(expected)
            self.assertEqual(self.records(directory), expected, directory)
