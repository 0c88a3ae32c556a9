"""The defaults, checks and order of the arguments that programs pass."""

from __future__ import annotations

import functools
import operator
from typing import Any, Callable, Sequence, SupportsIndex, TypeVar, cast

MAX_BYTES = 4 << 30  # The default limit for the size of the unprocessed batches.
# The default commit interval. Commits that follow each other without a pause take the processor
# away from the programs, whose batches then wait longer than this pause.
INTERVAL_S = 0.007
INTERVAL_MAX_S = 3600  # The longest commit interval.

_Method = TypeVar("_Method", bound=Callable[..., Any])

TIMEOUT_FIRST = ("timeout", "on_mark", "on_outcome", "name")
TIMEOUT_LAST = ("on_mark", "on_outcome", "timeout", "name")
_SHARED = 4  # The parameters `self`, `stage`, `key` and `sinks` precede both orders.


def check_number(name: str, value: object, least: int) -> int:
    if not isinstance(value, int):
        raise TypeError(f"{name} is {value!r}, and must be an int")
    if value < least:
        raise ValueError(f"{name} is {value}, and must be {least} or more")
    return value


def check_range(name: str, value: SupportsIndex, least: int = 0, most: int = 2**64 - 1) -> int:
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{name} is {value!r}, and must be an integer") from None
    if not least <= number <= most:
        raise ValueError(f"{name} is {number}, and must be between {least} and {most}")
    return number


def interval_ms_of(seconds: object) -> int:
    """Converts `commit_interval`. The shortest interval, 1 ms, means as soon as possible."""
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise TypeError(f"commit_interval is {seconds!r}, and must be a number of seconds")
    if not 0 <= seconds <= INTERVAL_MAX_S:
        raise ValueError(f"commit_interval is {seconds}, and must be between 0 and "
                         f"{INTERVAL_MAX_S} seconds")
    return max(1, round(seconds * 1000))


def check_text(text: str) -> str:
    """Rejects anything but a str, which JSON would otherwise encode without complaint."""
    if not isinstance(text, str):
        raise TypeError(f"expected a str, not {type(text).__name__}")
    return text


def to_bytes(value: object, what: str = "a record") -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError(f"{what} must be bytes or str, not {type(value).__name__}")


def _fits(order: Sequence[str], values: Sequence[object], keywords: dict[str, Any]) -> bool:
    return len(values) <= len(order) and all(
        name not in keywords and (value is None or callable(value) == name.startswith("on_"))
        for name, value in zip(order, values))


def either_order(declared: Sequence[str], other: Sequence[str]) -> Callable[[_Method], _Method]:
    """Applies the other order to a call whose arguments fit only that order.

    After `sinks`, the blocking `Node.source` declares `timeout`, `on_mark` and `on_outcome`,
    whereas the asyncio client declares `timeout` last. Programs rely on both orders. A timeout is
    never a function, so the arguments themselves show which order a call uses."""

    def decorate(method: _Method) -> _Method:
        @functools.wraps(method)
        def call(*arguments: Any, **keywords: Any) -> Any:
            values = arguments[_SHARED:]
            if not _fits(declared, values, keywords) and _fits(other, values, keywords):
                return method(*arguments[:_SHARED], **dict(zip(other, values)), **keywords)
            return method(*arguments, **keywords)

        return cast(_Method, call)

    return decorate
