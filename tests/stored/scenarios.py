"""The work that an earlier release does for each recording.

A scenario ends all of its programs, asserts that they have left what it is meant to record, and
returns the facts that the tests need. The nodes that still run afterwards are killed.
"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import time

from releases import V0_12, V0_16, released_libweft, released_python, released_weft
from support import ROOT
from support.auctions import TRAPS, generate_input
from support.cluster import LIMIT_S, wait_until
from support.files import count_lines, final_names, lines_in, marked_names
from support.process import freeze
from support.programs import DONE, NO, Program, joined
from support.recordings import STAGE, StoredTest, records

PICKY = ("awk", "/record-2[0-9]/ { exit 2 } { print }")

# These workers process one batch, print its number, and never finish the next one.
PYTHON_WORKER = """
import sys, time, weft
path, stage, directory, *partition = sys.argv[1:]
number, options = 0, {"after": 0}
if partition:
    options = {"after": lambda: number, "partition": tuple(map(int, partition))}
with weft.connect(path).batches(stage, directory, **options) as batches:
    for count, batch in enumerate(batches):
        print(batch.number, len(list(batch)), flush=True)
        time.sleep(600 * count)
        number = batch.number
"""
C_WORKER = r"""
#include <stdio.h>
#include <unistd.h>
#include <weft.h>

int main(int argc, char **argv)
{
    struct weft_batches *batches = weft_batches_open(argv[1], argv[2], 1, argv[3], 0);
    struct weft_record record;
    uint64_t number;

    for (unsigned count = 0; weft_batches_next(batches, &number) == WEFT_OK; count++) {
        int size = 0;

        while (weft_batches_record(batches, &record) == WEFT_OK) {
            size++;
        }
        printf("%llu %d\n", (unsigned long long)number, size);
        fflush(stdout);
        sleep(600 * count);
    }
    return 1;
}
"""
# This attaches as a PostgreSQL worker does, whose tables have the id 42.
TABLES_WORKER = """
import socket, sys, time
try:
    from weft._protocol.streams import SinkStream
except ImportError:
    from weft._protocol import SinkStream
stream = SinkStream(sys.argv[2], 0, None, None, is_committing=True, is_shared=True, destination=42)
with socket.socket(socket.AF_UNIX) as node:
    node.connect(sys.argv[1])
    node.sendall(stream.output)
    time.sleep(600)
"""
# This finishes the sources "filler-N" of a range, without records.
FILLER = """
import concurrent.futures, sys, weft
node = weft.connect(sys.argv[1])
def finish(number):
    with node.source("filler", name=f"filler-{number}"):
        pass
with concurrent.futures.ThreadPoolExecutor(96) as threads:
    list(threads.map(finish, range(int(sys.argv[2]), int(sys.argv[3]))))
"""
PICKLER = """
import pickle, sys, weft
public = {name: getattr(weft, name) for name in weft.__all__}
pickle.dump((public, weft.Batch.of(["1,2"], "a,b"), weft.Node("socket", 5)), sys.stdout.buffer)
"""


class Run(StoredTest):
    """The nodes and programs of one release."""

    def __init__(self, release, commit):
        super().__init__()
        self.version = [int(number) for number in release.split(".")]
        self.commit = commit

    def has(self, minor):
        return self.version >= [0, minor]

    def start(self, count=1, **settings):
        self.nodes = self.start_nodes(count, weft=released_weft(self.commit), **settings)
        return self.nodes[0]

    def kill_nodes(self):
        for node in self.cluster.nodes:
            node.end()

    def python(self, program, *args):
        library = released_python(self.commit, self.path("library"))
        return self.start_process([sys.executable, "-c", program, *args], {"PYTHONPATH": library},
                                  stdout=subprocess.PIPE)

    def compile(self, commit, program, *arguments):
        library = released_libweft(commit, self.path("libweft"))
        subprocess.run(["cc", *arguments, "-I", library, f"{library}/libweft.so.0",
                        f"-Wl,-rpath,{library}", "-o", program], check=True)
        return program

    def sink(self, node, *args, directory=None, stage=STAGE):
        sink = self.recv(node, "--commit-to", directory or self.out, *args, stage=stage)
        if "--partition" not in args:
            self.sinks_on(node, [node], stage, key="weft:commits")
        return sink

    def importer(self, node):
        """Starts a source, which has the name "import" if the release knows names."""
        return self.source(node, *(["--name", "import"] if self.has(3) else []))


def cluster(run, is_stopped=False, expect=None):
    """Three nodes with a checkpoint, kept entries, a finished job and an interrupted one."""
    settings = {"checkpoint.expect": expect} if expect else {}
    run.start(3, **settings)
    node = run.nodes[1]
    wait_until("a checkpoint commits", lambda: node.call("barrier")[0] == DONE)
    facts = {"settings": settings, "checkpoint": int(node.info()["checkpoint"]["epoch"]),
             "generations": [int(each.info()["generation"]) for each in run.nodes]}
    if run.has(3):
        for each in run.nodes:
            each.run("kv", "set", "kept", f"value {each.number}", "--keep").check_returncode()
        sink = run.sink(node, directory=run.path("other"), stage="finished")
        run.send_well(node, joined(records(0, 5)), "--name", "whole", stage="finished")
        run.end_well(sink)
    if run.has(2):
        sink, source = run.sink(node), run.importer(node)
        source.write(records(0, 10))
        run.await_lines(10)
        commits = node.info()["commits"]
        facts.update(epoch=int(commits["epoch"]), history=commits.get("history"))
        if is_stopped:
            source.stop()
            sink.stop()
        else:
            for each in run.nodes:
                each.freeze()
            source.kill()
            sink.kill()
    if is_stopped:
        for each in run.nodes:
            each.signal(signal.SIGTERM)
        run.assertEqual([each.process.wait(LIMIT_S) for each in run.nodes], [DONE] * 3)
    if run.has(5):
        state = pathlib.Path(run.data_dir(2), "commits").read_bytes()
        run.assertEqual(state.startswith(b"weft commits 5"), run.has(16) or not is_stopped)
    return facts


def rotated_key(run):
    """A node whose stored key has replaced the one in its key file."""
    node = run.start(**{"security.key_file": run.key_file()})
    (before,) = node.json("keys", "list")
    node.run("keys", "rotate").check_returncode()
    (after,) = node.json("keys", "list")
    run.assertNotEqual(after["fingerprint"], before["fingerprint"])
    return {"fingerprint": after["fingerprint"]}


def destination(run):
    """A stage that belongs to the tables of PostgreSQL workers."""
    node = run.start()
    worker = run.python(TABLES_WORKER, node.socket, STAGE)
    values = pathlib.Path(run.data_dir(1), "values")
    wait_until("the destination is stored",
               lambda: values.exists() and b"weft:destinations" in values.read_bytes())
    node.freeze()
    worker.kill()


def full_archive(run):
    """A node whose table and archive of source names are full. "oldest" is the first archived name,
    and "recent" is one of the last, which only the entries of the journal contain."""
    def send_and_fill(node, name, lines, first, end):
        sinks = [run.sink(node, "--follow"),
                 run.sink(node, "--follow", "--commit-interval", "1ms",
                          directory=run.path("filler"), stage="filler")]
        run.send_well(node, joined(lines), "--name", name)
        run.assertEqual(run.python(FILLER, node.socket, str(first), str(end)).wait(), DONE)
        for sink in sinks:
            sink.stop()

    send_and_fill(run.start(), "oldest", records(0, 5), 0, 31_900)
    run.nodes[0].stop()
    node = run.start()
    send_and_fill(node, "recent", records(5, 10), 31_900, 33_022)
    run.assertEqual(node.info()["commits"]["archived_names"], 32_000)


def finished_output(run):
    """The output of a job that has ended well, at an epoch that a new cluster does not reach."""
    node = run.start()
    sink = run.sink(node)

    def advance():
        """A request for the outcome of the next epoch makes the cluster decide it."""
        epoch = int(node.info().get("commits", {}).get("epoch", 0))
        node.call("outcome", epoch=str(epoch + 1), checkpoint="0")
        return epoch

    wait_until("many epochs are decided", lambda: advance() >= 60)
    run.send_well(node, joined(records(0, 10)))
    run.end_well(sink)
    run.assertEqual(node.stop(), DONE)


def highest_epoch(names):
    return max((int(re.search(r"-(\d{12})-", name)[1]) for name in names), default=0)


def unsettled_output(run, commits):
    """A sink that has voted for an epoch, and is killed before it learns the outcome. A second
    sink is frozen to delay that epoch."""
    node, others = run.start(2, **{"checkpoint.align_timeout": "25s"}), run.path("other")
    sink, other = run.sink(node), run.sink(run.nodes[1], directory=others)
    run.sinks_on(node, run.nodes, key="weft:commits")
    source = run.importer(node)
    source.write(records(0, 20))
    run.await_lines(20, run.out, others)
    time.sleep(2)  # Any epoch without records ends meanwhile.

    freeze(other.process)
    source.write(records(20, 40))
    epoch = wait_until("the file is marked", lambda: highest_epoch(marked_names(run.out)))
    time.sleep(1)  # The sink sends its vote after it has marked the file.
    freeze(sink.process)
    if commits:
        other.process.send_signal(signal.SIGCONT)
        wait_until("the epoch commits", lambda: highest_epoch(final_names(others)) >= epoch)
    run.kill_nodes()
    for program in source, sink, other:
        program.end()
    run.assertEqual(highest_epoch(marked_names(run.out)), epoch)
    run.assertLess(count_lines(run.out, others), 40)
    return {"committed": 40 if commits else 20}


def partitions(run):
    """Two workers with partitions, in the middle of a job."""
    node, directories = run.start(), [run.out, run.path("other")]
    workers = [run.sink(node, "--partition", f"{index}/2", directory=directory)
               for index, directory in enumerate(directories)]
    source = run.importer(node)
    source.write(records(0, 20))
    run.await_lines(20, *directories)
    node.freeze()
    for program in source, *workers:
        program.kill()


def listed_job(run):
    """A job whose source "whole" has finished, and whose source "import" has not."""
    node = run.start()
    sink = run.sink(node, "--sources", "whole,import")
    run.send_well(node, joined(records(100, 105)), "--name", "whole")
    source = run.importer(node)
    source.write(records(0, 10))
    run.await_lines(15)
    node.freeze()
    source.kill()
    sink.kill()
    run.assertIn(f".{STAGE}.sources", os.listdir(run.path("out/.weft")))


def batches(run, language, partition=()):
    """A worker that has processed one batch, is busy with the second, and has stored a third."""
    node, directory = run.start(), run.path("batches")
    arguments = [node.socket, STAGE, directory, *map(str, partition)]
    if language == "c":
        program = run.compile(run.commit, run.path("worker"), run.path("worker.c", C_WORKER))
        worker = run.start_process([program, *arguments], stdout=subprocess.PIPE)
    else:
        worker = run.python(PYTHON_WORKER, *arguments)
    source, numbers = run.importer(node), []
    for record in records(0, 2):
        source.write([record])
        number, size = map(int, worker.stdout.readline().split())
        run.assertEqual(size, 1)
        numbers.append(number)
    source.write(records(2, 30))
    wait_until("a third batch waits", lambda: highest_epoch(final_names(directory)) > numbers[1])
    node.freeze()
    source.kill()
    worker.kill()
    return {"after": numbers[0], "partition": partition}


def start_pipe(run, node, *flags):
    return Program(run, node, "pipe", STAGE, "piped", "--dir", run.path("pipe"), *flags, "--",
                   *PICKY)


def blocked_pipe(run):
    """A pipe that has passed on ten records, has the output of ten more, and fails on the rest."""
    node = run.start()
    sink, pipe = run.sink(node, stage="piped"), start_pipe(run, node)
    source = run.importer(node)
    source.write(records(0, 10))
    run.await_lines(10)

    def has_output():
        """Without a sink, the output stays in the pipe's directory."""
        paths = pathlib.Path(run.path("pipe/out")).iterdir()
        with contextlib.suppress(FileNotFoundError):
            return any(b"record-19" in path.read_bytes() for path in paths)

    sink.kill()
    source.write(records(10, 20))
    wait_until("the output waits", has_output)
    source.write(records(20, 30))
    wait_until("the program fails", lambda: "exited with 2" in pipe.said())
    node.freeze()
    source.kill()
    pipe.kill()
    run.assertTrue(has_output())


def failing_pipe(run, is_finished):
    """A job with the sources "a" and "b", whose pipe has set the records of "a" aside."""
    node = run.start()
    pipe = start_pipe(run, node, "--sources", "a,b", "--max-failures", "1")
    run.send_well(node, joined(records(25, 26)), "--name", "a")
    wait_until("the input is set aside", lambda: "set aside 1" in pipe.said())
    if is_finished:
        sink = run.sink(node, stage="piped")
        run.send_well(node, joined(records(0, 10)), "--name", "b")
        run.assertEqual((pipe.wait(), sink.wait()), (NO, NO))
        run.assertTrue(os.listdir(run.path("pipe/.failed-lists")))
    else:
        pipe.kill()


def taken_spool(run):
    """A spool that has sent one file, has taken another while there is no sink, and has not seen
    the third."""
    node, spool = run.start(), run.path("spool")
    os.mkdir(spool)
    run.path("spool/a", joined(records(0, 10)))
    sink = run.sink(node, "--follow")
    source = run.source(node, "--from", spool, "--follow")
    run.await_lines(10)

    def taken():
        return [name for name in os.listdir(spool) if name.startswith(".sent-")]

    wait_until("the first file is deleted", lambda: not taken())
    sink.kill()
    os.rename(run.path("b", joined(records(10, 20))), run.path("spool/b"))
    wait_until("the second file is taken", taken)
    source.kill()
    run.path("spool/c", joined(records(20, 30)))


def malformed_spool(run):
    """A spool that has stopped at the fourth line of a file, and has committed the first three."""
    node, lines = run.start(), [b'{"n":%d}' % number for number in range(3)]
    os.mkdir(run.path("spool"))
    run.path("spool/day", joined([*lines, b"oops"]))
    sink = run.sink(node, "--follow")
    run.assertNotEqual(run.source(node, "--from", run.path("spool"), "--json", "n").wait(), DONE)
    run.await_lines(3)
    sink.kill()
    run.assertEqual(lines_in(run.out), lines)


def follower(run, is_rotated):
    """A follower that has sent ten lines. Its file is either finished, or ends within a line."""
    node = run.start()
    os.mkdir(run.path("logs"))
    log = run.path("logs/app.log", joined(records(0, 10)) + (b"" if is_rotated else b"record-"))
    sink = run.sink(node, "--follow")
    source = run.source(node, log, "--follow", "--name", "log")
    run.await_lines(10)
    if is_rotated:
        os.rename(log, f"{log}.1")
        time.sleep(4)  # The position then says that the file is finished.
    source.kill()
    sink.kill()


def start_auctions(run, commit, *options):
    """Starts a release's example, with the node and the library of 0.16, which store nothing."""
    folder, sources = pathlib.Path(run.path("auctions")), pathlib.Path(run.path(commit))
    if not folder.exists():
        (folder / "store").mkdir(parents=True)
        generate_input(folder / "input")
    sources.mkdir()
    archive = subprocess.check_output(
        ["git", "-C", ROOT, "archive", f"{commit}:docs/examples/auctions"])
    subprocess.run(["tar", "x", "-C", sources], input=archive, check=True)
    (sources / "traps.c").write_text(TRAPS)
    program = run.compile(V0_16, sources / "auctions", "-Wl,--wrap=renameat", *sources.glob("*.c"))
    node = run.cluster.node(1, seeds=[], weft=released_weft(V0_16)).start()
    return run.start_process([program, "--rate", "1000", *options, "input", "store"],
                             {"WEFT_NODE_SOCKET": node.socket}, cwd=folder)


def auctions(run, commit=None):
    """A job that has published results, and is killed between a commit and its publication."""
    copy, folder = start_auctions(run, commit or run.commit), pathlib.Path(run.path("auctions"))
    wait_until("there are results", lambda: list(folder.glob("store/output/*.csv")))
    (folder / "trap-publish").touch()
    wait_until("the copy is about to publish",
               lambda: os.waitid(os.P_PID, copy.pid, os.WSTOPPED | os.WNOHANG))
    copy.kill()


def converting_auctions(run):
    """A job of 0.12, whose conversion has begun in a copy that waits for a second one."""
    auctions(run, V0_12)
    copy = start_auctions(run, run.commit, "--copies", "2")
    store = pathlib.Path(run.path("auctions/store"))
    wait_until("the conversion has begun", lambda: list(store.glob("job/head-*-1-0-*")))
    time.sleep(1)
    copy.kill()
    run.assertTrue(list(store.glob("job/head-*-1-0-*")))


def pickles(run):
    """A pickle of a batch, a node, and all public classes and functions."""
    pickler = run.python(PICKLER)
    run.path("pickle", pickler.communicate(timeout=LIMIT_S)[0])
    run.assertEqual(pickler.returncode, DONE)
