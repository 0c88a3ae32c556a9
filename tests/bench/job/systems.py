"""Three Weft nodes or three NATS servers on loopback, and the programs of the job on each."""

import contextlib
import json
import os
import pathlib
import resource
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from typing import IO, Any, Iterable, Union

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
NATS_SERVER = ROOT / "build/nats-server/usr/sbin/nats-server"
PACKAGES = ROOT / "build/job-packages"  # polars and nats-py
PSYCOPG = ROOT / "build/psycopg"
WORKERS = range(3)
SEEDS = 3
TIMEOUT_S = 120
AWK = ["awk", "-F,", '{ orders[$2]++; cents[$2] += $3 } '
       'END { for (c in orders) printf "%s,%d,%.0f\\n", c, orders[c], cents[c] }']

Input = Union[int, IO[bytes]]
Process = subprocess.Popen[bytes]


def free_ports(count: int, kind: int = socket.SOCK_STREAM) -> list[int]:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket(type=kind)) for _ in range(count)]
        for each in sockets:
            each.bind(("127.0.0.1", 0))
        return [each.getsockname()[1] for each in sockets]


class System:
    """A temporary directory and the processes that run in it. Leaving the context ends them."""

    workers = WORKERS

    def __init__(self) -> None:
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="weft-job-"))
        self.servers: list[Process] = []
        self.programs: list[Process] = []
        self.cleanups = contextlib.ExitStack()  # These run after the processes have ended.

    def __enter__(self) -> Any:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.kill(*self.programs, *self.servers)
        self.cleanups.close()
        if error_type is not None and (self.dir / "log").exists():
            print((self.dir / "log").read_text(errors="replace")[-4000:], file=sys.stderr)
        shutil.rmtree(self.dir)

    def kill(self, *processes: Process) -> None:
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()
        self.servers = [server for server in self.servers if server not in processes]

    def serve(self, *command: object) -> None:
        with open(self.dir / "log", "ab") as log:
            self.servers.append(subprocess.Popen(list(map(str, command)), cwd=self.dir,
                                                 stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def spawn(self, *command: object, stdin: Input = subprocess.DEVNULL,
              stdout: Input = subprocess.PIPE) -> Process:
        # The three workers share one machine, so each of them gets one thread of polars.
        environment = {**os.environ, "LC_ALL": "C", "POLARS_MAX_THREADS": "1",
                       "PYTHONPATH": f"{PACKAGES}:{PSYCOPG}:{ROOT / 'build/release/python'}"}
        self.programs.append(subprocess.Popen(list(map(str, command)), cwd=self.dir,
                                              env=environment, stdin=stdin, stdout=stdout))
        return self.programs[-1]

    def python(self, name: str, *arguments: object, stdin: Input = subprocess.DEVNULL) -> Process:
        """Runs a program of this folder. It caches bytecode, as an installed client would."""
        return self.spawn(sys.executable, HERE / name, *arguments, stdin=stdin)

    def finish(self) -> None:
        """Waits until all programs have succeeded."""
        until = time.monotonic() + TIMEOUT_S
        while any([process.poll() is None for process in self.programs]):
            self.check(until)
        self.check(until)
        self.programs.clear()

    def check(self, until: float) -> None:
        """Pauses briefly, and raises an error if a process has failed or the time is up."""
        for process in self.programs + self.servers:
            if process.poll():
                raise RuntimeError(f"{process.args!r} exited with {process.returncode}")
        if time.monotonic() > until:
            raise TimeoutError(f"the processes did not finish within {TIMEOUT_S} s")
        time.sleep(0.002)

    def cpu_seconds(self) -> float:
        """Returns the processor time of the servers and of all programs that have finished."""
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        ticks = 0
        for server in self.servers:
            fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
        return usage.ru_utime + usage.ru_stime + ticks / os.sysconf("SC_CLK_TCK")


def wait_until_ready(programs: Iterable[Process]) -> None:
    for program in programs:
        assert program.stdout is not None and program.stdout.readline() == b"ready\n", program.args


class Weft(System):
    """Nodes with default settings. The sender is on the first node, which is the leader."""

    nodes = WORKERS

    def start(self) -> None:
        ports = free_ports(len(self.nodes), socket.SOCK_DGRAM)
        self.start_nodes([f"127.0.0.1:{port}" for port in ports])

    def launcher(self, n: int) -> list[str]:
        """Returns the command that starts a program on the machine of a node."""
        return []

    def network_settings(self, n: int) -> list[str]:
        return ["shuffle.bind=127.0.0.1:0"]

    def start_nodes(self, addresses: list[str]) -> None:
        """Starts the nodes at the same time, and waits until each of them sees all others."""
        self.seeds = addresses[:SEEDS]
        for n in self.nodes:
            self.start_node(n, addresses[n])
        until = time.monotonic() + TIMEOUT_S
        for n in self.nodes:
            while not self.socket(n).exists():
                self.check(until)
            self.weft(n, "members", "--wait", len(self.nodes))
        self.finish()

    def start_node(self, n: int, address: str) -> None:
        settings = [f"node.id={n + 1}", f"node.socket={self.socket(n)}",
                    f"node.data_dir={self.dir}/data{n}", f"gossip.bind={address}",
                    *self.network_settings(n), "admin.bind=", "cluster.new=yes",
                    f"checkpoint.expect={len(self.nodes)}",
                    *(f"cluster.seed={seed}" for seed in self.seeds)]
        self.serve(*self.launcher(n), os.environ["WEFT"], "run",
                   *(word for s in settings for word in ("-s", s)))

    def kill_last_node(self) -> None:
        self.kill(self.servers[-1])
        self.socket(WORKERS[-1]).unlink()

    def wait_until_shown(self, viewers: Iterable[int], n: int, **fields: object) -> None:
        """Waits until each of the viewers shows node `n` with these fields in its members."""
        until = time.monotonic() + TIMEOUT_S
        for viewer in viewers:
            while not (self.socket(viewer).exists() and any(
                    member["id"] == str(n + 1) and fields.items() <= member.items()
                    for member in self.members(viewer))):
                self.check(until)

    def members(self, n: int) -> Any:
        command = [os.environ["WEFT"], "-S", str(self.socket(n)), "members", "-o", "json"]
        return json.loads(subprocess.check_output(command, timeout=TIMEOUT_S))

    def socket(self, n: int) -> pathlib.Path:
        return self.dir / f"socket{n}"

    def weft(self, n: int, *arguments: object, stdin: Input = subprocess.DEVNULL) -> Process:
        return self.spawn(os.environ["WEFT"], "-S", self.socket(n), *arguments, stdin=stdin)

    def start_workers(self, *mode: str) -> list[Process]:
        return [self.python("on_weft.py", self.socket(n), "orders", 1, f"worker{n}", *mode)
                for n in self.workers]

    def start_sender(self, stdin: Input) -> Process:
        return self.weft(0, "send", "orders", "--csv", "--key-field", 2,
                         "--sinks", len(self.workers), "--name", "job", "-q", stdin=stdin)

    def start_pipes(self, *arguments: object) -> None:
        for n in WORKERS:
            self.weft(n, "pipe", "orders", "piped", "--dir", f"pipe{n}", "--csv", "-q", *arguments)


class PipedWeft(Weft):
    """The orders pass through a `weft pipe` on each node before they reach the workers."""

    def start_workers(self, *mode: str) -> list[Process]:
        self.start_pipes("--key-field", 2, "--sinks", len(WORKERS), "--", "cat")
        return [self.python("on_weft.py", self.socket(n), "piped", len(WORKERS), f"worker{n}",
                            *mode) for n in WORKERS]


class OneWorkerOfThree(Weft):
    """The stage uses two nodes: the sender's node, and another node with the only worker."""

    workers = range(1, 2)


class OneWorkerOfTwenty(OneWorkerOfThree):
    nodes = range(20)


class Nats(System):
    def start(self) -> None:
        ports = free_ports(2 * len(WORKERS))
        self.urls = [f"nats://127.0.0.1:{port}" for port in ports]
        routes = self.urls[len(WORKERS):]
        for n in WORKERS:
            self.serve(NATS_SERVER, "--name", f"server{n}", "--addr", "127.0.0.1", "--port",
                       ports[n], "--jetstream", "--store_dir", f"data{n}", "--cluster_name", "job",
                       "--cluster", routes[n], "--routes", ",".join(routes))
        until = time.monotonic() + TIMEOUT_S
        while (self.dir / "log").read_text().count("Server is ready") < len(WORKERS):
            self.check(until)
        self.python("on_nats.py", self.urls[0], "create")
        self.finish()

    def start_workers(self, *mode: str) -> list[Process]:
        return [self.python("on_nats.py", self.urls[n], "work", n, f"worker{n}", *mode)
                for n in WORKERS]

    def start_sender(self, stdin: Input) -> Process:
        return self.python("on_nats.py", self.urls[0], "send", stdin=stdin)
