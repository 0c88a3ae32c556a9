"""Ends a child process that the user's function has forked, when the child leaves that function.

The child has a copy of only one thread of the worker, and no connections. It would otherwise
continue with the worker's loop, or wait for ever for the other threads."""

from __future__ import annotations

import contextlib
import os
import sys
import traceback
from typing import Callable, NoReturn, Optional, TypeVar

_Result = TypeVar("_Result")


def call_in_parent(function: Callable[..., _Result], *arguments: object) -> _Result:
    """Calls the function, but returns or raises only in the process that has made the call."""
    pid = os.getpid()
    try:
        result = function(*arguments)
    except BaseException as error:
        if os.getpid() != pid:
            _exit(error)
        raise
    if os.getpid() != pid:
        _exit(None)
    return result


def _exit(error: Optional[BaseException]) -> NoReturn:
    """Exits with the code and the output of a Python program that has ended with this error."""
    code = error.code if isinstance(error, SystemExit) else error
    try:
        if isinstance(code, BaseException):
            traceback.print_exception(type(code), code, code.__traceback__)
        elif not isinstance(code, (int, type(None))):
            print(code, file=sys.stderr)
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(Exception):
                stream.flush()
    finally:
        os._exit(code & 0xFF if isinstance(code, int) else int(code is not None))
