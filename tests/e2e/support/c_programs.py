"""Programs that use the C library: client.c, and the examples of the manual."""

import os
import re
import subprocess

from support import BUILD, ROOT
from support.cluster import is_sanitized
from support.process import Process

CLIENT = os.path.join(BUILD, "tests/client")
TOTALS = os.path.join(BUILD, "tests/totals")
HEADER = os.path.join(ROOT, "clients", "c", "weft.h")


def build_example(directory, path):
    """The first complete program of a page, as it is printed there."""
    with open(os.path.join(ROOT, path), encoding="utf-8") as f:
        code = re.search(r"^    #include(.*\n    |.*\n\n    )*.*\n", f.read(), re.MULTILINE)[0]
    return build(os.path.join(directory, path.replace("/", "-")), code)


def build(program, code, *flags):
    with open(f"{program}.c", "w", encoding="utf-8") as f:
        f.write(re.sub("^    ", "", code, flags=re.MULTILINE))
    return compile_sources(program, f"{program}.c", *flags)


def compile_sources(program, *arguments):
    flags = ["-fsanitize=address,undefined", "-static-libasan"] if is_sanitized(CLIENT) else []
    subprocess.run(["cc", "-Wall", "-Wextra", "-Werror", *arguments, "-o", program,
                    "-I", os.path.dirname(HEADER), "-L", BUILD, "-lweft",
                    f"-Wl,-rpath,{BUILD}", *flags], check=True)
    return program


class Program:
    """A program on the library; what it prints is in a file. The node's socket is its first
    argument, or in a configuration file."""

    def __init__(self, test, node, name, *arguments, configuration=None):
        self.path = os.path.join(node.dir, f"{name}-{'-'.join(map(str, arguments))[:40]}")
        self.test = test
        environment = {k: v for k, v in os.environ.items() if not k.startswith("WEFT_")}
        if configuration is not None:
            environment["WEFT_CONFIG"] = f"{self.path}.ini"
            with open(f"{self.path}.ini", "w", encoding="utf-8") as f:
                f.write(configuration.format(node.socket))
        else:
            arguments = (node.socket, *arguments)
        with open(self.path, "wb") as out:
            self.process = Process(
                [CLIENT, name, *map(str, arguments)],
                stdin=subprocess.PIPE, stdout=out, stderr=out, env=environment)
        test.addCleanup(self.end)

    def write(self, text):
        self.process.stdin.write(text)
        self.process.stdin.flush()

    def lines(self, kind=""):
        with open(self.path, encoding="utf-8") as f:
            return [line[len(kind):].strip(" \n") for line in f if line.startswith(kind)]

    def wait(self, code=0):
        """What it has printed, when it has ended with this code."""
        self.process.stdin.close()
        found = self.process.wait(60)
        self.test.assertEqual(found, code, self.lines())
        return self.lines()

    def end(self):
        self.process.end()
        self.process.stdin.close()
