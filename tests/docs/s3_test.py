#!/usr/bin/env python3
"""Runs the script of docs/sources-and-sinks/s3.md on MinIO and `weft dev`, and fails each step.

usage: s3_test.py WEFT [TEST...]

This is a release check. It installs MinIO and rclone from conda-forge into build/s3, and needs
strace. It then runs itself again with a network, a /run and process ids of its own, so that it can
reach nothing but its own servers, and leaves no process running.

To inject a failure, a test puts a wrapper around one of the script's commands, or lets a proxy
between rclone and MinIO break the connections in the middle of a transfer.
"""

import contextlib
import gzip
import itertools
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable

from commands_test import BLOCK, ISOLATE, ROOT

TOOLS = ROOT / "build/s3"
PAGE = (ROOT / "docs/sources-and-sinks/s3.md").read_text(encoding="utf-8")
SCRIPT = next(block["code"] for block in BLOCK.finditer(PAGE) if block["note"] == "file: orders.sh")
COMMAND = re.findall(r"^timeout 1h (.*) 2026-03-01$", PAGE, re.MULTILINE)[0].split()

MINIO_PORT = 9000
PROXY_PORT = 9001
USER, PASSWORD = "weft-test", "weft-test-password"
SUITE_TIMEOUT_S = 600
TIMED_OUT = 124  # The exit code of `timeout`.

HEADER = "customer,order,note"
OBJECTS = ("a.csv", "b with spaces.csv", "c.csv.gz")
RECORDS_PER_OBJECT = 3000  # An uncompressed object has about 200 KB.

# In a wrapper, this kills the script and all of its programs, which `timeout` has put in a group.
KILL_JOB = "kill -KILL 0"

days = (f"day{number}" for number in itertools.count(1))


class Proxy(socketserver.BaseRequestHandler):
    """Forwards to MinIO, but breaks a connection that exceeds the limit of either direction."""

    download_bytes_max = upload_bytes_max = sys.maxsize

    def handle(self) -> None:
        client = self.request
        with (contextlib.suppress(ConnectionError),
              socket.create_connection(("127.0.0.1", MINIO_PORT)) as server):
            allowed = {client: self.upload_bytes_max, server: self.download_bytes_max}
            while ready := select.select([client, server], [], [], 60)[0]:
                sender = ready[0]
                data = sender.recv(min(65536, allowed[sender]))
                (server if sender is client else client).sendall(data)
                allowed[sender] -= len(data)
                if not data or not allowed[sender]:
                    return


def rclone(*arguments: str) -> str:
    """Runs rclone for the test itself, without the proxy."""
    direct = {**os.environ, "RCLONE_CONFIG_S3_ENDPOINT": f"http://127.0.0.1:{MINIO_PORT}",
              "RCLONE_CONFIG_S3_NO_CHECK_BUCKET": "false"}
    return subprocess.run(["rclone", *arguments], env=direct, stdout=subprocess.PIPE, text=True,
                          timeout=60, check=True).stdout


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.1)


def succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, timeout=60, check=False).returncode == 0


def group_exists(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return False
    return True


def start(*command: str) -> None:
    """Starts a server, which runs until the namespace ends."""
    with open("servers.log", "ab") as log:
        subprocess.Popen(command, stdout=log, stderr=log)


def setUpModule() -> None:
    start("minio", "server", "--quiet", "--address", f"127.0.0.1:{MINIO_PORT}",
          "--console-address", "127.0.0.1:9002", "minio")
    start("weft", "dev")
    proxy = socketserver.ThreadingTCPServer(("127.0.0.1", PROXY_PORT), Proxy)
    proxy.daemon_threads = True
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    wait_until(lambda: succeeds("rclone", "lsd", "s3:"), "MinIO")
    wait_until(lambda: succeeds("weft", "health"), "the cluster")
    rclone("mkdir", "s3:incoming")
    rclone("mkdir", "s3:results")


class Recipe(unittest.TestCase):
    def setUp(self) -> None:
        self.day = next(days)
        self.input = f"s3:incoming/orders/{self.day}"
        self.output = f"s3:results/orders/{self.day}"
        self.home = pathlib.Path(self.day).resolve()
        self.work = self.home / "work" / self.day
        self.home.mkdir()
        (self.home / "orders.sh").write_text(SCRIPT, encoding="utf-8")
        self.log = ""
        self.records: dict[str, list[str]] = {}
        self.put(*OBJECTS)

    def put(self, *names: str, note: str = "x" * 40) -> None:
        """Creates or replaces objects in the input bucket."""
        with tempfile.TemporaryDirectory() as directory:
            for name in names:
                self.records[name] = [f"customer{i % 97},{name}-{i},{note}"
                                      for i in range(RECORDS_PER_OBJECT)]
                data = "\n".join([HEADER, *self.records[name], ""]).encode()
                path = pathlib.Path(directory, name)
                path.parent.mkdir(exist_ok=True)
                path.write_bytes(gzip.compress(data) if name.endswith(".gz") else data)
            rclone("copy", directory, self.input)

    def run_job(self, wrappers: dict[str, str] | None = None, timeout_s: int = 60) -> int:
        """Runs the page's command, and returns its exit code.

        `wrappers` maps the start of a command line to shell code that runs before that command.
        The code can run the command itself as "$real" "$@".
        """
        with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+") as log:
            for prefix, code in (wrappers or {}).items():
                program, _, arguments = prefix.partition(" ")
                wrapper = pathlib.Path(directory, program)
                wrapper.write_text(f'#!/bin/bash\nreal={shutil.which(program)}\n'
                                   f'if [[ $* == "{arguments}"* ]]; then\n{code}\nfi\n'
                                   'exec "$real" "$@"\n', encoding="utf-8")
                wrapper.chmod(0o755)
            job = subprocess.Popen(
                ["timeout", str(timeout_s), *COMMAND, self.day], cwd=self.home, stdout=log,
                env={**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"}, stderr=log)
            status = job.wait(timeout_s + 10)
            # After SIGTERM, `weft send` keeps its directory locked for about a second.
            wait_until(lambda: not group_exists(job.pid), "the programs of the job to exit")
            log.seek(0)
            self.log = log.read()
        return status

    def uploaded(self) -> list[str]:
        return rclone("lsf", "--recursive", "--files-only", self.output).splitlines()

    def fails(self, wrappers: dict[str, str] | None = None, timeout_s: int = 60) -> int:
        status = self.run_job(wrappers, timeout_s)
        self.assertNotEqual(status, 0, self.log)
        self.assertNotIn("_SUCCESS", self.uploaded())
        return status

    def completes(self, wrappers: dict[str, str] | None = None) -> None:
        """The job succeeds and cleans up, and the output contains every record exactly once."""
        self.assertEqual(self.run_job(wrappers), 0, self.log)
        self.assertFalse(self.work.exists())
        with tempfile.TemporaryDirectory() as directory:
            rclone("copy", self.output, directory)
            pathlib.Path(directory, "_SUCCESS").unlink()
            files = [path.read_text(encoding="utf-8").splitlines()
                     for path in pathlib.Path(directory).iterdir()]
        self.assertEqual({lines[0] for lines in files}, {HEADER})
        actual = sorted(record for lines in files for record in lines[1:])
        expected = sorted(itertools.chain(*self.records.values()))
        self.assertEqual(len(actual), len(expected))
        self.assertTrue(actual == expected, "the output contains other records than the input")

    def fails_with_broken_connections(self, limit: str) -> None:
        setattr(Proxy, limit, 100_000)
        try:
            self.fails()
        finally:
            setattr(Proxy, limit, sys.maxsize)

    def test_a_second_run_after_success_changes_nothing(self) -> None:
        self.completes()
        before = rclone("lsjson", "--use-server-modtime", self.output)
        self.completes()
        self.assertEqual(rclone("lsjson", "--use-server-modtime", self.output), before)

    def test_a_failed_check_for_the_marker_stops_the_job(self) -> None:
        self.fails({"rclone lsf": "exit 1"})
        self.assertFalse(self.work.exists())
        self.completes()

    def test_a_truncated_download_is_not_sent(self) -> None:
        self.fails_with_broken_connections("download_bytes_max")
        self.assertIn("unexpected EOF", self.log)
        self.assertFalse((self.work / "out").exists())
        self.completes()

    def test_an_object_that_changes_before_the_download_is_complete_is_fetched_again(self) -> None:
        self.fails({"mv": KILL_JOB})
        self.put("a.csv", note="changed")
        self.completes()

    def test_a_job_that_is_killed_in_the_middle_of_an_object_resumes(self) -> None:
        self.kill_in_the_middle_of_an_object(KILL_JOB)
        self.completes()

    def test_a_job_whose_node_is_killed_resumes(self) -> None:
        self.kill_in_the_middle_of_an_object("kill -KILL $(cat ../weft-dev/1.pid); wait $!; exit")
        start("weft", "run", "-c", "weft-dev/1.ini")
        wait_until(lambda: succeeds("weft", "health"), "the restarted node")
        self.completes()

    def test_a_job_whose_sink_is_killed_times_out_and_resumes(self) -> None:
        status = self.kill_in_the_middle_of_an_object("kill -KILL $(cat sink.pid); wait $!; exit",
                                                      timeout_s=10)
        self.assertEqual(status, TIMED_OUT, self.log)
        self.completes()

    def kill_in_the_middle_of_an_object(self, kill: str, timeout_s: int = 60) -> int:
        """Slows down the source's reads, and runs `kill` as soon as there is a committed file."""
        self.put("a.csv", note="x" * 2000)
        status = self.fails({"weft": f"""
            [[ $1 == recv ]] && echo $$ > sink.pid && exec "$real" "$@" --commit-interval 50ms
            strace -o /dev/null -e inject=read,pread64:delay_enter=50ms "$real" "$@" &
            for _ in $(seq 1000); do compgen -G 'work/*/out/*' && break; sleep 0.02; done
            {kill}"""}, timeout_s)
        committed = sum(path.read_bytes().count(b"\n") - 1 for path in self.work.glob("out/*.csv"))
        self.assertTrue(0 < committed < RECORDS_PER_OBJECT, f"{committed} records: {self.log}")
        return status

    def test_a_last_committed_file_that_is_still_hidden_is_uploaded(self) -> None:
        # The sink uses renameat2 only to make a committed file visible, and this job has one file.
        # The wrapper outlives the sink, so only the hidden file shows that something is wrong.
        inject = "inject=renameat2:error=EIO:signal=KILL"
        status = self.fails(
            {"weft recv": f'strace -o /dev/null -e {inject} "$real" "$@"; exec sleep 5'})
        self.assertEqual(status, 1, self.log)
        self.assertEqual([*self.work.glob("in/*"), *self.work.glob("out/*.csv")], [])
        self.completes()

    def test_an_object_that_changes_after_the_download_is_ignored(self) -> None:
        self.fails({"weft send": f'"$real" "$@"; {KILL_JOB}'})
        downloaded = dict(self.records)
        self.put("a.csv", note="changed")
        self.records = downloaded
        self.completes()

    def test_an_upload_that_breaks_within_a_file_is_repeated(self) -> None:
        self.fails_with_broken_connections("upload_bytes_max")
        self.assertEqual(list((self.work / "in").iterdir()), [])
        self.assertEqual(self.uploaded(), [])
        self.completes()

    def test_an_upload_that_is_killed_between_two_files_is_completed(self) -> None:
        self.kill_in_the_middle_of_an_object(KILL_JOB)  # The output then has several files.
        self.fails({"rclone sync work":
                    f'"$real" copy "$2/$(ls "$2" | head -n 1)" "$3"; {KILL_JOB}'})
        self.assertEqual(len(self.uploaded()), 1)
        self.assertGreater(len(list(self.work.glob("out/*.csv"))), 1)
        self.completes()

    def test_a_job_that_cannot_write_the_marker_writes_it_later(self) -> None:
        self.fails({"rclone touch": "exit 1"})
        self.completes()

    def test_a_job_that_loses_its_directory_replaces_its_earlier_output(self) -> None:
        self.fails({"rclone touch": KILL_JOB})
        self.assertNotEqual(self.uploaded(), [])
        shutil.rmtree(self.work)
        self.completes()

    def test_an_interrupted_clean_up_is_finished(self) -> None:
        status = self.run_job({"rm": f'"$real" -r work/*/in work/*/out/*; {KILL_JOB}'})
        self.assertEqual(status, -signal.SIGKILL, self.log)
        self.assertTrue(self.work.exists())
        self.completes()

    def test_a_day_is_processed_again_when_its_marker_is_deleted(self) -> None:
        self.completes()
        self.put("a.csv", "d.csv", note="changed")
        rclone("deletefile", f"{self.output}/_SUCCESS")
        self.completes()

    def test_objects_that_weft_ignores_fail_the_job(self) -> None:
        self.put("nested/d.csv", "e.csv.tmp")
        self.fails()
        self.assertIn("were not sent: e.csv.tmp\nnested", self.log)

    def test_an_empty_prefix_fails_the_job_until_the_input_arrives(self) -> None:
        rclone("delete", self.input)
        self.fails()
        self.put(*OBJECTS)
        self.completes()


def install_tools() -> None:
    if not shutil.which("strace"):
        sys.exit("the test of the S3 recipe needs strace, which ./dev setup installs")
    if all((TOOLS / "bin" / program).exists() for program in ("minio", "rclone")):
        return
    if not shutil.which("micromamba"):
        sys.exit("the test of the S3 recipe needs micromamba to install minio-server and rclone "
                 f"from conda-forge; install micromamba, or put minio and rclone in {TOOLS}/bin")
    subprocess.run(["micromamba", "create", "--quiet", "--yes", "--prefix", str(TOOLS),
                    "--override-channels", "--channel", "conda-forge", "minio-server", "rclone"],
                   timeout=SUITE_TIMEOUT_S, check=True)


def run_isolated(weft: str, tests: list[str]) -> int:
    """Passes on only PATH, so that no credentials or endpoints of the user reach the tests."""
    with tempfile.TemporaryDirectory(prefix="weft-s3-") as directory:
        environment = {
            "PATH": os.pathsep.join([os.path.dirname(os.path.abspath(weft)), str(TOOLS / "bin"),
                                     os.environ["PATH"], "/usr/sbin", "/sbin"]),
            "HOME": directory, "TMPDIR": directory, "LC_ALL": "C",
            "AWS_EC2_METADATA_DISABLED": "true",
            "MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD,
            "MINIO_BROWSER": "off", "MINIO_UPDATE": "off",
            "RCLONE_CONFIG": os.devnull, "RCLONE_RETRIES": "1", "RCLONE_LOW_LEVEL_RETRIES": "1",
            "RCLONE_CONFIG_S3_TYPE": "s3", "RCLONE_CONFIG_S3_PROVIDER": "Minio",
            "RCLONE_CONFIG_S3_ENDPOINT": f"http://127.0.0.1:{PROXY_PORT}",
            "RCLONE_CONFIG_S3_ENV_AUTH": "false", "RCLONE_CONFIG_S3_NO_CHECK_BUCKET": "true",
            "RCLONE_CONFIG_S3_ACCESS_KEY_ID": USER, "RCLONE_CONFIG_S3_SECRET_ACCESS_KEY": PASSWORD,
        }
        # The shell stays as process 1, which reaps the programs of killed jobs.
        prologue = 'ip link set lo up && mount -t tmpfs none /run && "$@"; exit $?'
        return subprocess.run(
            [*ISOLATE, "bash", "-c", prologue, "bash", sys.executable, "-B", "-m", "unittest", "-v",
             *([f"s3_test.Recipe.{test}" for test in tests] or ["s3_test"])],
            cwd=directory, env={**environment, "PYTHONPATH": str(ROOT / "tests/docs"),
                                "PYTHONWARNINGS": "ignore::ResourceWarning"},
            stdin=subprocess.DEVNULL, timeout=SUITE_TIMEOUT_S, check=False).returncode


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    install_tools()
    sys.exit(run_isolated(sys.argv[1], sys.argv[2:]))
