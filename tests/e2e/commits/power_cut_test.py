"""Records that were confirmed or published survive when all disks lose what was not synced."""

import collections
import contextlib
import glob
import os
import pathlib
import signal
import sqlite3
import sys
import time

import weft
from support import PYTHON_LIBRARY, ROOT, c_programs
from support.cluster import REPEAT, ClusterTest, seeded, wait_until
from support.disks import Disk
from support.files import lines_in
from support.machine import needs
from support.process import Process
from support.programs import Program, Stories
from support.voters import Voters, commits_of

TIMEOUT_S = 60
FAST_COMMITS = ("--follow", "--commit-interval", "1ms")
STRACE = ("strace", "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync")
SKIP_SYNCS = ("-e", "inject=fsync,fdatasync:retval=0")

# The batch reader and the pipe's program both wait while the file `hold` exists. The reader's
# database is a directory with a file for each batch.
READER = """
import os, sys, time, weft
socket, directory, results, hold, *partition = sys.argv[1:]
def last():
    return max((int(name) for name in os.listdir(results) if name != ".new"), default=0)
for batch in weft.connect(socket).batches("orders", directory, last, sources=0,
                                          partition=tuple(map(int, partition)) or None):
    while os.path.exists(hold):
        time.sleep(0.02)
    with open(f"{results}/.new", "wb") as f:
        f.writelines(record + b"\\n" for record in batch)
    os.rename(f"{results}/.new", f"{results}/{batch.number:012}")
"""
FILTER = 'while [ -e "$0" ]; do sleep 0.02; done; exec cat'


class BrokenPromise(AssertionError):
    """The committed records are not those that the cluster has confirmed or published."""


class Launched:
    """Takes the place of a node in a `Program`, whose arguments are then a whole command."""

    @staticmethod
    def spawn(*command, **kwargs):
        return Process(command, env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY}, **kwargs)


@needs("disks", "ptrace", "strace")
class PowerCuts(ClusterTest, Stories, Voters):
    """A named source sends to the stage `orders`, whose keys are shared by `weft recv`, a batch
    reader and a pipe. Each of these sinks and each node has a disk that loses power. The reader's
    database and the sink after the pipe are killed too, but keep their files.

    Every record contains the number of its round, so a record that was lost cannot be hidden by
    the one that the source sends in its place."""

    nodes_count = 3
    kinds = ("files", "batches", "pipe")
    has_partitions = False
    sector_bytes = 4096
    sink_launcher = ()

    def setUp(self):
        super().setUp()
        self.chance = seeded()
        self.numbers = range(1, self.nodes_count + 1)
        self.disks = {name: Disk(self, self.path(f"disk-{name}"), self.sector_bytes)
                      for name in (*self.numbers, *self.kinds)}
        self.outputs = {kind: self.path(f"from-{kind}") for kind in self.kinds}
        if "files" in self.kinds:
            self.outputs["files"] = f"{self.disks['files'].path}/dir"
        if "batches" in self.kinds:
            os.mkdir(self.outputs["batches"])
        self.hold = pathlib.Path(self.path("hold"))
        self.nodes, self.sinks = [], {}
        self.addCleanup(self.kill_all)
        self.round = 0
        self.sent = []
        self.promised = 0  # how many of the records in `sent` are known to be committed

    def data_dir(self, number):
        return f"{self.disks[number].path}/data"

    def inject_into_node(self, *args):
        strace = Program(self, Launched, *STRACE, "-p", str(self.nodes[0].process.pid), *args)
        wait_until("strace has attached", lambda: "attached" in strace.said())

    def start_sink(self, kind):
        index = self.kinds.index(kind)
        node = self.nodes[index % self.nodes_count]
        directory = f"{self.disks[kind].path}/dir"
        partition = [str(index), str(len(self.kinds))] if self.has_partitions else []
        flags = [*FAST_COMMITS, *(["--partition", "/".join(partition)] if partition else [])]
        command = {
            "files": node.command("recv", "orders", "--commit-to", directory, *flags),
            "batches": [sys.executable, "-B", "-c", READER, node.socket, directory,
                        self.outputs[kind], self.hold, *partition],
            "pipe": node.command("pipe", "orders", "piped", "--dir", directory, *flags,
                                 "--", "sh", "-c", FILTER, self.hold),
        }[kind]
        self.sinks[kind] = Program(self, Launched, *self.sink_launcher, *command)
        if kind == "pipe":
            self.sinks["after the pipe"] = self.recv(
                self.nodes[0], "--commit-to", self.outputs[kind], *FAST_COMMITS, stage="piped")

    def kill_all(self):
        processes = [each.process for each in (*self.nodes, *self.sinks.values())]
        for process in processes:
            process.send_signal(signal.SIGKILL)
        for process in processes:
            process.wait(TIMEOUT_S)

    def published(self):
        """Returns the records that each kind of sink has published."""
        return {kind: lines_in(path) if os.path.isdir(path) else []
                for kind, path in self.outputs.items()}

    def all_published(self):
        return [record for records in self.published().values() for record in records]

    def open_source(self):
        source = weft.connect(self.nodes[-1].socket).source("orders", name="load",
                                                            timeout=TIMEOUT_S)
        source.timeout = TIMEOUT_S
        del self.sent[source.committed:]
        return source

    def send_some(self, source, count=30):
        records = [b"%d %d" % (len(self.sent) + i, self.round) for i in range(count)]
        self.sent += records
        source.send_many(records)
        source.flush()

    def send_confirmed(self):
        with self.open_source() as source:
            self.send_some(source)
        self.promised = len(self.sent)

    def check_nodes(self):
        """A commit of another stage completes any epoch that the power cut has interrupted."""
        self.commit_record(self.nodes[0], b"probe")
        for node in self.nodes:
            self.assertNotIn("is incomplete after epoch", node.log())
        names = commits_of(self.nodes[0]).get("names", [])
        committed = sum(int(name["records"]) for name in names if name["name"] == "load")
        if committed < self.promised:
            raise BrokenPromise(f"the nodes know {committed} of {self.promised} records")

    def check_sinks(self):
        """Sinks publish in order, so one that has a new record must have all of its old ones."""
        def is_new(record):
            return record.endswith(b" %d" % self.round)

        def have_new_records():
            for name, sink in self.sinks.items():
                self.assertIsNone(sink.process.poll(), f"{name}: {sink.said()}")
            self.send_some(source)
            return all(any(map(is_new, records)) for records in self.published().values())

        with self.open_source() as source:
            expected = collections.Counter(self.sent)
            wait_until("all sinks publish again", have_new_records, TIMEOUT_S)
        self.promised = len(self.sent)
        found = collections.Counter(record for record in self.all_published() if not is_new(record))
        if found != expected:
            raise BrokenPromise(f"the sinks lack {list(expected - found)[:5]}, "
                                f"and should not have {list(found - expected)[:5]}")

    def power_on(self):
        self.round += 1
        self.hold.unlink(missing_ok=True)
        self.nodes = self.start_nodes(self.nodes_count)
        self.check_nodes()
        for kind in self.kinds:
            self.start_sink(kind)
        self.check_sinks()

    def cut_power(self):
        self.kill_all()
        for record in self.all_published():
            self.promised = max(self.promised, int(record.split()[0]) + 1)
        for disk in self.disks.values():
            disk.cut_power()

    def cut_power_while_sending(self, source):
        self.cut_power()
        with self.assertRaises(weft.WeftError), source:
            source.close()

    def cut_under_load(self):
        source = self.open_source()
        for _ in range(self.chance.randrange(10, 100)):
            self.send_some(source)
            time.sleep(0.002)
        for each in *self.nodes, *self.sinks.values():
            self.assertIsNone(each.process.poll(), each.process.args)
        self.cut_power_while_sending(source)

    def cut_after_confirmation(self):
        self.send_confirmed()
        self.cut_power()

    def cut_with_waiting_batches(self):
        self.hold.touch()
        self.cut_after_confirmation()

    def cut_with_waiting_output(self):
        """The pipe has deleted its input, and its output exists only in its directory."""
        self.sinks["after the pipe"].end()
        self.send_confirmed()
        wait_until("the pipe has processed its input", lambda: all(
            name.startswith(".") for name in os.listdir(f"{self.disks['pipe'].path}/dir/in")))
        self.cut_power()

    def survive(self, *cuts):
        self.power_on()
        for cut in cuts:
            print(f"    {cut.__name__}", flush=True)
            cut()
            self.power_on()


class ThreeNodes(PowerCuts):
    """These disks allow the nodes to write their logs directly."""

    sector_bytes = 512

    def test_records_stay_committed_exactly_once(self):
        self.survive(*REPEAT * [self.cut_under_load, self.cut_with_waiting_batches])


class OneNodeWithPartitions(PowerCuts):
    """No other voter can make up for a write that the node has not synced."""

    nodes_count = 1
    has_partitions = True

    def test_records_stay_committed_exactly_once(self):
        self.survive(*REPEAT * [self.cut_under_load, self.cut_after_confirmation,
                                self.cut_with_waiting_batches, self.cut_with_waiting_output])


class Rewrites(PowerCuts):
    """The power is cut when the node replaces its log with a new snapshot."""

    nodes_count = 1
    kinds = ("files",)

    def commit_until(self, what, source, condition):
        def has_happened():
            with contextlib.suppress(weft.WeftError):
                self.send_some(source, 1)
            return condition()

        wait_until(what, has_happened, timeout=4 * TIMEOUT_S, every=0.005)

    def cut_after_rewrite(self):
        """A few hundred commits fill the log."""
        path = f"{self.data_dir(1)}/commits"
        old = os.stat(path).st_ino
        with self.open_source() as source:
            self.commit_until("the file is replaced", source, lambda: os.stat(path).st_ino != old)
        self.promised = len(self.sent)
        self.cut_power()

    def cut_during_rewrite(self):
        """A failed sync of the log causes a rewrite at once. A running node calls fsync only for
        its directory, after it has renamed the new file. It is killed at that call, and the rename
        reaches the disk, as it may at any time."""
        process, source = self.nodes[0].process, self.open_source()
        self.inject_into_node("-e", "inject=fdatasync:error=EIO:when=1",
                              "-e", "inject=fsync:signal=KILL")
        self.commit_until("the node is killed", source, lambda: process.poll() is not None)
        self.assertEqual(process.returncode, -signal.SIGKILL, self.nodes[0].log())
        directory = os.open(self.data_dir(1), os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)
        self.cut_power_while_sending(source)

    def test_records_stay_committed_exactly_once(self):
        self.survive(*REPEAT * [self.cut_after_rewrite, self.cut_during_rewrite])


class NodeWithoutSyncs(PowerCuts):
    """The kernel may write data by chance, so the power is cut up to five times."""

    nodes_count = 1
    kinds = ("files",)

    def cut_without_syncs(self):
        """The node has synced its snapshot, so only the latest entries of its log are lost."""
        self.inject_into_node(*SKIP_SYNCS)
        self.cut_after_confirmation()

    def test_check_fails(self):
        with self.assertRaisesRegex(BrokenPromise, "the nodes know [1-9]"):
            self.survive(*5 * [self.cut_without_syncs])


class FilesWithoutSyncs(PowerCuts):
    nodes_count = 1
    kinds = ("files",)
    sink_launcher = (*STRACE, "--daemonize", "--seccomp-bpf", *SKIP_SYNCS)

    def test_check_fails(self):
        with self.assertRaisesRegex(BrokenPromise, r"the sinks lack \[b"):
            self.survive(*5 * [self.cut_with_waiting_batches])


class BatchesWithoutSyncs(FilesWithoutSyncs):
    is_release_check = True
    kinds = ("batches",)


class PipeWithoutSyncs(FilesWithoutSyncs):
    is_release_check = True
    kinds = ("pipe",)


@needs("disks")
class UnsyncedFinalName(ClusterTest, Stories):
    """The power is cut after a reader has stored the number of a batch whose final name is not on
    the disk yet. Each reader prints the number of its first batch, and waits."""

    def check_reader(self, *command):
        (node,) = self.cluster.start(1, **{"node.data_dir": self.path("data")})
        disk = Disk(self, self.path("disk"))
        directory, after = f"{disk.path}/batches", 1
        for _ in range(2):
            reader = Program(self, Launched, *command, node.socket, directory, str(after))
            node.run("send", "orders", input=b"an order\n").check_returncode()
            number = int(wait_until("the reader has a batch", reader.lines)[0])
            self.assertGreater(number, after)
            self.assertEqual(glob.glob(f"{directory}/.orders-{after:012}-*[0-9]"), [])
            reader.end()
            disk.cut_power()
            self.assertEqual(len(glob.glob(f"{directory}/.orders-{number:012}-*[0-9]")), 1)
            after = number

    def test_python_reader_does_not_receive_the_batch_again(self):
        self.check_reader(sys.executable, "-c", """if True:
            import signal, sys, weft
            batches = weft.connect(sys.argv[1]).batches("orders", sys.argv[2], int(sys.argv[3]), 0)
            print(next(batches).number, flush=True)
            signal.pause()""")

    def test_c_reader_does_not_receive_the_batch_again(self):
        self.check_reader(c_programs.build(self.path("reader"), r"""
            #include <stdio.h>
            #include <stdlib.h>
            #include <unistd.h>
            #include <weft.h>
            int main(int argc, char **argv) {
                struct weft_batches *batches =
                        weft_batches_open(argv[1], "orders", 0, argv[2], atoi(argv[argc - 1]));
                uint64_t number;
                if (weft_batches_next(batches, &number) != WEFT_OK) return 1;
                dprintf(1, "%d\n", (int)number);
                return pause();
            }"""))


@needs("disks")
class SqliteExample(ClusterTest):
    def test_transaction_is_on_disk_when_its_batch_is_deleted(self):
        (node,) = self.cluster.start(1, **{"node.data_dir": self.path("data")})
        disk = Disk(self, self.path("home"))
        os.mkdir(self.path("batches"))
        os.symlink(self.path("batches"), f"{disk.path}/orders.batches")
        worker = self.start_process([sys.executable, "-B",
                                     os.path.join(ROOT, "docs/examples/totals.py")], cwd=disk.path,
                                    env={"WEFT_NODE_SOCKET": node.socket})
        node.run("send", "orders", "--csv", "--key-field", "customer", "--name", "first",
                 input=b"customer,cents\nada,7\n").check_returncode()
        self.assertEqual(worker.wait(60), 0)

        disk.cut_power()
        with contextlib.closing(sqlite3.connect(f"{disk.path}/totals.db")) as db:
            self.assertEqual(db.execute("SELECT * FROM totals").fetchall(), [("ada", 7)])


@needs("disks")
class Guard(ClusterTest):
    def test_power_of_another_file_system_is_never_cut(self):
        """The disk lies on a second disk of this test, so a broken guard could harm only that."""
        outer = Disk(self, self.path("outer"))
        inner = Disk(self, f"{outer.path}/inner")
        inner.unmount()
        self.addCleanup(inner.mount)
        with self.assertRaisesRegex(AssertionError, "not on the test's own loop device"):
            inner.cut_power()
        self.path("outer/written", "The outer disk still works.")
