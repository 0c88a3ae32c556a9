"""A committed batch, and the ways in which a program reads it."""

from __future__ import annotations

from codecs import BOM_UTF8
from typing import Iterator

from ._files import read_parts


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
            yield from parts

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
        header = next(read_parts(self._paths[0]))
        return header[len(BOM_UTF8):] if header.startswith(BOM_UTF8) else header
