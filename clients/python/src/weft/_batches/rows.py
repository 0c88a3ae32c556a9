"""The syntax of CSV rows: checks that a record is one row, and converts its quoting to RFC 4180.

`weft send --csv` accepts more than RFC 4180 (see base/text/csv.h): spaces around a quoted
field, quotes in an unquoted field, and escape characters. Libraries disagree about such rows, and
agree about their standard form."""

from __future__ import annotations

import functools
import itertools
import re
from codecs import BOM_UTF8
from typing import Optional

from .._protocol import WeftError

# Possible CSV delimiters, from the most to the least likely.
_DELIMITER_GROUPS = (b",\t;|", re.sub(rb'[\w\r\n" .-]', b"", bytes(range(128))), b" ", b"_.-")
_QUOTED = rb'"[^"]*(?:""[^"]*)*"'


class Rows:
    """Turns the records of a batch into CSV rows. A batch does not store its delimiter, so unless
    the caller states it, every likely delimiter of the batch's first line is considered."""

    def __init__(self, batch: int, first_line: bytes, delimiter: bytes, escape: bytes) -> None:
        self._batch = batch
        self._first_line = first_line
        self._escape = escape
        self._delimiters = delimiter or find_delimiters(first_line)
        # An unusual delimiter may also be a character in the name of the only column.
        is_unusual = not delimiter and self._delimiters[0] not in _DELIMITER_GROUPS[0]
        self._candidates = self._delimiters + (b"," if is_unusual else b"")

    def convert(self, records: list[bytes], requote: bool) -> list[bytes]:
        """Returns the records as rows without line ends, or raises WeftError. Most blocks of
        records contain no special character, and are not examined one record at a time."""
        data = b"".join(records)
        records = without_boms(records, data)
        if b"\r" in data:
            # A program on Windows that writes CSV in text mode ends rows with two carriage returns.
            records = [r.rstrip(b"\r") if requote else r.removesuffix(b"\r") for r in records]
            data = b"".join(records)
        has_syntax = b'"' in data or b"\r" in data or b"\n" in data
        if requote and (has_syntax or (self._escape or b"\\") in data):
            return self._requote(records, data)
        return self._check(records) if has_syntax else records

    def _check(self, records: list[bytes]) -> list[bytes]:
        """Returns the records if every CSV reader takes each of them for one row."""
        for delimiter in self._delimiters:
            for record in itertools.filterfalse(_one_row(delimiter).fullmatch, records):
                raise self._error(
                    record, f"is not exactly one CSV row with the delimiter {chr(delimiter)!r}, "
                    "because it has an unclosed quote, or a line feed or carriage return outside "
                    "double quotes; pass csv() the right delimiter and escape, and requote=True")
        return records

    def _requote(self, records: list[bytes], data: bytes) -> list[bytes]:
        """Like `_check`, but first converts the records to standard quoting."""
        odd = records
        for delimiter in self._delimiters:
            odd = list(itertools.filterfalse(_standard_row(delimiter).fullmatch, odd))
        escapes = [self._escape] if self._escape else [b"\\%c" % d for d in self._delimiters]
        for escape in escapes:
            if escape[:1] in data:
                odd += [record for record in records if escape in record]
        if not odd and len(self._delimiters) == 1:
            return records
        converted = {record: self._standardize(record) for record in odd}
        return self._check([converted.get(record, record) for record in records])

    def _standardize(self, record: bytes) -> bytes:
        """Returns the record unchanged if it is not a row, or if the result would depend on a
        guess of the delimiter."""
        results = set()
        for delimiter in self._candidates:
            if not self._escape and b"\\" in record and self._needs_escape(delimiter, record):
                raise self._error(record, "seems to use backslash escapes; call csv(escape='\\\\') "
                                  "if it does, and csv() without requote=True if it does not")
            results.add(_dialect(delimiter, self._escape).standardize(record))
        return results.pop() if len(results) == 1 else record

    def _needs_escape(self, delimiter: int, record: bytes) -> bool:
        """Returns True if the record is a well-formed row only when backslashes are escapes."""
        plain, escaped = _dialect(delimiter, b""), _dialect(delimiter, b"\\")
        columns = len(escaped.split(self._first_line))
        return escaped.is_row(record, columns) and not plain.is_row(record, columns)

    def _error(self, record: bytes, problem: str) -> WeftError:
        return WeftError(f"a record of batch {self._batch} {problem}, or iterate over the batch "
                         f"(the record begins with {record[:60]!r})")


class _Dialect:
    """Divides rows into fields as `weft send --csv` does. `escape` may be empty."""

    def __init__(self, delimiter: int, escape: bytes) -> None:
        self._delimiter = bytes([delimiter])
        self._blanks = b" \t".replace(self._delimiter, b"")
        d, e = re.escape(self._delimiter), re.escape(escape)
        pair = e + b"." if escape else b"(?!)"
        opening = rb'[%b]*"' % self._blanks
        inside = rb'[^"%b]*(?:(?:""|%b)[^"%b]*)*' % (e, pair, e)
        text = rb"[^\r\n%b%b]*(?:%b[^\r\n%b%b]*)*" % (d, e, pair, d, e)
        self._field = re.compile(rb'(?:%b(?P<quoted>%b)"(?!")|(?!%b))(?P<text>%b)(?=%b|\Z)'
                                 % (opening, inside, opening, text, d), re.DOTALL)
        self._special = re.compile(rb'["\r\n%b]' % d)
        # Other sequences, such as MySQL's \N for NULL, are left for the library to interpret.
        sequence = rb'%b(["\r\n%b%b])' % (e, d, e) if escape else b"((?!))"
        self._unescape_text = functools.partial(re.compile(sequence).sub, rb"\1")
        self._unescape_quoted = functools.partial(re.compile(sequence + b'|"(")').sub, rb"\1\2")

    def split(self, record: bytes) -> list[re.Match[bytes]]:
        """Returns the fields, or an empty list if the record is not exactly one row."""
        fields, at = [], 0
        while at <= len(record):
            field = self._field.match(record, at)
            if field is None:
                return []
            fields.append(field)
            at = field.end() + 1
        return fields

    def is_row(self, record: bytes, columns: int) -> bool:
        """Returns True if the record has at most this many fields, and no text after a closing
        quote."""
        fields = self.split(record)
        return 0 < len(fields) <= columns and not any(
            field["quoted"] is not None and field["text"].strip(self._blanks) for field in fields)

    def standardize(self, record: bytes) -> bytes:
        fields = self.split(record)
        return self._delimiter.join(map(self._standardize_field, fields)) if fields else record

    def _standardize_field(self, field: re.Match[bytes]) -> bytes:
        quoted, rest = field["quoted"], field["text"].rstrip(self._blanks)
        # In ` "Hello" she said`, the quotes are text, because they neither begin nor end the field.
        if quoted is None or (rest and field[0][:1] != b'"' and not self._special.search(quoted)):
            value = self._unescape_text(field[0])
            if not self._special.search(value):
                return value
        else:
            value = self._unescape_quoted(quoted) + self._unescape_text(rest)
        return b'"%b"' % value.replace(b'"', b'""')


_dialect = functools.cache(_Dialect)


def find_delimiters(line: bytes) -> bytes:
    """Returns the likely delimiters of a line."""
    unquoted = set(re.sub(rb'(?<![A-Za-z0-9])(?:"[^"]*")+', b"", line))
    found = (bytes(sorted(unquoted.intersection(group))) for group in _DELIMITER_GROUPS)
    return next(filter(None, found), b",")


def _one_row(delimiter: int) -> re.Pattern[bytes]:
    """Matches one CSV row. A quote opens a quoted field only at the start of a field. The
    alternatives exclude each other, so a match takes linear time."""
    quoted = rb'(?<![^\x%02x])%b(?!")' % (delimiter, _QUOTED)
    stray = rb'(?<=[^\x%02x])"' % delimiter
    return re.compile(rb'[^"\r\n]*(?:(?:%b|%b)[^"\r\n]*)*' % (quoted, stray))


def _standard_row(delimiter: int) -> re.Pattern[bytes]:
    """Matches one CSV row in which quotes occur only in and around quoted fields."""
    quoted = rb"(?<![^\x%02x])%b(?![^\x%02x])" % (delimiter, _QUOTED, delimiter)
    return re.compile(rb'[^"\r\n]*(?:%b[^"\r\n]*)*' % quoted)


def byte_of(name: str, text: Optional[str]) -> bytes:
    """Validates a delimiter or an escape character. Returns empty bytes for None."""
    if text is not None and (len(text) != 1 or text in '"\r\n' or ord(text) > 255):
        raise ValueError(f"{name} is {text!r}, and must be a single byte other than a quote or a "
                         "line break")
    return (text or "").encode("latin-1")


def without_boms(records: list[bytes], data: bytes) -> list[bytes]:
    """Removes leading byte-order marks from the records, whose concatenation is `data`. Libraries
    accept a mark at most at the start of a file. The search for one byte is much faster."""
    if BOM_UTF8[0] in data and data.find(BOM_UTF8) >= 0:
        return [record.removeprefix(BOM_UTF8) for record in records]
    return records
