"""Converts the strings, buffers and arrays that programs pass to peers and groups into bytes."""

from __future__ import annotations

import re
import sys
from typing import Any, Iterable, Union


def _refuse_objects(what: str) -> TypeError:
    return TypeError(f"{what} is an array of objects, which contains only their addresses; convert "
                     "them to a type of fixed width")


def _plain_array(numpy: Any, array: Any, what: str) -> Any:
    """Returns a view of a NumPy array that the buffer protocol can export, as it cannot export
    timestamps."""
    masked = sys.modules.get("numpy.ma")
    if masked and isinstance(array, masked.MaskedArray):
        raise TypeError(f"{what} is a masked array, whose mask would be lost; pass its filled()")
    if array.dtype.hasobject:
        raise _refuse_objects(what)
    if array.dtype.kind in "mMV" and array.dtype.itemsize:
        return numpy.asarray(array).view(f"S{array.dtype.itemsize}")
    return array


def _hint_for(value: object) -> str:
    """Says how to get the bytes of a value that is not a buffer."""
    if hasattr(value, "getbuffer"):
        return "; pass its getvalue()"
    if hasattr(value, "read"):
        return "; pass the result of its read()"
    if hasattr(value, "__arrow_c_stream__") or hasattr(value, "__arrow_c_array__"):
        return ("; serialize it first, for example as an Arrow IPC stream, as "
                "docs/recipes/arrays-and-tables.md shows")
    return ""


def view_of(value: Any, what: str, limit: int) -> memoryview:
    """Returns the bytes of a str or any buffer in row-major order, if possible without a copy.
    Nothing that exceeds `limit` bytes is copied. `what` names the value in errors."""
    numpy = sys.modules.get("numpy")  # A program that has such an array has imported it.
    if isinstance(value, str):
        check_size(len(value), what, limit)
        value = value.encode()
    elif numpy and isinstance(value, numpy.ndarray):
        value = _plain_array(numpy, value, what)
    try:
        view = memoryview(value)
    except TypeError:
        raise TypeError(f"{what} must be a str or a buffer, such as bytes or an array, not "
                        f"{type(value).__name__}{_hint_for(value)}") from None
    # The view is released even after an error, so that the program can close or resize its buffer.
    with view:
        # The names of a structure's fields stand between colons.
        if "O" in view.format and "O" in re.sub(":[^:]*:", "", view.format):
            raise _refuse_objects(what)
        check_size(view.nbytes, what, limit)
        if view.c_contiguous and view.nbytes:
            return view.cast("B")
        if numpy and isinstance(value, numpy.ndarray) and view.nbytes:
            # NumPy copies whole rows, where tobytes() of a memoryview copies single items.
            return memoryview(numpy.ascontiguousarray(value).reshape(-1).view("B"))
        return memoryview(view.tobytes())


def views_of(values: Iterable[Any], what: str, limit: int) -> list[memoryview]:
    """Like `view_of` for each value, but an object that is listed again is not converted again."""
    known: dict[int, tuple[Any, memoryview]] = {}  # It keeps the values, whose ids could be reused.
    views = []
    for value in values:
        if id(value) not in known:
            known[id(value)] = value, view_of(value, what, limit)
        views.append(known[id(value)][1])
    return views


class _Parts:
    """The views of a record's parts. Like a memoryview, it releases them at the end of a `with`
    block, so that the program can close or resize its buffers even after an error."""

    def __init__(self, parts: Iterable[object], limit: int) -> None:
        self._views: list[memoryview] = []
        try:
            for part in parts:
                self._views.append(view_of(part, "a part of the record", limit))
            check_size(sum(map(len, self._views)), "the record", limit)
        except BaseException:
            self.__exit__()
            raise

    def __enter__(self) -> list[memoryview]:
        return self._views

    def __exit__(self, *_: object) -> None:
        for view in self._views:
            view.release()


def open_record(record: object, limit: int) -> Union[memoryview, _Parts]:
    """A `with` statement turns the result into a view of a peer's record, or a list of views."""
    if isinstance(record, (list, tuple)):
        return _Parts(record, limit)
    return view_of(record, "the record", limit)


def _exact_size(size: int) -> str:
    for unit, name in (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"):
        if size % unit == 0:
            return f"{size // unit:,} {name}"
    return f"{size:,} bytes"


def check_size(size: int, what: str, limit: int) -> None:
    if size > limit:
        most = _exact_size(limit)
        raise ValueError(f"{what} is too long: it has {size:,} bytes, and the limit is {most}")
