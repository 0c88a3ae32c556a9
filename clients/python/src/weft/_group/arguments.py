"""The defaults and checks of a group's arguments."""

from __future__ import annotations

import inspect
import operator
import os
import re
import sys
from typing import SupportsIndex

from .._base.xxh3 import fastest_xxh3

SIZE_MAX = 64
_ARGUMENTS = sys.argv[1:]  # The program may remove its arguments before it opens a group.


def check_range(name: str, value: SupportsIndex, least: int, most: int) -> int:
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{name} is {value!r}, and must be an int") from None
    if not least <= number <= most:
        raise ValueError(f"{name} is {number}, and must be between {least} and {most}")
    return number


def size_from_environment() -> int:
    text = os.environ.get("WEFT_GROUP_SIZE")
    if text is None:
        raise ValueError("the group has no size, and WEFT_GROUP_SIZE is not set; pass a size, set "
                         "that variable, or start the program with `weft dev`")
    if not re.fullmatch("[0-9]+", text) or not 1 <= int(text) <= SIZE_MAX:
        raise ValueError(f"WEFT_GROUP_SIZE is {text!r}, and must be between 1 and {SIZE_MAX}")
    return int(text)


def identify_launch() -> str:
    """Returns the same hash as the C library (docs/internals/local.md, "Groups")."""
    job, launch = os.environ.get("WEFT_JOB"), 1
    for word in [job] if job else _ARGUMENTS or sys.argv[1:]:
        launch = (launch * 31 + fastest_xxh3()(os.fsencode(word))) % 2**64
    return str(launch)


def refuse_deferred(name: str) -> TypeError:
    return TypeError(f"{name} is an async function or a generator, whose body would never run; "
                     "pass an ordinary function")


def check_callback(name: str, function: object) -> None:
    if function is not None and not callable(function):
        raise TypeError(f"{name} is {function!r}, and must be a function")
    if (inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
            or inspect.isgeneratorfunction(function)):
        raise refuse_deferred(name)
