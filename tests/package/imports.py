"""Changes a Compose cluster during an import, and checks that every row is committed once.

tests/docker/imports starts this script, with the Compose command in $COMPOSE and the node's image
in $IMAGE. An import keeps producing rows until its test ends it, so no fault can come too late."""

import contextlib
import io
import os
import signal
import subprocess
import tarfile
import tempfile
import threading
import time
import unittest
from pathlib import Path

from compose import ROOT, TIMEOUT, Failed, Project, run, wait_until

NODES = ("seed", "b", "c")
BATCH_ROWS = 100
BATCH_S = 0.02


class Import:
    """One run of `weft send` in a container. It first repeats the rows of the earlier runs."""

    def __init__(self, container: str, earlier_rows: int) -> None:
        self.rows = 0
        self.earlier_rows = earlier_rows
        self.is_ending = threading.Event()
        self.process = subprocess.Popen(
            ["docker", "exec", "--interactive", container, "weft", "send", "rows", "--name", "all"],
            stdin=subprocess.PIPE, bufsize=0)
        self.feeder = threading.Thread(target=self.feed, daemon=True)
        self.feeder.start()

    def feed(self) -> None:
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError), self.process.stdin as pipe:
            while self.rows < self.earlier_rows or not self.is_ending.wait(BATCH_S):
                self.rows += BATCH_ROWS
                pipe.write(b"".join(b"%d\n" % n for n in range(self.rows - BATCH_ROWS, self.rows)))

    def wait(self) -> int:
        code = self.process.wait(TIMEOUT)
        self.feeder.join(TIMEOUT)
        return code

    def kill(self) -> None:
        self.process.kill()
        self.wait()


class Imports(Project):
    directory = "tests/docker"

    def setUp(self) -> None:
        self.project = f"weft-imports-{os.urandom(4).hex()}"
        self.started = time.monotonic()
        self.tree = ROOT
        # Every user of a container may read the key. Here, its directory is closed to others.
        key = Path(self.enterContext(tempfile.TemporaryDirectory())) / "weft.key"
        key.write_text(os.urandom(32).hex())
        key.chmod(0o644)
        self.variables = {"COMPOSE_FILE": "imports.yaml", "KEY_FILE": str(key), "EXPECT": "3"}
        self.sinks = ["sink-b", "sink-c"]
        self.runs: list[Import] = []
        self.addCleanup(self.down, "--volumes", "--timeout", "0")
        self.up(*NODES, *self.sinks)
        self.await_members("seed", 3)

    def up(self, *arguments: str) -> None:
        self.compose("up", "--detach", "--no-recreate", *arguments)

    def scale(self, count: int) -> None:
        self.up(f"--scale=extra={count}", "extra")

    def await_members(self, service: str, count: int, flag: str = "--wait") -> None:
        wait_until(f"{service} passes {flag} {count}", lambda: self.execute(
            service, "weft", "members", flag, str(count), "--timeout", "10s"))

    def files_of(self, sink: str) -> dict[str, bytes]:
        """The image has no other program than weft, so the engine reads the directory."""
        command = ["docker", "cp", f"{self.container(sink)}:/var/lib/weft", "-"]
        copy = subprocess.run(command, capture_output=True, timeout=TIMEOUT, check=False)
        files = {}
        try:
            with tarfile.open(fileobj=io.BytesIO(copy.stdout)) as archive:
                for member in archive:
                    file = archive.extractfile(member) if member.isfile() else None
                    if file is not None and "/." not in member.name:
                        files[member.name] = file.read()
        except tarfile.TarError as error:
            raise Failed(f"cannot copy the files of {sink}: {error} {copy.stderr!r}") from error
        return files

    def committed(self) -> list[int]:
        return [int(row) for sink in self.sinks
                for content in self.files_of(sink).values() for row in content.split()]

    def produced(self) -> int:
        return max((attempt.rows for attempt in self.runs), default=0)

    def start_import(self, service: str) -> None:
        self.runs.append(Import(self.container(service), self.produced()))
        self.addCleanup(self.runs[-1].kill)

    def await_progress(self, event: str) -> None:
        """Waits for the commit of a row that is produced after this call, in a running import."""
        produced = self.produced()
        wait_until(f"new rows are committed after {event}",
                   lambda: max(self.committed(), default=0) > produced)
        self.assertIsNone(self.runs[-1].process.poll(), "the import has ended")
        print(f"{time.monotonic() - self.started:5.0f} s  rows are committed after {event}")

    def check_interrupted(self) -> None:
        self.assertNotEqual(self.runs[-1].wait(), 0, "the fault has missed the import")

    def finish_import(self) -> None:
        self.runs[-1].is_ending.set()
        self.assertEqual(self.runs[-1].wait(), 0)
        count = self.produced()
        wait_until(f"the sinks have published {count} rows", lambda: len(self.committed()) >= count)
        rows = self.committed()
        self.assertEqual(len(rows), count)
        self.assertFalse(set(range(count)) - set(rows), "rows are missing")
        print(f"{time.monotonic() - self.started:5.0f} s  all {count} rows are committed once")

    def test_seed_is_recreated_with_an_empty_volume(self) -> None:
        """The new seed has no checkpoint.expect, and cannot reach the other nodes at first."""
        self.start_import("seed")
        self.await_progress("the start")
        self.await_members("b", 3, "--wait-voters")
        run("docker", "rm", "--force", self.container("seed"))
        run("docker", "volume", "rm", f"{self.project}_seed-data")
        self.check_interrupted()
        others = [self.container("b"), self.container("c")]
        run("docker", "pause", *others)
        try:
            self.variables["EXPECT"] = "0"
            self.sinks.append("sink-seed")
            self.up("seed", "sink-seed")
            self.await_members("seed", 1)
            self.start_import("seed")
            wait_until("the new seed commits or asks for checkpoint.expect", lambda: (
                self.files_of("sink-seed")
                or "knows no commit history" in self.compose("logs", "seed")))
            self.assertFalse(list(self.files_of("sink-seed")), "the seed has founded a history")
        finally:
            run("docker", "unpause", *others)
        self.await_progress("recreating the seed")
        self.finish_import()

    def test_service_is_scaled_up_and_down(self) -> None:
        self.scale(1)
        self.await_members("extra", 4)
        self.start_import("extra")
        self.await_progress("the start")
        self.scale(3)
        self.await_members("seed", 6)
        self.await_members("seed", 5, "--wait-voters")
        self.await_progress("scaling up")
        replicas = self.container("extra").split()
        volumes = run("docker", "inspect", "--format", "{{range .Mounts}}{{.Name}} {{end}}",
                      *replicas).split()
        self.scale(0)
        run("docker", "volume", "rm", "--force", *volumes)
        self.check_interrupted()
        self.start_import("seed")
        self.await_progress("scaling down")
        self.finish_import()

    def test_cluster_goes_down_and_up(self) -> None:
        self.start_import("seed")
        self.await_progress("the start")
        self.down()
        self.check_interrupted()
        self.up(*NODES, *self.sinks)
        self.await_members("b", 3)
        self.start_import("b")
        self.await_progress("down and up")
        self.finish_import()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    unittest.main(verbosity=2)
