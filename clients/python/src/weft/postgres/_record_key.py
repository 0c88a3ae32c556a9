"""Key extraction: reads a named field from a record, by the rules of `weft send`."""

from __future__ import annotations

import functools
import json
import re
from codecs import BOM_UTF8
from typing import Any, Callable, Union

from .._protocol import KeyOf, to_bytes
from .._rows import find_delimiters

# Takes a header and a record. It returns the record's key, or raises an exception.
KeyReader = Callable[[bytes, bytes], bytes]

_SEPARATOR = b"\x1f"  # It joins the fields of a composite key.
_decode_json = json.JSONDecoder(parse_int=str, parse_float=str).decode  # Numbers stay as written.


def reader_of(key: Union[str, KeyOf]) -> KeyReader:
    if callable(key):
        return lambda header, record: to_bytes(key(record), "a key")
    if not isinstance(key, str):
        raise TypeError(f"key is {key!r}, and must be the name of a JSON field or CSV column, or a "
                        "function that returns the key of a record")
    if not key:
        raise ValueError("key is empty, and must be the name of a JSON field or CSV column")
    return lambda header, record: (_csv_key(key, header, record) if header
                                   else _json_key(key, record))


def _json_key(name: str, record: bytes) -> bytes:
    try:
        document = _decode_json(record.removeprefix(BOM_UTF8).decode(errors="surrogateescape"))
    except ValueError as error:
        raise ValueError(f"the record is not JSON, and has no CSV header ({error})") from None
    names = [name] if isinstance(document, dict) and name in document else name.split(",")
    return _SEPARATOR.join(_json_field(document, each) for each in names)


def _json_field(value: Any, name: str) -> bytes:
    rest = name
    while isinstance(value, dict) and rest not in value and "." in rest:
        first, _, rest = rest.partition(".")
        value = value.get(first)
    value = value.get(rest) if isinstance(value, dict) else None
    if not isinstance(value, (str, bool)):
        raise ValueError(f"the record has no field {name!r} with a string, number or boolean")
    return (value if isinstance(value, str) else json.dumps(value)).encode(errors="surrogatepass")


def _csv_key(name: str, header: bytes, record: bytes) -> bytes:
    delimiter, positions, columns = _find_columns(name, header)
    fields = _split(record, delimiter)
    # An unquoted delimiter may have shifted any field but the first.
    if len(fields) <= max(positions) or (len(fields) > columns and max(positions) > 0):
        raise ValueError(f"the record has {len(fields)} fields, but its header has {columns}")
    return _SEPARATOR.join(fields[position] for position in positions)


@functools.lru_cache(maxsize=64)
def _find_columns(name: str, header: bytes) -> tuple[bytes, list[int], int]:
    """Returns the delimiter, the positions of the key's columns, and the number of all columns."""
    for byte in find_delimiters(header) + b",":
        columns = [column.strip() for column in _split(header, bytes([byte]))]
        for names in ([name.encode()], name.encode().split(b",")):
            if all(each in columns for each in names):
                return bytes([byte]), [columns.index(each) for each in names], len(columns)
    raise ValueError(f"the CSV header has no column {name!r}")


def _split(row: bytes, delimiter: bytes) -> list[bytes]:
    """The module csv would reject long fields, and keep the spaces after a quoted field."""
    row = row.removeprefix(BOM_UTF8).rstrip(b"\r")
    if b'"' not in row:
        return row.split(delimiter)
    field = rb'(?: *?"([^"]*(?:""[^"]*)*)" *?|([^%b]*))%b' % ((re.escape(delimiter),) * 2)
    return [quoted.replace(b'""', b'"') or bare
            for quoted, bare in re.findall(field, row + delimiter)]


def show_key(name: Union[bytes, None]) -> str:
    """Returns a key as printable text on one line."""
    if name is None:
        return "(unreadable)"
    text = name.decode(errors="backslashreplace")
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text) or '""'
