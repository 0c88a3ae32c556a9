"""A committed batch, and the ways in which a program reads it."""

from __future__ import annotations

import functools
import io
import itertools
from codecs import BOM_UTF8
from typing import Callable, Iterator, Optional

from ._files import columns_of, read_parts
from ._protocol import WeftError
from ._rows import find_delimiters, row_pattern


class Batch:
    """The records of one committed epoch. `number` is the number of that epoch.

    A batch can be read any number of times until the program requests the next batch."""

    def __init__(self, number: int, paths: list[str]) -> None:
        self.number = number
        self._paths = paths

    def __iter__(self) -> Iterator[bytes]:
        """Yields the records exactly as they were sent."""
        for records in self._blocks():
            yield from records

    def lines(self) -> io.BytesIO:
        """Returns a file in memory that has each record on a line, without the CSV header.

        Raises WeftError if a record contains a line feed, because it would be read as two."""
        return self._join(b"", self._check_lines)

    def csv(self, header: bool = True, delimiter: Optional[str] = None) -> io.BytesIO:
        """Returns a CSV file in memory, for polars, pyarrow, pandas or DuckDB. It begins with the
        CSV header, unless `header` is False.

        Raises WeftError if the header is wanted but none was sent, or if a record is not exactly
        one CSV row. `delimiter` is used only for that check. By default it is inferred from the
        header, or from the first record if there is no header."""
        if delimiter is not None and (len(delimiter) != 1 or delimiter in '"\r\n'
                                      or ord(delimiter) > 255):
            raise ValueError(f"delimiter is {delimiter!r}, and must be a single byte other than a "
                             "quote or a line break")
        if len(self._paths) > 1 and len({columns_of(found.decode(errors="surrogateescape"))
                                         for found in self._headers}) > 1:
            raise WeftError(f"batch {self.number} mixes records from sources with different "
                            "columns; send them to different stages")
        check = functools.partial(self._check_rows, delimiter)
        if not header:
            return self._join(b"", check)
        if not self._headers:
            raise WeftError(f"batch {self.number} has no CSV header; send one with "
                            "`weft send --csv --header`, or call csv(header=False)")
        check(self._headers[:1])
        return self._join(self._headers[0] + b"\n", check)

    @functools.cached_property
    def _headers(self) -> list[bytes]:
        return list(filter(None, map(_read_header, self._paths)))

    @functools.cached_property
    def _likely_delimiters(self) -> bytes:
        return find_delimiters(next(filter(None, itertools.chain(self._headers, self)), b""))

    def _blocks(self) -> Iterator[list[bytes]]:
        for path in self._paths:
            parts = read_parts(path)
            next(parts)
            yield from parts

    def _join(self, first_line: bytes, check: Callable[[list[bytes]], None]) -> io.BytesIO:
        file = io.BytesIO()
        file.write(first_line)
        for records in self._blocks():
            check(records)
            file.write(b"\n".join(records))
            file.write(b"\n")
        file.seek(0)
        return file

    def _check_lines(self, records: list[bytes]) -> None:
        if b"\n" in b"".join(records):
            record = next(record for record in records if b"\n" in record)
            raise WeftError(f"a record of batch {self.number} contains a line feed, and would be "
                            "read as two; iterate over the batch instead (the record begins with "
                            f"{record[:60]!r})")

    def _check_rows(self, given: Optional[str], records: list[bytes]) -> None:
        data = b"".join(records)
        if b'"' not in data and b"\r" not in data and b"\n" not in data:
            return
        for delimiter in self._likely_delimiters if given is None else given.encode("latin-1"):
            for record in itertools.filterfalse(row_pattern(delimiter).fullmatch, records):
                raise WeftError(
                    f"a record of batch {self.number} is not exactly one CSV row with the "
                    f"delimiter {chr(delimiter)!r}, because it has an unclosed quote, or a line "
                    "feed or carriage return outside double quotes; pass the right delimiter to "
                    f"csv(), or iterate over the batch (the record begins with {record[:60]!r})")

    def text(self, encoding: str = "utf-8") -> Iterator[str]:
        """Yields the records as text, which suits `csv.reader`."""
        return (record.decode(encoding) for record in self)

    def table(self, encoding: str = "utf-8") -> Iterator[str]:
        """Yields the CSV header and then the records as text, which suits `csv.DictReader`."""
        yield self.header.decode(encoding)
        yield from self.text(encoding)

    @property
    def header(self) -> bytes:
        """The CSV header that `weft send --csv` has sent, or empty bytes if there is none."""
        return _read_header(self._paths[0])


def _read_header(path: str) -> bytes:
    return next(read_parts(path))[0].removeprefix(BOM_UTF8)
