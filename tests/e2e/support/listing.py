"""Lists the end-to-end tests for CMake, which runs each class as one ctest test.

Each line of the output has these fields, separated by "|": the name for ctest, the set, the cost,
the slots, the labels and the arguments for run.py. The tests that basic.txt names form the set
`basic`, and most others the set `extended`. The set `release`, which only .ci/release runs, has the
classes that set `is_release_check`, and the tests that are decorated with `release_check`. A class
with tests in several sets becomes one ctest test for each.

The cost is the class's `usual_seconds`. Classes that take longer than most set it, so that
they start first. A class that sets `needs_idle_machine` is omitted; .ci/release runs it alone.

./dev gives ctest six slots for each processor, and most tests take one. A class that keeps a
processor busy sets `slots`, so that fewer tests run beside it.
"""

import collections
import importlib.machinery
import pathlib
import sys
import unittest

from support import machine
from support.released import V0_16

FOLDER = pathlib.Path(__file__).resolve().parents[1]
TOO_COSTLY_FOR_BASIC = {"browser", "prometheus", "readers", V0_16}


class StandIns:
    """Imports mocks in place of Python's library, because CMake lists the tests before it has built
    the extension."""

    def find_spec(self, name, *_):
        if name.split(".")[0] == "weft":
            return importlib.machinery.ModuleSpec(name, self, is_package=True)
        return None

    def create_module(self, spec):
        from unittest import mock  # It imports asyncio, which would slow down each start of run.py.

        return mock.MagicMock(__path__=[], __spec__=spec, __name__=spec.name)

    def exec_module(self, module):
        pass


def flatten(suite):
    for item in suite:
        yield from flatten(item) if isinstance(item, unittest.TestSuite) else [item]


def load(names):
    """Returns the tests with these names. Exits if a name is wrong or a module cannot be loaded."""
    loader = unittest.TestLoader()
    tests = list(flatten(loader.loadTestsFromNames(names)))
    if loader.errors or not tests:
        sys.exit("\n".join(loader.errors) or f"there are no tests in {names}")
    return tests


def basic_ids():
    lines = (FOLDER / "basic.txt").read_text(encoding="utf-8").splitlines()
    tests = load([line for line in lines if line and not line.startswith("#")])
    for test in tests:
        for name in machine.needs_of(test) & TOO_COSTLY_FOR_BASIC:
            sys.exit(f"remove {test.id()} from basic.txt: it needs {machine.NEEDS[name].what}")
    return {test.id() for test in tests}


def set_of(test, basic):
    if test.id() in basic:
        return "basic"
    if any(getattr(owner, "is_release_check", False) for owner in (test, machine.method_of(test))):
        return "release"
    return "extended"


def slots_of(cls, test_set, tools):
    # PostgreSQL and its workers compute much more than nodes do.
    return getattr(cls, "slots", 2 if "postgresql" in tools and test_set != "basic" else 1)


def main():
    sys.meta_path.insert(0, StandIns())
    modules = [f"{path.parent.name}.{path.stem}" for path in sorted(FOLDER.glob("*/*_test.py"))]
    for path in FOLDER.glob("*_test.py"):
        sys.exit(f"move {path} into the folder of its subject")
    basic = basic_ids()
    groups = collections.defaultdict(list)
    for test in load(modules):
        if not getattr(test, "needs_idle_machine", False):
            groups[type(test), set_of(test, basic)].append(test)
    for (cls, test_set), tests in groups.items():
        folder, file = cls.__module__.split(".")
        is_split = sum(other is cls for other, _ in groups) > 1
        suffix = f"_{test_set}" if is_split and test_set != "extended" else ""
        arguments = [test.id() for test in tests]
        tools = {machine.NEEDS[name].tool for test in tests for name in machine.needs_of(test)}
        labels = [f"e2e/{folder}", *(f"tool:{tool}" for tool in sorted(tools) if tool)]
        print(f"e2e_{file}_{cls.__name__}{suffix}", test_set, getattr(cls, "usual_seconds", 0),
              slots_of(cls, test_set, tools), " ".join(labels), " ".join(arguments), sep="|")


if __name__ == "__main__":
    main()
