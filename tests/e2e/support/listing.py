"""Lists the end-to-end tests for CMake, which runs each class as one ctest test.

Each line of the output has these fields, separated by "|": the name for ctest, the cost, the labels
and the arguments for run.py. The cost is the class's `usual_seconds`. Classes that take more than
half a minute set it, so that they start first. A class that sets `is_release_check` is omitted,
because .ci/release runs it.
"""

import collections
import pathlib
import sys
import unittest

from support import machine

FOLDER = pathlib.Path(__file__).resolve().parents[1]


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


def main():
    modules = [".".join(path.relative_to(FOLDER).with_suffix("").parts)
               for path in sorted(FOLDER.rglob("*_test.py"))]
    groups = collections.defaultdict(list)
    for test in load(modules):
        if not getattr(test, "is_release_check", False):
            groups[type(test)].append(test)
    for cls, tests in groups.items():
        folder, _, file = cls.__module__.rpartition(".")
        tools = {machine.NEEDS[name].tool for test in tests for name in machine.needs_of(test)}
        labels = [folder, *(f"tool:{tool}" for tool in sorted(tools) if tool)]
        print(f"e2e_{file}_{cls.__name__}", getattr(cls, "usual_seconds", 0), " ".join(labels),
              " ".join(test.id() for test in tests), sep="|")


if __name__ == "__main__":
    main()
