#!/usr/bin/env python3
"""Checks what ./dev installs, on a pretended machine whose tools only log their arguments."""

import os
import pathlib
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
TOOLS = {
    "uname": 'echo "$SYSTEM"',
    "dpkg-query": 'case " $MISSING " in *" $4 "*) echo " not-installed";; *) echo " installed";; '
                  "esac",
    "apt-get": 'echo "apt-get $*" >>"$LOG"',
    "apt-cache": "exit 100",
    "sudo": 'echo sudo >>"$LOG"; exec "$@"',
    "cmake": 'test "$1" = --version && echo "cmake version $CMAKE" || echo cmake >>"$LOG"',
    "ninja": "",
    "python3": "",
}


class Prerequisites(unittest.TestCase):
    def dev(self, *arguments, missing="", cmake="3.25.1", system="Linux"):
        """Returns the result of the command, and the calls that would have changed something."""
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, script in TOOLS.items():
            (folder / name).write_text(f"#!/bin/sh\n{script}\n")
            (folder / name).chmod(0o755)
        log = folder / "log"
        log.touch()
        environment = {"PATH": f"{folder}:{os.environ['PATH']}", "LOG": str(log),
                       "MISSING": missing, "CMAKE": cmake, "SYSTEM": system}
        result = subprocess.run([ROOT / "dev", *arguments], env=environment, capture_output=True,
                                text=True, timeout=300, check=False)
        return result, log.read_text().splitlines()

    def test_build_needs_neither_root_nor_the_tools_of_the_tests(self):
        result, calls = self.dev("build", missing="nftables libcmocka-dev python3 cmake")
        self.assertEqual((result.returncode, set(calls)), (0, {"cmake"}), result.stderr)

    def test_only_missing_packages_are_installed(self):
        result, calls = self.dev("build", missing="libuv1-dev nftables")
        self.assertEqual(result.returncode, 0, result.stderr)
        (install,) = [call for call in calls if call.startswith("apt-get install")]
        self.assertRegex(install, r"install( --[a-z-]+)* libuv1-dev$")

    def test_list_of_packages_changes_nothing(self):
        for command, expected in ("demo", ["libuv1-dev"]), ("test", ["libuv1-dev", "nftables"]):
            result, calls = self.dev("--list-packages", command, missing="nftables libuv1-dev")
            self.assertEqual((result.returncode, result.stdout.split(), calls), (0, expected, []))

    def test_unfit_machine_is_refused_before_anything_is_installed(self):
        for message, arguments, machine in [
            ("apt-get install libuv1-dev", ["--no-install", "build"], {}),
            ("needs CMake 3.25", ["build"], {"cmake": "3.9.6"}),
            ("only on Linux", ["build"], {"system": "Darwin"}),
            ("./dev --list-packages build", ["build", "--list-packages"], {}),
            ("needs a command", ["--list-packages", "biuld"], {}),
        ]:
            with self.subTest(message):
                result, calls = self.dev(*arguments, missing="libuv1-dev", **machine)
                self.assertEqual((result.returncode, calls), (1, []))
                self.assertIn(message, result.stderr)


if __name__ == "__main__":
    unittest.main()
