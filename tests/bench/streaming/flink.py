"""A standalone Flink cluster of three TaskManagers with one slot each, and its jobs."""

import contextlib
import http.client
import json
import os
import pathlib
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from streaming.jobs import BARRIER_PAUSE_MS, BARRIER_WARM_UP_S, BARRIERS, ROOT, SOURCES, Job

TASKS = 3
POLL_S = 0.3
CLASSES = ROOT / "build/streaming/classes"
# With the loads on the cluster's class path, their compiled code outlives each job.
CLASS_PATH = f"{CLASSES}:{ROOT}/build/flink/pyflink/lib/*"
JAVA = [
    "java", "-cp", CLASS_PATH, "-Xmx1g", "-XX:+UseParallelGC", "-XX:-UsePerfData",
    "-XX:+DisplayVMOutputToStderr", "-Djdk.net.hosts.file=hosts",
    "-XX:-UseDynamicNumberOfCompilerThreads",  # The time of a thread that exits cannot be read.
    "-Xverify:none",  # This option and the timeouts let many JVMs start on few cores.
    "-Dpekko.remote.classic.startup-timeout=200s", "-Dpekko.actor.creation-timeout=200s",
    *(f"--add-opens=java.base/{package}=ALL-UNNAMED"
      for package in ("java.lang", "java.util", "java.net", "java.nio", "sun.nio.ch"))]
# These are about Flink's usual sizes, but the state is on the heap, which gets the managed memory.
MEMORY_MIB = {"task.heap.size": 896, "task.off-heap.size": 0, "framework.heap.size": 128,
              "framework.off-heap.size": 128, "managed.size": 0, "network.min": 128,
              "network.max": 128, "jvm-metaspace.size": 256, "jvm-overhead.min": 192,
              "jvm-overhead.max": 192}
CLUSTER_SETTINGS = {
    **dict.fromkeys(("jobmanager.rpc.address", "jobmanager.bind-host", "taskmanager.host",
                     "taskmanager.bind-host", "rest.address", "rest.bind-address"), "127.0.0.1"),
    **dict.fromkeys(("pekko.ask.timeout", "pekko.startup-timeout", "pekko.lookup.timeout",
                     "pekko.tcp.timeout", "heartbeat.timeout", "client.timeout"), "200s"),
    **{f"taskmanager.memory.{name}": f"{mib}m" for name, mib in MEMORY_MIB.items()},
    "taskmanager.cpu.cores": 1, "taskmanager.numberOfTaskSlots": 1,
    "cluster.registration.error-delay": "1s", "web.checkpoints.history": 100,
    "web.refresh-interval": "200ms"}
JOB_SETTINGS = ["pipeline.object-reuse=true", "pipeline.generic-types=false",
                "pipeline.max-parallelism=120", "restart-strategy.type=none"]

SNAPSHOTS = ["execution.checkpointing.interval=3s"]
UNBUFFERED = ["execution.buffer-timeout.interval=0ms"]
ALIGNED = [f"execution.checkpointing.{name}={BARRIER_PAUSE_MS}ms"
           for name in ("interval", "min-pause")]
UNALIGNED = [*ALIGNED, "execution.checkpointing.unaligned.enabled=true"]


def build() -> None:
    subprocess.run(["javac", "-proc:none", "-cp", CLASS_PATH, "-d", CLASSES,
                    SOURCES / "Loads.java"], check=True)


class Cluster(Job):
    def __init__(self, debloats: bool = False) -> None:
        from support.ports import free_port

        super().__init__(0)
        self.port = free_port()
        settings = {**CLUSTER_SETTINGS, "rest.port": self.port, "jobmanager.rpc.port": free_port(),
                    "taskmanager.network.memory.buffer-debloat.enabled": json.dumps(debloats)}
        (self.folder / "config.yaml").write_text(
            "".join(f"{name}: {value}\n" for name, value in settings.items()))
        (self.folder / "hosts").write_text(f"127.0.0.1 localhost {os.uname().nodename}\n")
        java, runtime = [*JAVA, f"-Djava.io.tmpdir={self.folder}"], "org.apache.flink.runtime"
        self.start(*java, f"{runtime}.entrypoint.StandaloneSessionClusterEntrypoint", "-c", ".")
        for _ in range(TASKS):
            self.start(*java, "-Xms1g", f"{runtime}.taskexecutor.TaskManagerRunner", "-c", ".")
        self.servers = list(self.pids)
        self.client = self.start(*java, "-XX:TieredStopAtLevel=1", "Loads", self.port,
                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.wait_for_slots()

    def request(self, path: str, method: str = "GET") -> Any:
        """Returns an empty answer until the JobManager listens."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=200)
        with contextlib.suppress(ConnectionError), contextlib.closing(connection):
            connection.request(method, path)
            return json.load(connection.getresponse())
        return {}

    def wait_for_slots(self) -> None:
        self.wait(lambda: self.request("/overview").get("slots-available") == TASKS, POLL_S)

    def submit(self, *words: object) -> str:
        print(*words, file=self.client.stdin, flush=True)
        job_id = self.client.stdout and self.client.stdout.readline().strip()
        assert job_id, f"Flink has rejected a job:\n{self.log.read_text()}"
        return job_id


class FlinkJob(Job):
    def __init__(self, cluster: Cluster, settings: Sequence[str], *load: object) -> None:
        super().__init__(TASKS, cluster.servers)
        self.cluster, self.log = cluster, cluster.log
        self.path = "/jobs/" + cluster.submit(
            *load, *JOB_SETTINGS, *settings, f"pipeline.name={self.folder}",
            f"execution.checkpointing.dir=file://{self.folder}/state")
        self.callback(self.cancel)

    def cancel(self) -> None:
        self.cluster.request(self.path, "PATCH")
        self.cluster.wait_for_slots()

    def processor_s(self) -> float:
        """Leaves out Java's compilers, whose time would not matter in a long job."""
        ticks = 0
        for pid in self.pids:
            for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
                with contextlib.suppress(OSError):  # The thread may have exited.
                    name, _, fields = (thread / "stat").read_text().rpartition(")")
                    if "CompilerThre" in name:
                        user, system = fields.split()[11:13]
                        ticks += int(user) + int(system)
        return super().processor_s() - ticks / os.sysconf("SC_CLK_TCK")

    def time_barriers(self) -> list[float]:
        """Returns the seconds that Flink reports for its checkpoints after the warm-up."""
        self.wait(self.is_ready, POLL_S)
        warm_at_ms = (time.time() + BARRIER_WARM_UP_S) * 1000

        def durations() -> list[float]:
            history = self.cluster.request(f"{self.path}/checkpoints").get("history", [])
            return [each["end_to_end_duration"] / 1000 for each in history
                    if each["status"] == "COMPLETED" and each["trigger_timestamp"] > warm_at_ms]

        self.wait(lambda: len(durations()) >= BARRIERS, 1)
        return durations()
