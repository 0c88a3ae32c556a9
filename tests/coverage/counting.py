"""Runs tests in the build of the preset "coverage", and reads which lines they have reached.

clang's counters live in a mapped file, so they survive when a test kills a process.
"""

import dataclasses
import os
import pathlib
import shutil
import subprocess
import sysconfig
from collections.abc import Iterator
from types import CodeType

ROOT = pathlib.Path(__file__).resolve().parents[2]
PYTHON_LIBRARY = ROOT / "clients/python/src"
# Each program has a pool of 200 files, so that two running processes rarely share their counters.
PROFILE_PATTERN = "%200m%c.profraw"


@dataclasses.dataclass
class File:
    name: str
    lines: dict[int, bool] = dataclasses.field(default_factory=dict)  # True if it was reached.
    branches: list[tuple[int, bool]] = dataclasses.field(default_factory=list)

    def unreached(self) -> list[int]:
        return [number for number, is_reached in self.lines.items() if not is_reached]


def run_tests(build: pathlib.Path, counts: pathlib.Path, arguments: list[str]) -> bool:
    """Runs ctest, and leaves its log and the counts in `counts`. Returns True if all tests pass."""
    shutil.rmtree(counts, ignore_errors=True)
    site = pathlib.Path(sysconfig.get_path("purelib", "posix_user", {"userbase": counts}))
    site.mkdir(parents=True)
    shutil.copy(pathlib.Path(__file__).with_name("usercustomize.py"), site)
    environment = {**os.environ, "LLVM_PROFILE_FILE": counts / PROFILE_PATTERN,
                   "PYTHONUSERBASE": counts, "COVERED_LIBRARY": build.resolve() / "python",
                   "COVERED_LINES": counts / "python"}
    with open(counts / "log", "wb") as log:
        return subprocess.run(
            ["ctest", "--test-dir", build, "-C", "full", "--timeout", "900", "--output-on-failure",
             *arguments],
            env=environment, stdout=log, stderr=log, check=False).returncode == 0


def read_c(build: pathlib.Path, *counts: pathlib.Path) -> list[File]:
    """Adds up the counts of these runs. Assertions are left out, as no test makes them fail."""
    merged = build / "merged.profdata"
    profiles = [path for folder in counts for path in folder.glob("*.profraw")]
    subprocess.run(["llvm-profdata", "merge", "--failure-mode=all", "-o", merged, *profiles],
                   check=True)
    # A program contains only the files that it calls, so the library and the tests add the others.
    others = [build / "libweft.so", *build.glob("python/weft/*.so"), *build.glob("tests/*_tests")]
    report = subprocess.check_output(
        ["llvm-cov", "export", "--format=lcov", "--skip-functions", f"--instr-profile={merged}",
         build / "weft", *(f"--object={path}" for path in others)], text=True)
    files: list[File] = []
    source: list[bytes] = []
    for line in report.splitlines():
        kind, _, value = line.partition(":")
        fields = value.split(",")
        if kind == "SF":
            files.append(File(os.path.relpath(value, ROOT)))
            source = pathlib.Path(value).read_bytes().splitlines()
        elif kind in ("DA", "BRDA") and b"assert(" in source[int(fields[0]) - 1]:
            continue
        elif kind == "DA":
            files[-1].lines[int(fields[0])] = fields[1] != "0"
        elif kind == "BRDA":
            files[-1].branches.append((int(fields[0]), fields[3] not in ("0", "-")))
    return files


def executable_lines(code: CodeType) -> Iterator[int]:
    yield from (line for _, _, line in code.co_lines() if line)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from executable_lines(constant)


def read_python(counts: pathlib.Path) -> Iterator[File]:
    with open(counts / "python", encoding="utf-8") as lines:
        reached = set(lines)
    for path in sorted(PYTHON_LIBRARY.rglob("*.py")):
        numbers = executable_lines(compile(path.read_bytes(), path, "exec"))
        module = path.relative_to(PYTHON_LIBRARY)
        yield File(os.path.relpath(path, ROOT),
                   {number: f"{module}:{number}\n" in reached for number in numbers})
