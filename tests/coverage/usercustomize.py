"""Records the lines of Weft's Python library that a process executes.

coverage.py installs this module, which Python then imports at every start. Each line is written
when it is first reached. The usual tools save their results at the exit, but the tests kill most
of their workers.
"""

import contextlib
import os
import sys
import threading
from types import FrameType
from typing import Any

LIBRARY = os.environ["COVERED_LIBRARY"]
OUTPUT = os.environ["COVERED_LINES"]

reached: set[tuple[str, int]] = set()


def trace_line(frame: FrameType, event: str, argument: object) -> Any:
    place = frame.f_code.co_filename, frame.f_lineno
    if place not in reached:
        reached.add(place)
        # A test may have used up the descriptors, and Python removes `open` while it exits.
        with contextlib.suppress(OSError, NameError), open(OUTPUT, "ab", buffering=0) as output:
            output.write(f"{place[0][len(LIBRARY) + 1:]}:{place[1]}\n".encode())
    return trace_line


def trace_call(frame: FrameType, event: str, argument: object) -> Any:
    return trace_line if frame.f_code.co_filename.startswith(LIBRARY) else None


threading.settrace(trace_call)
sys.settrace(trace_call)
