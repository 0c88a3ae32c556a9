"""Key extraction: reads a named field from a record, by the rules of `weft send`.

base/text/record_key.h states those rules. A batch stores neither its delimiter nor its escape
character, so the delimiter is inferred from the header, and escapes are not recognized.

The result is stored as the name of the key's queue, so it must stay the same in every release, even
for a malformed key. Otherwise, new records would overtake the queued ones. For that reason, this
module does not call the C code, which reads malformed keys differently."""

from __future__ import annotations

import functools
import json
import re
from codecs import BOM_UTF8
from typing import Any, Union

from .._base.arguments import to_bytes
from .._batches.rows import find_delimiters
from .._protocol import KeyOf

_SEPARATOR = b"\x1f"  # It joins the fields of a composite key.
_decode_json = json.JSONDecoder(parse_int=str, parse_float=str).decode  # Numbers stay as written.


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
        return _csv_key(self._key, header, record) if header else _json_key(self._key, record)

    def legacy_name(self, header: bytes, record: bytes, name: bytes) -> bytes:
        """Returns what release 0.7 has read from a record whose key is `name`. That release kept
        the spaces around an unquoted CSV field, and the quotes of an irregular field."""
        if callable(self._key) or not header:
            return name
        delimiter, positions, _ = _find_columns(self._key, header)
        fields = _split(record.rstrip(b"\r"), delimiter)
        return _SEPARATOR.join(
            _value(field, delimiter) if re.fullmatch(rb' *(?:"[^"]*")+ *', field) else field
            for field in map(fields.__getitem__, positions))


def _json_key(name: str, record: bytes) -> bytes:
    try:
        document = _decode_json(record.removeprefix(BOM_UTF8).decode(errors="surrogateescape"))
    except ValueError as error:
        raise ValueError(f"the record is not JSON, and has no CSV header ({error})") from None
    names = name.split(",") if _json_value(document, name) is None else [name]
    return _SEPARATOR.join(_json_field(document, each) for each in names)


def _json_value(value: Any, name: str) -> Any:
    while isinstance(value, dict) and name not in value and "." in name:
        first, _, name = name.partition(".")
        value = value.get(first)
    return value.get(name) if isinstance(value, dict) else None


def _json_field(document: Any, name: str) -> bytes:
    value = _json_value(document, name)
    if not isinstance(value, (str, bool)):
        raise ValueError(f"the record has no field {name!r} with a string, number or boolean")
    return (value if isinstance(value, str) else json.dumps(value)).encode(errors="surrogatepass")


def _csv_key(name: str, header: bytes, record: bytes) -> bytes:
    delimiter, positions, columns = _find_columns(name, header)
    fields = _split(record, delimiter)
    # An unquoted delimiter may have shifted any field but the first.
    is_shifted = max(positions) > 0 and any(_value(each, delimiter) for each in fields[columns:])
    if is_shifted or len(fields) <= max(positions):
        raise ValueError(f"the record has {len(fields)} fields, but its header has {columns}")
    return _SEPARATOR.join(_value(fields[position], delimiter) for position in positions)


@functools.lru_cache(maxsize=64)
def _find_columns(name: str, header: bytes) -> tuple[bytes, list[int], int]:
    """Returns the delimiter, the positions of the key's columns, and the number of all columns."""
    for delimiter in (bytes([byte]) for byte in find_delimiters(header) + b","):
        columns = [_value(field, delimiter) for field in _split(header, delimiter)]
        for names in ([name.encode()], name.encode().split(b",")):
            positions = [_find_column(each, columns) for each in names]
            if min(positions) >= 0:
                return delimiter, positions, len(columns)
    raise ValueError(f"the CSV header has no column {name!r}")


def _find_column(name: bytes, columns: list[bytes]) -> int:
    """Returns the position of the column with this name, or of the only similar one, or -1."""
    if name in columns:
        return columns.index(name)
    wanted, *folded = (each.strip(b' \t"').lower().replace(b"-", b"_") for each in (name, *columns))
    return folded.index(wanted) if folded.count(wanted) == 1 else -1


def _split(row: bytes, delimiter: bytes) -> list[bytes]:
    """Returns the fields with their quotes. The module csv would reject long fields."""
    row = row.removeprefix(BOM_UTF8).removesuffix(b"\r")
    if b'"' not in row:
        return row.split(delimiter)
    blanks, end = b" \t".replace(delimiter, b""), re.escape(delimiter)
    return re.findall(rb'((?:[%b]*(?:"[^"]*")+)?[^%b]*)%b' % (blanks, end, end), row + delimiter)


def _value(field: bytes, delimiter: bytes) -> bytes:
    """Returns the text of a field. Any text after the closing quote belongs to it."""
    field = field.strip(b" \t".replace(delimiter, b""))
    quoted = re.match(rb'(?:"[^"]*")+', field)
    return quoted[0][1:-1].replace(b'""', b'"') + field[quoted.end():] if quoted else field


def show_key(name: Union[bytes, None]) -> str:
    """Returns a key as printable text on one line."""
    if name is None:
        return "(unreadable)"
    text = name.decode(errors="backslashreplace")
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text) or '""'
