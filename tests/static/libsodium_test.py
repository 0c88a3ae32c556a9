#!/usr/bin/env python3
"""Checks which libsodium packaging/static/build chooses, with pretended downloads and compilers."""

import os
import pathlib
import platform
import shutil
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
STABLE = "1.0.18-1"
# The changelog of a pretended source package contains only its version.
FILES = {
    "docker/debian.sh": "",
    "packaging/static/apt.sh": f"""
        print_apt_source() {{ :; }}
        create_private_apt() {{ mkdir "$1"; }}
        private_apt() {{ mkdir -p source/debian; echo {STABLE} >source/debian/changelog; }}""",
    "packaging/static/libsodium": """
        test -n "$FORKY" || exit 1
        mkdir -p "$1/debian" "$1/src/libsodium/crypto_aead/aegis128l"
        echo "$FORKY" | tee "$1/debian/changelog" """,
    "bin/dpkg-parsechangelog": 'cat "$2"',
    "bin/dpkg-deb": """
        test "$1" = --extract || exit 0
        mkdir -p "$3/usr/lib/musl" && touch "$3/usr/lib/musl/musl-gcc.specs" """,
    f"bin/{platform.machine()}-linux-gnu-gcc": "",
    # The script is stopped when it builds the executable.
    "bin/cmake": """
        case $* in
        *"--target test_libsodium") exit "$TESTS_STATUS" ;;
        *"--target weft") sed -n 's/^libsodium //p' build/static/versions >linked; exit 1 ;;
        esac""",
}


@unittest.skipUnless(shutil.which("dpkg"), "the test needs the program dpkg")
class Choice(unittest.TestCase):
    def setUp(self):
        self.tree = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, script in FILES.items():
            path = self.tree / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"#!/bin/sh\n{script}\n")
            path.chmod(0o755)
        shutil.copy(ROOT / "packaging/static/build", self.tree / "packaging/static")

    def build(self, forky, passes=True, release=False):
        """Returns the version that the notices would name, or None, and the script's messages."""
        linked = self.tree / "linked"
        for stale in linked, self.tree / "build/static/versions":
            stale.unlink(missing_ok=True)
        environment = {"PATH": f"{self.tree}/bin:{os.environ['PATH']}", "FORKY": forky,
                       "TESTS_STATUS": "0" if passes else "1", "DEV_RELEASE": str(release).lower()}
        result = subprocess.run([self.tree / "packaging/static/build", platform.machine()],
                                env=environment, capture_output=True, text=True, timeout=300,
                                check=False)
        return linked.read_text().strip() if linked.exists() else None, result.stderr

    def test_later_version_that_passes_is_used(self):
        for version in "1.0.22-2", "1.0.23-1", "1.0.100-1", "1.1.0+dfsg-1":
            self.assertEqual(self.build(version, release=True), (version, ""))

    def test_unfit_version_is_replaced_with_a_warning_and_stops_a_release(self):
        for forky, passes, cause in [("1.0.23-1", False, "fails its known-answer tests"),
                                     ("1.0.21-1", True, "1.0.22 or later"),
                                     ("", True, "1.0.22 or later")]:
            for release, expected in (False, STABLE), (True, None):
                with self.subTest(forky=forky, release=release):
                    version, messages = self.build(forky, passes, release)
                    self.assertEqual(version, expected, messages)
                    self.assertIn(cause, messages)

    def test_objects_are_kept_only_for_the_same_version(self):
        self.build("1.0.22-2")
        compiled = self.tree / "build/static" / platform.machine() / "object.o"
        compiled.parent.mkdir()
        compiled.touch()
        self.build("1.0.22-2")
        self.assertTrue(compiled.exists())
        self.build("1.0.23-1")
        self.assertFalse(compiled.exists())


if __name__ == "__main__":
    unittest.main()
