"""Rejects records that a sink would write as two. clients/c/sources_sinks/separators.h has the
rule."""

import re
from codecs import BOM_UTF8

from . import wire

LINE_FEED, NUL = b"\n\0"  # Searching bytes for an integer is the fastest way.
_QUOTED_OR_ESCAPED = re.compile(
    rb'(?<![^,;\t|]) *"[^"]*(?:""[^"]*)*"[ \r]*(?![^,;\t|])|\\[\\\n]')


def announced(flags: int) -> tuple[int, ...]:
    """Returns the separators that the flags of a GRANT announce."""
    return tuple(byte for flag, byte in ((wire.LINES, LINE_FEED), (wire.NULS, NUL)) if flags & flag)


def check(record: bytes, separator: int) -> None:
    """Raises ValueError if the separator would split the record."""
    if separator == NUL and NUL in record:
        raise ValueError("a record contains a NUL, so a sink with --null would split it; remove or "
                         "encode the NUL, or run the sinks without --null")
    if separator == LINE_FEED and LINE_FEED in _QUOTED_OR_ESCAPED.sub(
            b"", record.removeprefix(BOM_UTF8)):
        raise ValueError("a record contains a line feed, so a sink that writes lines would split "
                         "it; remove or encode the line feed, or run the sinks with --null")
