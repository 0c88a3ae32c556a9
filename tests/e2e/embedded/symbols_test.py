"""What the embedded library imports and exports. symbols.ini lists what is allowed, and why."""

import configparser
import fnmatch
import pathlib
import re
import subprocess
import unittest
from collections.abc import Iterable

from support import BUILD, ROOT

LIST = pathlib.Path(__file__).with_name("symbols.ini")
FROM_COMPILER = re.compile(r"_GLOBAL_OFFSET_TABLE_|__dso_handle|__(start|stop)_"
                           r"|__(aarch64|asan|gcov|llvm|sanitizer|stack_chk|tsan|ubsan)_")
# The C library's headers replace some functions by variants, such as __memcpy_chk and open64.
VARIANT = re.compile(r"__(\w+?)(?:64)?_(?:chk|2)|__(?:isoc\d+|xpg)_(\w+)|([a-z]+)64")
NODE_LIBRARY = re.compile(r"XXH|ZSTD_(?!trace_)|deflate|(crypto|ini|json|randombytes|sodium|uv)_")


def run_nm(*arguments: str) -> str:
    return subprocess.run(["nm", "--portability", *arguments], cwd=BUILD, check=True,
                          capture_output=True, text=True).stdout


def symbols(*arguments: str) -> set[str]:
    lines = run_nm(*arguments).splitlines()
    names = {line.split()[0].partition("@")[0] for line in lines if not line.endswith(":")}
    return {name for name in names if not FROM_COMPILER.match(name)}


def plain_name(symbol: str) -> str:
    found = VARIANT.fullmatch(symbol)
    return found[found.lastindex] if found and found.lastindex else symbol


def unlisted(names: Iterable[str], *sections: str) -> list[str]:
    entries = configparser.ConfigParser(delimiters=["="])
    entries.read(LIST, encoding="utf-8")
    patterns = [pattern for section in sections for value in entries[section].values()
                for pattern in value.split()]
    return sorted(name for name in names
                  if not any(fnmatch.fnmatchcase(plain_name(name), each) for each in patterns))


def users_of(symbol: str) -> str:
    archives = (path.name for path in pathlib.Path(BUILD).glob("libweft_*.a"))
    listing = run_nm("--print-file-name", "--undefined-only", *archives)
    return ", ".join(re.findall(rf"\[(\S+)\.o\]: {symbol} ", listing))


class Symbols(unittest.TestCase):
    def test_every_import_is_listed_with_its_reason(self) -> None:
        imports = symbols("--undefined-only", "node.o", "libweft.o")
        self.assertLessEqual({"uv_run", "epoll_wait"}, imports)
        new = unlisted(imports, "independent", "process", "exports")
        if new:
            self.fail(f"check these imports, and add them to {LIST}:\n" +
                      "\n".join(f"  {name} in {users_of(name)}" for name in new))

    def test_import_that_depends_on_the_process_is_noticed(self) -> None:
        names = ["__printf_chk", "chdir", "setlocale", "setrlimit64", "sigaction", "strtok",
                 "uv_default_loop", "uv_signal_start"]
        self.assertEqual(unlisted([*names, "__memcpy_chk", "open64"], "independent", "process"),
                         names)

    def test_only_public_functions_are_exported(self) -> None:
        header = pathlib.Path(ROOT, "embedded/weft_embedded.h").read_text(encoding="utf-8")
        declared = set(re.findall(r"(?m)^(?![ /]|typedef).*?\b(weft_\w+)\(", header))
        shared = symbols("--dynamic", "--defined-only", "libweft-embedded.so") - {"WEFT_0"}
        self.assertEqual(shared, declared)
        for name in "libweft-embedded.a", "libweft-embedded-bare.a":
            exports = symbols("--extern-only", "--defined-only", name)
            self.assertLess(declared, exports)
            self.assertEqual(unlisted(exports, "exports"), [])

    def test_libraries_of_the_node_cannot_be_replaced_by_those_of_a_program(self) -> None:
        """Debian's archive of libuv cannot be part of a shared library."""
        if not pathlib.Path("/etc/debian_version").exists():
            self.skipTest("only Debian is known to have the archives of all libraries")
        static = symbols("--undefined-only", "libweft-embedded.a")
        shared = symbols("--dynamic", "--undefined-only", "libweft-embedded.so")
        imports = static | {name for name in shared if not name.startswith("uv_")}
        self.assertEqual(sorted(filter(NODE_LIBRARY.match, imports)), [])

    def test_notices_cover_every_library_of_the_archive(self) -> None:
        notices = pathlib.Path(BUILD, "libweft-embedded.txt").read_text(encoding="utf-8")
        flags = pathlib.Path(BUILD, "libweft-embedded.flags").read_text(encoding="utf-8").split()
        sections = dict(re.findall(r"(?ms)^======== (\S+)[^\n]*=\n(.*?)(?=^======== |\Z)", notices))
        for name, flag in (("libuv", "-luv"), ("inih", "-linih"), ("libzstd", "-lzstd"),
                           ("libxxhash", "-lxxhash"), ("json-c", "-ljson-c"),
                           ("libsodium", "-lsodium"), ("zlib", "-lz")):
            if flag not in flags:
                self.assertIn("Copyright", sections[name])
