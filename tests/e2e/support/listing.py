"""Lists the classes of end-to-end tests for CMake, which runs each class as one ctest test.

Each line of the output contains a file's name, a class's name, the class's cost, "serial" or
"parallel", and the tools that the class needs. A module names its tools in a list called NEEDS, and
also needs the tools of every module from which it imports a class or function. `./dev test` knows
how to fetch each tool.

The cost is the class's `usual_seconds`. Classes that take more than half a minute set it, so that
they start first. A class that sets `runs_alone` is serial.
"""

import importlib
import inspect
import pathlib
import types
import unittest

FOLDER = pathlib.Path(__file__).resolve().parents[1]


def needs_of(module: types.ModuleType) -> list[str]:
    used = {module, *map(inspect.getmodule, vars(module).values())}
    return sorted({tool for each in used for tool in getattr(each, "NEEDS", ())})


def classes_of(module: types.ModuleType) -> list[type[unittest.TestCase]]:
    """Returns the classes that the module defines and that have tests, even if inherited."""
    return [value for value in vars(module).values()
            if inspect.isclass(value) and issubclass(value, unittest.TestCase)
            and value.__module__ == module.__name__
            and unittest.defaultTestLoader.getTestCaseNames(value)]


def main() -> None:
    for path in sorted(FOLDER.glob("*_test.py")):
        module = importlib.import_module(path.stem)
        for test in classes_of(module):
            print(path.stem, test.__name__, getattr(test, "usual_seconds", 0),
                  "serial" if getattr(test, "runs_alone", False) else "parallel", *needs_of(module))


if __name__ == "__main__":
    main()
