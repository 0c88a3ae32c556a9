#!/usr/bin/env python3
"""Checks what ./dev installs, on a pretended machine whose tools only log their arguments."""

import os
import pathlib
import shutil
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


# These replace the download and the build of libsodium. $BROKEN names the step that fails, and an
# interrupted step reports an ordinary failure, as apt-get does.
STEP = """
    echo "$step" >>"$LOG"
    if [ "$INTERRUPTED" = "$step" ]; then trap 'exit 100' INT; kill -INT 0; fi
    [ "$BROKEN" != "$step" ] || exit 1
"""
LIBSODIUM_FILES = {
    "packaging/install": 'echo install >>"$LOG"',
    "packaging/static/libsodium": f"""step=fetch {STEP}
        mkdir -p "$1/debian" "$1/test/default" "$1/src/libsodium/.libs"
        touch "$1/LICENSE" "$1/debian/copyright" "$1/src/libsodium/.libs/libsodium.a"
        ln -s /bin/true "$1/configure" """,
    "bin/make": f"""step=make {STEP}
        cd "$2" && shift 4
        for name; do ln -s "$(command -v known-answer-test)" "$name"; done""",
    "bin/known-answer-test": f"step=test {STEP}",
    "bin/apt-get": f"step=apt-get {STEP}",
    "bin/cmake": 'test "$1" = --version && echo "cmake version 3.25.1" || echo "$*" >>"$LOG"',
    "bin/pkg-config": 'test -n "$SYSTEM_HAS_AEGIS"',
    "bin/dpkg-parsechangelog": 'echo "${FORKY:-1.0.22-2}"',
    "bin/dpkg-source": "",
}


@unittest.skipUnless(shutil.which("dpkg"), "the test needs the program dpkg")
class Libsodium(unittest.TestCase):
    """Checks which libsodium ./dev install links, in a copy of the scripts."""

    def setUp(self):
        self.tree = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "with a space")
        scripts = {f"bin/{name}": script for name, script in TOOLS.items()} | LIBSODIUM_FILES
        for name, script in scripts.items():
            path = self.tree / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"#!/bin/sh\n{script}\n")
            path.chmod(0o755)
        (self.tree / "packaging/debian").mkdir()
        for name in ("dev", "packaging/prerequisites.sh", "packaging/libsodium",
                     "packaging/debian/changelog"):
            shutil.copy(ROOT / name, self.tree / name)

    def dev(self, *arguments, **variables):
        """Returns the result of the command, and the steps that it has taken."""
        log = self.tree / "log"
        log.write_text("")
        environment = {"PATH": f"{self.tree}/bin:{os.environ['PATH']}", "LOG": str(log),
                       "SYSTEM": "Linux", **variables}
        # In a session of its own, an interrupt reaches only the command. A test that was started in
        # the background would otherwise pass on that it ignores the signal.
        result = subprocess.run(["env", "--default-signal=INT", self.tree / "dev", *arguments],
                                env=environment, capture_output=True, text=True, timeout=300,
                                check=False, start_new_session=True)
        return result, log.read_text().splitlines()

    def install(self, program, **variables):
        """Checks which target is installed. Returns the messages and the steps."""
        result, steps = self.dev("install", **variables)
        self.assertEqual((result.returncode, steps[-1]), (0, "install"), result.stderr)
        self.assertIn(f"--target {program} ", steps[-2])
        self.assertEqual("WEFT_BUNDLED_SODIUM" in steps[-3], program == "weft_bundled")
        return result.stderr, steps

    def test_library_is_fetched_once_for_each_release(self):
        self.assertIn("test", self.install("weft_bundled")[1])
        self.assertFalse({"fetch", "make"} & set(self.install("weft_bundled")[1]))
        (self.tree / "packaging/debian/changelog").write_text("the next release")
        self.assertIn("fetch", self.install("weft_bundled")[1])

    def test_system_library_is_used_if_it_is_chosen_or_has_aegis(self):
        self.install("weft_bundled")
        for variables in {"DEV_SYSTEM_LIBSODIUM": "true"}, {"SYSTEM_HAS_AEGIS": "yes"}:
            messages, steps = self.install("weft", MISSING="dpkg-dev", **variables)
            self.assertEqual((messages, len(steps)), ("", 3))

    def test_misspelled_choice_is_refused(self):
        result, steps = self.dev("install", DEV_SYSTEM_LIBSODIUM="yes")
        self.assertEqual((result.returncode, steps), (1, []))

    def test_build_fetches_nothing(self):
        result, steps = self.dev("build", MISSING="dpkg-dev")
        self.assertEqual((result.returncode, len(steps)), (0, 2))
        self.assertIn("--target weft ", steps[-1])

    def test_unfit_library_is_replaced_with_a_warning_and_stops_a_release(self):
        for cause, variables in [("cannot fetch", {"BROKEN": "fetch"}),
                                 ("cannot build", {"BROKEN": "make"}),
                                 ("fails its known-answer test", {"BROKEN": "test"}),
                                 ("1.0.22 or later", {"FORKY": "1.0.21-1"})]:
            with self.subTest(cause):
                self.assertRegex(self.install("weft", **variables)[0], f"warning: .*{cause}")
                result, steps = self.dev("install", DEV_RELEASE="true", **variables)
                self.assertEqual(result.returncode, 1)
                self.assertNotIn("install", steps)

    def test_user_who_cannot_install_the_tools_gets_the_system_library(self):
        (self.tree / "packaging/static/libsodium").write_text("#!/bin/sh\nexit 1\n")
        messages, steps = self.install("weft", MISSING="dpkg-dev", BROKEN="apt-get")
        self.assertIn("apt-get", steps)
        self.assertIn("warning", messages)

    def test_tools_are_listed_and_required_only_if_the_library_is_wanted(self):
        for variables, listed in ({}, ["dpkg-dev"]), ({"DEV_SYSTEM_LIBSODIUM": "true"}, []):
            result, steps = self.dev("--list-packages", "install", MISSING="dpkg-dev", **variables)
            self.assertEqual((result.stdout.split(), steps), (listed, []))
            result, steps = self.dev("--no-install", "install", MISSING="dpkg-dev", **variables)
            self.assertEqual(result.returncode, 1 if listed else 0)
            self.assertNotIn("apt-get", steps)

    def test_interrupt_installs_nothing_and_is_not_remembered(self):
        for step in "apt-get", "fetch", "make":
            result, steps = self.dev("install", MISSING="dpkg-dev", INTERRUPTED=step)
            self.assertEqual((result.returncode, steps[-1]), (130, step), result.stderr)
            self.assertNotIn("warning", result.stderr)
        self.assertIn("fetch", self.install("weft_bundled")[1])


if __name__ == "__main__":
    unittest.main()
