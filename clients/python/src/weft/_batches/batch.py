"""A committed batch, and the ways in which a program reads it."""

from __future__ import annotations

import functools
import io
import itertools
import os
from codecs import BOM_UTF8
from typing import Iterable, Iterator, Optional, Union

from .. import _native
from .._protocol import WeftError
from .._streams.connection import error_of
from .rows import Rows, byte_of, without_boms

_File = tuple[bytes, Iterable[list[bytes]]]  # A header, and lists of records that are not empty.


class Batch:
    """An iterable of committed records, which you can read repeatedly until you request the next
    batch. Its attribute `number` is the epoch in which its first record was committed."""

    def __init__(self, number: int, paths: list[str]) -> None:
        self.number = number
        self._paths = paths

    @staticmethod
    def of(records: Iterable[Union[bytes, str]], header: Union[bytes, str] = b"") -> Batch:
        """Builds a batch numbered 1, for unit tests. `header` is the CSV header, without a line
        ending."""
        if isinstance(records, (bytes, str)):
            raise TypeError("records must be a list of records, and not a single record")
        return MemoryBatch(1, _bytes_of(header), list(map(_bytes_of, records)))

    def __iter__(self) -> Iterator[bytes]:
        """Yields the records exactly as they were sent."""
        return itertools.chain.from_iterable(self._blocks())

    def lines(self) -> io.BytesIO:
        """Returns an in-memory file with one record per line, without the CSV header or leading
        byte-order marks. Raises `WeftError` if a record contains a line feed."""
        return _join(map(self._as_lines, self._blocks()), b"\n")

    def csv(self, header: bool = True, delimiter: Optional[str] = None, *,
            requote: bool = False, escape: Optional[str] = None) -> io.BytesIO:
        r"""Returns an in-memory CSV file, for polars, pyarrow, pandas or DuckDB. All rows get the
        line ending of the first line, and leading byte-order marks are removed.

        - Pass `header=False` if the sources sent no header, or to omit it.
        - `requote=True` converts irregular quoting, such as `5" disk, "a, b"`, to RFC 4180:
          `"5"" disk","a, b"`.
        - `delimiter` is guessed from the first line by default. If the guess is wrong, `requote`
          may leave some rows unconverted.
        - `escape` is the character that you passed to `weft send --escape`. It turns on `requote`,
          which then also converts escaped characters to standard CSV, except for MySQL's null
          marker `\N`.

        Raises `WeftError` if the sources have sent different columns, or if a record is not exactly
        one row. The number of fields is not checked. Blank lines are kept, and polars reads them as
        rows of nulls. If a batch has only blank lines, polars cannot infer the column types.
        """
        format_ = byte_of("delimiter", delimiter), byte_of("escape", escape)
        files = self._read_files()
        headers = self._read_headers(files, "csv(header=False)" if header else None)
        first, blocks = _find_first_line(headers, itertools.chain(*(file[1] for file in files)))
        rows = Rows(self.number, first.rstrip(b"\r"), *format_)
        convert = functools.partial(rows.convert, requote=requote or escape is not None)
        blocks = itertools.chain([headers[:1]] if header else [], blocks)
        return _join(map(convert, blocks), b"\r\n" if first.endswith(b"\r") else b"\n")

    def _read_files(self) -> list[_File]:
        files = (_native.BatchFile(os.fsencode(path), error_of) for path in self._paths)
        return [(file.header, file) for file in files]

    def _read_headers(self, files: list[_File], alternative: Optional[str]) -> list[bytes]:
        """Returns the headers of the files. If there is an `alternative`, which is a call that
        needs no header, it is an error that no file has one."""
        headers = list(filter(None, map(_read_header, files)))
        if not all(_native.headers_equal(headers[0], other) for other in headers[1:]):
            raise WeftError(f"batch {self.number} mixes records from sources with different "
                            "columns; send them to different stages")
        if alternative and not headers:
            raise WeftError(f"batch {self.number} has no CSV header; send one with "
                            f"`weft send --csv --header`, or call {alternative}")
        return headers

    def _blocks(self) -> Iterator[list[bytes]]:
        for _, blocks in self._read_files():
            yield from blocks

    def _as_lines(self, records: list[bytes]) -> list[bytes]:
        data = b"".join(records)
        if b"\n" in data:
            record = next(record for record in records if b"\n" in record)
            raise WeftError(f"a record of batch {self.number} contains a line feed, and would be "
                            "read as two; iterate over the batch instead (the record begins with "
                            f"{record[:60]!r})")
        return without_boms(records, data)

    def text(self, encoding: str = "utf-8") -> Iterator[str]:
        """Yields the records as text, which suits `csv.reader`."""
        return (record.decode(encoding) for record in self)

    def table(self, encoding: str = "utf-8") -> Iterator[str]:
        """Yields the CSV header and then the records as text, which suits `csv.DictReader`. Raises
        `WeftError` if the sources have sent no header, or different columns."""
        yield self._read_headers(self._read_files(), "text()")[0].decode(encoding)
        yield from self.text(encoding)

    @property
    def header(self) -> bytes:
        """The CSV header that `weft send --csv` has sent, or empty bytes if there is none."""
        return _read_header(self._read_files()[0])


class MemoryBatch(Batch):
    """A batch that has no file. Its records are a list, or are encoded as in a file."""

    def __init__(self, number: int, header: bytes, records: Union[bytes, list[bytes]]) -> None:
        super().__init__(number, [])
        self._header = header
        self._records = records

    def _read_files(self) -> list[_File]:
        return [(self._header, self._decode())]

    def _decode(self) -> Iterator[list[bytes]]:
        records = self._records
        if records:
            yield records if isinstance(records, list) else _native.split_records(records)


def _bytes_of(record: Union[bytes, str]) -> bytes:
    return record.encode() if isinstance(record, str) else bytes(memoryview(record))


def _read_header(file: _File) -> bytes:
    return file[0].removeprefix(BOM_UTF8)


def _find_first_line(headers: list[bytes],
                     blocks: Iterator[list[bytes]]) -> tuple[bytes, Iterator[list[bytes]]]:
    """Returns the header, or else the first record that is not blank, and all blocks."""
    first = _first_filled(headers)
    searched = []
    while not first and (records := next(blocks, None)) is not None:
        first = _first_filled(records)
        searched.append(records)
    return first, itertools.chain(searched, blocks)


def _first_filled(records: list[bytes]) -> bytes:
    lines = (record.removeprefix(BOM_UTF8) for record in records)
    return next((line for line in lines if line.rstrip(b"\r")), b"")


def _join(blocks: Iterable[list[bytes]], line_end: bytes) -> io.BytesIO:
    file = io.BytesIO()
    for records in blocks:
        file.write(line_end.join(records))
        file.write(line_end)
    file.seek(0)
    return file
