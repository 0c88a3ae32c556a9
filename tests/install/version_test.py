"""Each file that repeats the version number must agree with the file VERSION."""

import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The first match of each pattern is the file's copy of the number.
COPIES = {
    "CHANGELOG.md": r"^## (\d\S*)",
    "clients/python/src/weft/__init__.py": r'^__version__ = "(.*)\+cluster"$',
    "clients/rust/Cargo.lock": r'^name = "weft"\nversion = "(.*)"$',
    "clients/rust/Cargo.toml": r'^version = "(.*)"$',
    "docs/examples/arrow/Cargo.lock": r'^name = "weft"\nversion = "(.*)"$',
    "packaging/debian/changelog": r"^weft \((.*)\)",
    "tests/bench/arrow/Cargo.lock": r'^name = "weft"\nversion = "(.*)"$',
    "tests/bench/timely/Cargo.lock": r'^name = "weft"\nversion = "(.*)"$',
}


class Version(unittest.TestCase):
    def test_copies_agree_with_the_version_file(self) -> None:
        version = (ROOT / "VERSION").read_text(encoding="ascii").strip()
        for name, pattern in COPIES.items():
            with self.subTest(name):
                text = (ROOT / name).read_text(encoding="utf-8")
                self.assertEqual(re.findall(pattern, text, re.MULTILINE)[:1], [version])


if __name__ == "__main__":
    unittest.main()
