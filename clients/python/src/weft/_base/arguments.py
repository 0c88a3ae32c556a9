"""The defaults and checks of the arguments that all exactly-once workers accept."""

from __future__ import annotations

import operator
from typing import SupportsIndex

MAX_BYTES = 4 << 30  # The default limit for the size of the unprocessed batches.
# The default commit interval. Commits that follow each other without a pause take the processor
# away from the programs, whose batches then wait longer than this pause.
INTERVAL_S = 0.007
INTERVAL_MAX_S = 3600  # The longest commit interval.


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
