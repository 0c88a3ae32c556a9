"""The README as a newcomer follows it: on a terminal, repeatedly, and on three machines."""

import os
import pathlib
import re

from commands import dev_test, terminal_test
from support import ROOT
from support.cluster import is_sanitized
from support.hosts import Hosts
from support.machine import needs
from support.pages import saved_file

setUpModule = dev_test.setUpModule
C_PAGE = "clients/c/README.md"


def block(text, path="README.md"):
    """Returns the block of commands that contains this text."""
    page = pathlib.Path(ROOT, path).read_text(encoding="utf-8")
    [found] = (code for code in re.findall(r"```sh\n(.*?)```", page, re.DOTALL) if text in code)
    return found


class Readme(dev_test.DevTest):
    def setUp(self):
        super().setUp()
        for name in "hello.py", "weft.ini":
            (self.dir / name).write_text(saved_file("README.md", name))
        (self.dir / "hello.c").write_text(saved_file(C_PAGE, "hello.c"))
        build = os.path.dirname(dev_test.PROGRAM)
        if os.path.exists(f"{build}/libweft.so"):  # Otherwise Weft is installed.
            self.env.update(CPATH=f"{ROOT}/clients/c", LIBRARY_PATH=build, LD_LIBRARY_PATH=build)
        if is_sanitized(dev_test.PROGRAM):
            self.env["BASH_FUNC_cc%%"] = \
                '() { command cc "$@" -fsanitize=address,undefined -static-libasan; }'

    def test_each_copy_of_the_first_program_prints_three_greetings(self):
        output = self.shell("weft dev -- python3 -B hello.py 2> errors.txt | sort")
        self.assertEqual(output.splitlines(),
                         [f"hello from member {rank}" for rank in range(3) for _ in range(3)])

    def test_quick_start_can_be_repeated_on_a_terminal(self):
        count = block("weft recv") + "until (($(jobs -pr | wc -l) == 1)); do sleep 0.1; done\n"
        script = block("cc hello.c", C_PAGE) + block("weft dev &") + count * 2 + block("rm -r")
        terminal = terminal_test.Terminal(
            "env", "-C", str(self.dir), "bash", "-mec",
            f"trap 'kill $(jobs -pr) 2>&- || :' EXIT; stty cols 80\n{script}{script}echo the end",
            env=self.env)
        self.addCleanup(terminal.end)
        terminal.shows("the end\r")
        self.assertEqual(terminal.end(), 0, terminal.text)
        lines = [line.rpartition("\x1b[K")[2].strip() for line in terminal.text.split("\n")]
        self.assertEqual((lines.count("3 hello from node 1"), lines.count("2 be")), (2, 4), lines)
        self.assertNotIn("Ctrl-C", terminal.text)

    def test_advice_for_a_changed_input_lets_the_job_finish(self):
        self.dev("--nodes", "1")
        send = "weft send words --name hamlet"
        self.shell(f"weft recv words --commit-to out --sources hamlet & echo old | {send} && wait")
        sink = self.spawn("weft", "recv", "words", "--commit-to", "out")
        self.await_text(sink, "waiting")
        advice = re.search("run (weft .*) and repeat", self.shell(f"echo new | {send}", 1))[1]
        self.shell(f"{advice} && echo new | {send}")
        self.finish(sink)
        self.assertEqual(self.shell("sort out/*"), "new\nold\n")

    @needs("hosts")
    def test_three_machines_greet_each_other(self):
        hosts = Hosts(3)
        self.addCleanup(hosts.close)
        names = dict(enumerate(("alpha", "beta", "gamma"), 1))
        (self.dir / "hosts").write_text("".join(f"{hosts.address(i)} {names[i]}\n" for i in names))
        self.shell(block("keys gen"))
        script = ("mount -t tmpfs none /run; mount --bind hosts /etc/hosts; hostname $0\n"
                  "mkdir $0; cp weft.ini weft.key hello.py $0; cd $0\n"
                  f"{block('weft run')}echo finished; wait")
        machines = [self.spawn(*hosts.launcher(i), "unshare", "--uts", "--pid", "--kill-child",
                               "--mount-proc", "bash", "-ec", script, names[i]) for i in names]
        for machine in machines:
            self.await_text(machine, "finished")
            self.assertEqual(len(set(re.findall(r"hello from member \d+", machine.said()))), 3)
