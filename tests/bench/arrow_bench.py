#!/usr/bin/env python3
"""An exchange of Arrow batches on embedded nodes, compared with Arrow Flight and bare TCP.

    tests/bench/arrow_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

The program must be in its build directory. Everything runs in namespaces of its own.
docs/internals/benchmarks.md describes the method.
"""

import functools
import json
import os
import pathlib
import secrets
import subprocess
import sys
import tempfile
from typing import NamedTuple

import rows
from job.measuring import Figures, interleave
from streaming.jobs import ROOT, Job

CARGO_TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "build/arrow")
PROGRAM = CARGO_TARGET / "release/batches"
TRANSPORTS = ("weft", "flight", "tcp")

# Engines use jemalloc or mimalloc, which keep the pages that they free. With these thresholds,
# glibc does the same.
TUNED_MALLOC = {"MALLOC_MMAP_THRESHOLD_": str(32 << 20), "MALLOC_TRIM_THRESHOLD_": str(1 << 30),
                "MALLOC_ARENA_MAX": "1"}


class Load(NamedTuple):
    rows: int
    batches: int  # This many go from each process to each other process, or are requests.
    workload: str = "exchange"
    shape: str = "orders"
    processes: int = 3
    is_encrypted: bool = False
    tunes_malloc: bool = True
    reports_memory: bool = False

    def count(self) -> int:
        """Returns the number of batches, or of requests, that all processes send together."""
        if self.workload == "request":
            return self.batches
        return self.batches * self.processes * (self.processes - 1)


SMALL, MEDIUM = Load(100, 8000), Load(8192, 300)
LARGE, REQUEST = Load(104_858, 32), Load(1, 3000, "request")
LOADS = {
    "small": ("100 rows", SMALL),
    "medium": ("8,192 rows", MEDIUM),
    "large": ("4 MiB", LARGE._replace(reports_memory=True)),
    "request": ("a request", REQUEST),
    "encrypted-small": ("encrypted, 100 rows", SMALL._replace(is_encrypted=True)),
    "encrypted-medium": ("encrypted, 8,192 rows", MEDIUM._replace(is_encrypted=True)),
    "encrypted-large": ("encrypted, 4 MiB", LARGE._replace(is_encrypted=True)),
    "encrypted-request": ("encrypted, a request", REQUEST._replace(is_encrypted=True)),
    "malloc-medium": ("plain malloc, 8,192 rows", MEDIUM._replace(tunes_malloc=False)),
    "malloc-large": ("plain malloc, 4 MiB",
                     LARGE._replace(tunes_malloc=False, reports_memory=True)),
    "eight": ("eight peers", Load(8192, 32, processes=8, reports_memory=True)),
    "wide": ("200 columns", Load(256, 120, shape="wide")),
    "strings": ("strings", Load(8192, 60, shape="strings")),
    "keep": ("keeping everything", Load(8192, 200, "keep", reports_memory=True)),
}


class Exchange(Job):
    def __init__(self, transport: str, load: Load) -> None:
        super().__init__(load.processes)
        if load.is_encrypted:
            self.write_keys()
        for index in range(load.processes):
            environment = {"PATH": os.environ["PATH"]}
            if load.tunes_malloc:
                environment |= TUNED_MALLOC
            if transport == "weft":
                environment |= self.node_settings(index, load)
            self.start(PROGRAM, transport, "tls" if load.is_encrypted else "plain", index,
                       load.processes, load.workload, load.shape, load.rows, load.batches,
                       env=environment)
            if transport == "weft" and index == 0:
                # A node whose seed does not answer at once would delay the run by over a second.
                self.wait((self.folders[0] / "socket").exists)

    def write_keys(self) -> None:
        (self.folder / "cluster.key").touch(0o600)
        (self.folder / "cluster.key").write_text(secrets.token_hex(32))
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-nodes", "-subj", "/CN=node",
                        "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", "tls.key",
                        "-out", "tls.pem", "-addext", "subjectAltName=DNS:node",
                        "-addext", "basicConstraints=critical,CA:FALSE"],
                       cwd=self.folder, capture_output=True, check=True)

    def node_settings(self, index: int, load: Load) -> dict[str, str]:
        from support.ciphers import LIBSODIUM  # The package reads WEFT when it is imported.

        host = f"127.0.1.{index + 1}"
        settings = {"WEFT_NODE_ID": str(index + 1), "WEFT_GOSSIP_BIND": f"{host}:7741",
                    "WEFT_SHUFFLE_BIND": f"{host}:7742",
                    # Without this, the nodes would wait 1.5 s for others to appear.
                    "WEFT_CHECKPOINT_EXPECT": str(load.processes)}
        if index > 0:
            settings["WEFT_CLUSTER_SEED"] = "127.0.1.1:7741"
        if load.is_encrypted:
            settings |= {"WEFT_SECURITY_KEY_FILE": "cluster.key", "LD_PRELOAD": LIBSODIUM}
        return settings

    def ciphers(self) -> set[str]:
        """Returns the ciphers of the first node's connections."""
        info = subprocess.check_output(
            [os.environ["WEFT"], "info", "-o", "json", "-S", self.folders[0] / "socket"])
        return {peer["cipher"] for peer in json.loads(info)["shuffle"]["peers"]}

    def peak_mib(self) -> float:
        """Returns the sum of the peaks of the processes' resident memory."""
        statuses = (pathlib.Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return sum(int(status.split("VmHWM:")[1].split()[0]) for status in statuses) / 1024


def measure(transport: str, load: Load) -> Figures:
    with Exchange(transport, load) as job:
        processor_us = job.measure().processor_s / load.count() * 1e6
        if transport == "weft":
            assert job.ciphers() == {"aegis128l" if load.is_encrypted else "none"}, job.ciphers()
        return processor_us, job.peak_mib()


def bench(rounds: int, label: str, load: Load) -> None:
    runs = (functools.partial(measure, transport, load) for transport in TRANSPORTS)
    times, peaks = zip(*(zip(*figures) for figures in interleave(rounds, *runs)))
    weft, flight, tcp = times
    rows.compare(f"Arrow, {label}, processor", "us", "Flight", weft, flight)
    rows.compare(f"Arrow, {label}, processor, TCP", "us", "TCP", weft, tcp)
    if load.reports_memory:
        weft, flight, _ = peaks
        rows.compare(f"Arrow, {label}, memory", "MiB", "Flight", weft, flight)


def build(directory: pathlib.Path) -> None:
    """The program contains the node and the library of the given build. It loads libsodium at run
    time, so that a release with AEGIS can replace the system's."""
    subprocess.run(["cmake", "--build", directory, "--target", "libweft_embedded_archive"],
                   stdout=subprocess.DEVNULL, check=True)
    subprocess.run(["cargo", "build", "--quiet", "--release", "--locked", "--target-dir",
                    CARGO_TARGET], cwd=ROOT / "tests/bench/arrow", check=True,
                   env={**os.environ, "LIBWEFT_BUILD": str(directory), "LIBWEFT_DYNAMIC": "1"})


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0], tuple(LOADS))
    if os.getpid() != 1:
        build(pathlib.Path(arguments.weft).resolve().parent)
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc",
                              "--kill-child", sys.executable, "-B", *sys.argv])
    subprocess.run("ip link set lo up && mount -t tmpfs none /dev/shm", shell=True, check=True)
    tempfile.tempdir = "/dev/shm"
    for name, (label, load) in LOADS.items():
        if name in arguments.groups:
            bench(arguments.rounds, label, load)


if __name__ == "__main__":
    main()
