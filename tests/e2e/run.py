#!/usr/bin/env python3
"""Runs end-to-end tests, and skips the tests that this machine cannot run.

usage: [WEFT=PROGRAM] run.py FOLDER.FILE[.CLASS[.TEST]]...

The program is build/release/weft by default. The exit code is 77 if all tests were skipped.
"""

import os
import sys
import unittest

from support import machine
from support.listing import load


def main(names):
    os.environ.update(LC_ALL="C.UTF-8", LANGUAGE="")  # Tests compare the output of other programs.
    tests = [test for test in load(names) if machine.can_run(machine.needs_of(test))]
    if not tests:
        return 77
    if machine.has("network"):
        machine.isolate_network()
    result = unittest.TextTestRunner(verbosity=0).run(unittest.TestSuite(tests))
    for _, reason in result.skipped:
        machine.report_skip(reason)
    return 0 if result.wasSuccessful() else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]) if sys.argv[1:] else __doc__)
