"""A committed batch, and the ways in which a program reads it."""

from __future__ import annotations

import io
from codecs import BOM_UTF8
from typing import Iterator

from ._files import columns_of, read_parts
from ._protocol import WeftError


class Batch:
    """The records of one committed epoch. `number` is the number of that epoch.

    A batch can be read any number of times until the program requests the next batch."""

    def __init__(self, number: int, paths: list[str]) -> None:
        self.number = number
        self._paths = paths

    def __iter__(self) -> Iterator[bytes]:
        """Yields the records exactly as they were sent."""
        for path in self._paths:
            parts = read_parts(path)
            next(parts)
            for records in parts:
                yield from records

    def lines(self) -> io.BytesIO:
        """Returns a file in memory that has each record on a line, without the CSV header.

        Raises WeftError if a record contains a line feed, because it would be read as two."""
        return self._join(b"", is_csv=False)

    def csv(self, header: bool = True) -> io.BytesIO:
        """Returns a CSV file in memory, for polars, pyarrow, pandas or DuckDB. It begins with the
        CSV header, unless `header` is False.

        Raises WeftError if the header is wanted but none was sent, or if a record contains a line
        feed that is not between double quotes."""
        headers = list(filter(None, map(_read_header, self._paths)))
        if len({columns_of(found.decode(errors="surrogateescape")) for found in headers}) > 1:
            raise WeftError(f"batch {self.number} mixes records from sources with different "
                            "columns; send them to different stages")
        if header and not headers:
            raise WeftError(f"batch {self.number} has no CSV header; send one with "
                            "`weft send --csv --header`, or call csv(header=False)")
        return self._join(headers[0] + b"\n" if header else b"", is_csv=True)

    def _join(self, first_line: bytes, is_csv: bool) -> io.BytesIO:
        file = io.BytesIO()
        file.write(first_line)
        for path in self._paths:
            parts = read_parts(path)
            next(parts)
            for records in parts:
                if b"\n" in b"".join(records):
                    self._check_line_feeds(records, is_csv)
                file.write(b"\n".join(records))
                file.write(b"\n")
        file.seek(0)
        return file

    def _check_line_feeds(self, records: list[bytes], is_csv: bool) -> None:
        for record in records:
            if b"\n" in record and not (is_csv and _has_only_quoted_line_feeds(record)):
                where = " outside double quotes" if is_csv else ""
                raise WeftError(f"a record of batch {self.number} contains a line feed{where}, and "
                                "would be read as two; iterate over the batch instead (the record "
                                f"begins with {record[:60]!r})")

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


def _has_only_quoted_line_feeds(record: bytes) -> bool:
    pieces = record.split(b'"')  # Every second piece is between quotes.
    return len(pieces) % 2 == 1 and b"\n" not in b"".join(pieces[::2])
