"""The clients tell their node how a source has ended, so that `weft stages` can tell a crash from a
clean stop. tests/sim/monitor/source_reports_test.c checks what the nodes make of these reports."""

import json
import os
import signal
import subprocess
import sys

from support import PYTHON_LIBRARY
from support.cluster import ClusterTest, wait_until
from support.process import Process

PRODUCER = """
import signal, sys, time, weft
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
signal.signal(signal.SIGUSR1, lambda *_: 1 / 0)
with weft.connect(sys.argv[1]).source("s", name=sys.argv[2]) as source:
    source.send("record")
    while True:
        time.sleep(0.1)
"""
ASYNC_PRODUCER = """
import asyncio, signal, sys, weft.aio
async def main():
    signals = asyncio.Queue()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, signals.put_nowait, 0)
    async with (await weft.aio.connect(sys.argv[1])).source("s", name=sys.argv[2]) as source:
        await source.send("record")
        1 / await signals.get()
asyncio.run(main())
"""


class SourceStatesTest(ClusterTest):
    def setUp(self):
        super().setUp()
        (self.node,) = self.start_nodes(1)
        self.start(self.node.command("recv", "s", "--follow", "--commit-to", self.path("out")))

    def start(self, command):
        environment = {**os.environ, "PYTHONPATH": PYTHON_LIBRARY}
        program = Process(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL, env=environment)
        self.addCleanup(program.wait)
        self.addCleanup(program.stdin.close)
        self.addCleanup(program.end)
        return program

    def stage(self):
        stages = json.loads(self.node.run("stages", "-o", "json").stdout)["stages"]
        return next((stage for stage in stages if stage["name"] == "s"), {"source_rows": []})

    def rows(self, *fields):
        return {row["name"]: tuple(row[field] for field in fields)
                for row in self.stage()["source_rows"]}

    def test_input_that_is_refused_before_the_source_attaches_is_reported(self):
        path = self.path("input.jsonl", '{"user": 1\n')
        self.assertEqual(self.node.run("send", "s", "--json", "user", path).returncode, 1)
        wait_until("the error is shown",
                   lambda: "invalid JSON" in (self.stage().get("cause") or ""))

    def test_each_client_reports_how_its_source_has_ended(self):
        error = "ZeroDivisionError: division by zero"
        endings = {signal.SIGTERM: ("stopped", None), signal.SIGKILL: ("crashed", None),
                   signal.SIGUSR1: ("crashed", error)}
        programs = {}
        for number in endings:
            for client, text in [("python", PRODUCER), ("aio", ASYNC_PRODUCER)]:
                name = f"{client}-{number.name}"
                programs[name] = number, self.start(
                    [sys.executable, "-c", text, self.node.socket, name])
        for number in [signal.SIGTERM, signal.SIGKILL]:
            name = f"send-{number.name}"
            program = self.start(self.node.command("send", "s", "--name", name))
            program.stdin.write(b"record\n")
            program.stdin.flush()
            programs[name] = number, program
        wait_until("a committed record of each source",
                   lambda: self.rows("state", "records") == dict.fromkeys(programs, ("running", 1)))
        for number, program in programs.values():
            program.send_signal(number)
        expected = {name: endings[number] for name, (number, _) in programs.items()}
        wait_until("the state of each source", lambda: self.rows("state", "error") == expected)

    def test_spool_with_a_malformed_line_makes_its_stage_fail(self):
        os.mkdir(self.path("spool"))
        self.path("spool/1.jsonl", '{"user": 1}\n{"user": 2\n')
        result = self.node.run("send", "s", "--from", self.path("spool"), "--json", "user")
        self.assertEqual(result.returncode, 1, result.stderr)
        wait_until("the fault", lambda: self.stage()["state"] == "failing")
        self.assertRegex(self.stage()["cause"], r"after an error: .*1\.jsonl.*forget source")
        advice = self.stage()["cause"].rpartition("run: weft ")[2].partition(";")[0].split()
        wait_until("the source is forgotten", lambda: self.node.run(*advice).returncode == 0)
        wait_until("the fault has ended", lambda: self.stage()["state"] != "failing")

    def test_pipe_that_is_stopped_is_no_fault_of_its_second_stage(self):
        pipe = self.start(self.node.command(
            "pipe", "in", "s", "--follow", "--dir", self.path("pipe"), "--", "cat"))
        self.assertEqual(self.node.run("send", "in", input=b"record\n").returncode, 0)
        wait_until("the pipe's record",
                   lambda: list(self.rows("state", "records").values()) == [("running", 1)])
        pipe.terminate()
        wait_until("the state of the pipe's source",
                   lambda: list(self.rows("state", "error").values()) == [("stopped", None)])
