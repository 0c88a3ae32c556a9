"""Key extraction: reads a named field from a record, by the rules of `weft send`.

The extension applies those rules (base/text/record_key.h). A batch stores neither its delimiter nor
its escape character, so the delimiter is inferred from the header, and escapes are not
recognized."""

from __future__ import annotations

import contextlib
import functools
import json
import re
from codecs import BOM_UTF8
from typing import Union

from .. import _native
from .._base.arguments import to_bytes
from .._batches.rows import find_delimiters
from .._protocol import KeyOf

_SEPARATOR = b"\x1f"  # It joins the fields of a composite key.
# Numbers stay as they are written, and NaN and Infinity become null.
_decode_json = json.JSONDecoder(parse_int=str, parse_float=str,
                                parse_constant=lambda _: None).decode


class KeyReader:
    def __init__(self, key: Union[str, KeyOf]) -> None:
        if not callable(key) and not isinstance(key, str):
            raise TypeError(f"key is {key!r}, and must be the name of a JSON field or CSV column, "
                            "or a function that returns the key of a record")
        if key == "":
            raise ValueError("key is empty, and must be the name of a JSON field or CSV column")
        self._key = key

    def __call__(self, header: bytes, record: bytes) -> bytes:
        """Returns the record's key, or raises an exception."""
        if callable(self._key):
            return to_bytes(self._key(record), "a key")
        if not header:
            return _json_key(self._key, record)
        header, delimiter, _ = _read_header(self._key, header)
        return _native.read_csv_key(self._key, header, delimiter, record)

    def legacy_name(self, header: bytes, record: bytes, name: bytes) -> bytes:
        """Returns what release 0.7 has read from a record whose key is `name`. That release kept
        the spaces around an unquoted CSV field, and the quotes of an irregular field."""
        if callable(self._key) or not header:
            return name
        _, delimiter, positions = _read_header(self._key, header)
        fields = _native.split_csv(record.rstrip(b"\r"), delimiter)
        return _SEPARATOR.join(value if re.fullmatch(rb' *(?:"[^"]*")+ *', field) else field
                               for field, value in map(fields.__getitem__, positions))


def _json_key(name: str, record: bytes) -> bytes:
    key = _native.read_json_key(name, record)
    if key is None:
        key = _native.read_json_key(name, _standard_json(record))
    if key is None:
        raise ValueError(f"the record has no field {name!r} with a string, number or boolean")
    return key


def _standard_json(record: bytes) -> bytes:
    """Rewrites a record from Python's json module, which may contain NaN or Infinity."""
    try:
        document = _decode_json(record.removeprefix(BOM_UTF8).decode(errors="surrogateescape"))
    except ValueError as error:
        raise ValueError(f"the record is not JSON, and has no CSV header ({error})") from None
    return json.dumps(document).encode()


@functools.lru_cache(maxsize=64)
def _read_header(name: str, header: bytes) -> tuple[bytes, bytes, list[int]]:
    """Returns the header without repeated names, its delimiter, and the positions of the key's
    columns. Of several columns with one name, the key is in the first."""
    for delimiter in (bytes([byte]) for byte in find_delimiters(header) + b","):
        fields, names = zip(*_native.split_csv(header, delimiter))
        distinct = delimiter.join(field if names.index(names[position]) == position else b""
                                  for position, field in enumerate(fields))
        with contextlib.suppress(ValueError):
            return distinct, delimiter, _native.find_key_columns(name, distinct, delimiter)
    raise ValueError(f"the CSV header has no column {name!r}")


def show_key(name: Union[bytes, None]) -> str:
    """Returns a key as printable text on one line."""
    if name is None:
        return "(unreadable)"
    text = name.decode(errors="backslashreplace")
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text) or '""'
