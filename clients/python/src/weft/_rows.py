"""The syntax of CSV rows."""

from __future__ import annotations

import re

# Possible CSV delimiters, from the most to the least likely.
_DELIMITER_GROUPS = (b",\t;|", re.sub(rb'[\w\r\n" .-]', b"", bytes(range(128))), b" ", b"_.-")


def find_delimiters(line: bytes) -> bytes:
    """Returns the likely delimiters of a line, because a batch does not store its delimiter."""
    unquoted = set(re.sub(rb'(?<![A-Za-z0-9])(?:"[^"]*")+', b"", line))
    found = (bytes(sorted(unquoted.intersection(group))) for group in _DELIMITER_GROUPS)
    return next(filter(None, found), b",")


def row_pattern(delimiter: int) -> re.Pattern[bytes]:
    """Matches one CSV row. A quote opens a quoted field only at the start of a field. The
    alternatives exclude each other, so a match takes linear time."""
    quoted = rb'(?<![^\x%02x])"[^"]*(?:""[^"]*)*"(?!")' % delimiter
    stray = rb'(?<=[^\x%02x])"' % delimiter
    return re.compile(rb'[^"\r\n]*(?:(?:%b|%b)[^"\r\n]*)*\r?' % (quoted, stray))
