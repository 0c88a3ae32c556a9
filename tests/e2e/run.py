#!/usr/bin/env python3
"""Runs end-to-end tests, and skips the tests that this machine cannot run.

usage: [WEFT=PROGRAM] run.py FOLDER.FILE[.CLASS[.TEST]]...

The path of a file selects all of its tests. The program is build/release/weft by default.
The exit code is 77 if all tests were skipped.
"""

import os
import pathlib
import signal
import sys
import unittest

from support import machine, released
from support.listing import FOLDER, load


def dotted(argument):
    if "/" not in argument and not argument.endswith(".py"):
        return argument
    path = pathlib.Path(argument).resolve()
    if not path.is_file() or path.parent.parent != FOLDER:
        sys.exit(f"{argument} is not a file of end-to-end tests\n\n{__doc__}")
    return f"{path.parent.name}.{path.stem}"


class Result(unittest.TextTestResult):
    """Permits release 0.16 only to a test that declares it, because that decides where it runs."""

    def startTest(self, test):
        released.is_permitted = released.V0_16 in machine.needs_of(test)
        super().startTest(test)

    def stopTest(self, test):
        super().stopTest(test)
        released.is_permitted = False


def main(names):
    os.environ.update(LC_ALL="C.UTF-8", LANGUAGE="")  # Tests compare the output of other programs.
    # A shell ignores SIGINT in a background job, and the tests' programs would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    tests = [test for test in load(names) if machine.can_run(machine.needs_of(test))]
    if not tests:
        return 77
    if machine.has("network"):
        machine.isolate_network()
    released.is_permitted = False
    result = unittest.TextTestRunner(verbosity=0, resultclass=Result).run(unittest.TestSuite(tests))
    for _, reason in result.skipped:
        machine.report_skip(reason)
    print(f"processor time: {sum(os.times()[:4]):.1f} s")  # tests/summary.awk reads this line.
    return 0 if result.wasSuccessful() else 1


if __name__ == "__main__":
    sys.exit(main([dotted(argument) for argument in sys.argv[1:]]) if sys.argv[1:] else __doc__)
