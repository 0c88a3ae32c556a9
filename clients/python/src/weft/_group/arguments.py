"""The checks and conversions of a group's arguments and callbacks."""

from __future__ import annotations

import array
import operator
import os
import sys
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Callable, Optional

from .._base.buffers import view_of

RECORD_BYTES = 64 * 1024  # The size of the longest record.

_ARGUMENTS = sys.argv[1:]  # The program may remove its arguments before it opens a group.
# The values of enum weft_type, by the type code and the size of an array's items.
_TYPES = {("q", 8): 1, ("l", 8): 1, ("f", 4): 2, ("d", 8): 3}


def launch_arguments() -> bytes:
    return b"".join(os.fsencode(word) + b"\0" for word in _ARGUMENTS or sys.argv[1:])


def copy_record(record: object) -> bytes:
    if isinstance(record, str) and len(record) <= RECORD_BYTES:
        return record.encode()
    return view_of(record, "a record", RECORD_BYTES).tobytes()


def _array_of_number(number: Any) -> array.array[Any]:
    if isinstance(number, float):
        return array.array("d", [number])
    if not hasattr(number, "__index__"):
        raise TypeError("allreduce() needs an int, a float, an array.array or a NumPy array, not "
                        f"{type(number).__name__}")
    if not -2**63 <= operator.index(number) < 2**63:
        raise ValueError(f"{number} does not fit into an int64")
    return array.array("q", [number])


def array_to_reduce(values: Any) -> tuple[Any, int]:
    """Returns `values`, or a new array if it is a single number, and the type of the items."""
    # A program that has one of NumPy's values has imported it.
    numpy = None if type(values) in (int, float) else sys.modules.get("numpy")
    if numpy and isinstance(values, numpy.bool_):
        values = bool(values)
    if numpy and isinstance(values, (numpy.floating, numpy.int64)):
        values = numpy.array([values])
    if numpy and isinstance(values, numpy.ndarray):
        if hasattr(values, "mask"):
            raise TypeError("allreduce() would ignore the array's mask; pass values.filled()")
        code = values.dtype.char if values.dtype.isnative else ""
    else:
        if not isinstance(values, array.array):
            values = _array_of_number(values)
        code = values.typecode
    if (code, values.itemsize) not in _TYPES:
        raise TypeError("allreduce() needs values of int64, float32 or float64, not of the type "
                        f"'{getattr(values, 'dtype', code)}'; convert them first")
    return values, _TYPES[code, values.itemsize]


def _refuse_deferred(name: str) -> TypeError:
    return TypeError(f"{name} is an async function or a generator, whose body would never run; "
                     "pass an ordinary function")


def check_callback(name: str, function: object) -> None:
    if function is None:
        return
    if not callable(function):
        raise TypeError(f"{name} is {function!r}, and must be a function")
    import inspect

    if (inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
            or inspect.isgeneratorfunction(function)):
        raise _refuse_deferred(name)


def check_result(result: object) -> None:
    """A lambda or a decorator can hide an async function from `check_callback`."""
    if type(result) in (CoroutineType, GeneratorType, AsyncGeneratorType):
        raise _refuse_deferred("on_record")


def report_wait(on_wait: Optional[Callable[[str], object]], text: str,
                sees_other_launch: int) -> None:
    if on_wait is not None:
        on_wait(text)
    elif sees_other_launch:
        import logging

        logging.getLogger("weft").warning("%s", text)


def encode_reason(reason: object) -> bytes:
    """Converts the text or the exception with which a member aborts."""
    if isinstance(reason, BaseException):
        import traceback

        reason = " ".join("".join(traceback.format_exception_only(type(reason), reason)).split())
    return str(reason).replace("\0", " ").encode(errors="replace")
