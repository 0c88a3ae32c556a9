"""Reports the uncaught exception that ends a program to the nodes of its workers.

An iterator cannot see an exception in the body of a plain `for` loop, and cannot tell it from a
`break`. The exception is therefore looked up when the interpreter exits, although the batches may
have been closed by then. The interpreter keeps only an exception of the main thread."""

from __future__ import annotations

import atexit
import os

from .. import _native
from .._base.threads import uncaught_exception
from .._protocol import describe

WATCHED_MAX = 256  # Beyond this many directories, the one that was opened first is forgotten.

_watched: dict[str, _native.Batches] = {}  # The latest batches of each directory.


def report(batches: _native.Batches, error: BaseException) -> None:
    batches.report_failure(describe(error).encode())


def watch(directory: str, batches: _native.Batches) -> None:
    _watched.pop(directory, None)
    _watched[directory] = batches
    for oldest in list(_watched)[:-WATCHED_MAX]:
        _watched.pop(oldest, None)


def forget(directory: str, batches: _native.Batches) -> None:
    """Notes that the program is done with the batches, so that a later crash is not theirs."""
    if _watched.get(directory) is batches:
        _watched.pop(directory, None)


def _report() -> None:
    if (error := uncaught_exception()) is not None:
        for batches in list(_watched.values()):
            report(batches, error)
            batches.stop()


atexit.register(_report)
os.register_at_fork(after_in_child=_watched.clear)
