"""The pieces and the arithmetic of a group's collective calls, which are exchange and allreduce
(docs/internals/local.md, "Whole buffers"). The C library must compute the same bits."""

from __future__ import annotations

import array
import math
import operator
import struct
import sys
from typing import Any, Callable, NamedTuple, Sequence

from .._base.buffers import view_of
from .._base.xxh3 import fastest_xxh3
from .._streams.steps import Steps

BUFFER_BYTES = 1 << 30  # The size of the longest buffer.
SEGMENT_BYTES = 4 << 20
SMALL_BYTES = 128 << 10  # The limit for all copies of a small segment that a member sends.

PIECE = struct.Struct("<IBBBIII")  # The length, the fields of a Call, and the size of the buffer.
EMPTY_PIECE = (1 << 31) + PIECE.size - 4  # The length field of a piece without a body.
PIECE_BYTES = 63 * 1024 - PIECE.size  # The size of the longest body.

EXCHANGE, ALLREDUCE = 1, 2
INT64, FLOAT32, FLOAT64 = 1, 2, 3
SUM, MIN, MAX = 16, 17, 18

_OPERATIONS = {"sum": SUM, "min": MIN, "max": MAX}
_TYPE_NAMES = {INT64: "int64", FLOAT32: "float32", FLOAT64: "float64"}
_TYPES = {("q", 8): INT64, ("l", 8): INT64, ("f", 4): FLOAT32, ("d", 8): FLOAT64}

# A round sends one buffer to each other rank, and returns the buffers that they have sent. It
# returns the member's own buffer as it is.
Round = Callable[[Sequence[memoryview]], Steps[list[memoryview]]]


class Call(NamedTuple):
    """A collective call, which all members must make."""

    kind: int
    type: int = 0
    operation: int = 0
    length: int = 0
    shape: int = 0  # A hash of the array's shape, or 0 unless it has several dimensions.

    def __str__(self) -> str:
        if self.kind == EXCHANGE:
            return "exchange()"
        operation = {code: name for name, code in _OPERATIONS.items()}.get(self.operation)
        shape = f", shape #{self.shape:08x}" if self.shape else ""
        return f"allreduce({operation} of {self.length} {_TYPE_NAMES.get(self.type)}{shape})"


class Assembly:
    """The buffer that one member is sending in this round."""

    def __init__(self, call: tuple[int, ...], total: int) -> None:
        self.call = call
        self.view = memoryview(bytearray(total))
        self.size = 0

    def add(self, body: memoryview) -> None:
        start = self.size
        self.size += len(body)
        self.view[start:self.size] = body


def exchange(run_round: Round, rank: int, views: list[memoryview]) -> Steps[list[Any]]:
    received = yield from run_round(views)
    return [bytearray(view) if sender == rank else view.obj for sender, view in enumerate(received)]


def _combine(total: Any, value: Any, operation: int) -> Any:
    if operation == SUM:
        total += value
    elif value < total if operation == MIN else value > total:
        total = value
    if isinstance(total, int):
        return (total + 2**63) % 2**64 - 2**63
    return math.nan if math.isnan(total) or math.isnan(value) else total


def _reduce_plainly(totals: memoryview, parts: list[memoryview], code: Any, operation: int) -> None:
    values = totals.cast(code)
    for part in parts:
        for at, value in enumerate(part.cast(code)):
            values[at] = _combine(values[at], value, operation)


def _reduce_with_numpy(totals: memoryview, parts: list[memoryview], code: str,
                       operation: int) -> None:
    """numpy.minimum() would leave the choice between 0 and -0 to the processor."""
    numpy = sys.modules["numpy"]
    values = numpy.frombuffer(totals, code)
    with numpy.errstate(all="ignore"):
        for part in parts:
            other = numpy.frombuffer(part, code)
            if operation == SUM:
                values += other
            else:
                wins = other < values if operation == MIN else other > values
                numpy.putmask(values, wins | numpy.isnan(other), other)
        if parts and code in "fd" and math.isnan(values.max()):
            values[numpy.isnan(values)] = math.nan


def _array_of_number(number: Any) -> array.array[Any]:
    if isinstance(number, float):
        return array.array("d", [number])
    if not hasattr(number, "__index__"):
        raise TypeError("allreduce() needs an int, a float, an array.array or a NumPy array, not "
                        f"{type(number).__name__}")
    if not -2**63 <= operator.index(number) < 2**63:
        raise ValueError(f"{number} does not fit into an int64")
    return array.array("q", [number])


def _hash_shape(shape: tuple[int, ...]) -> int:
    if len(shape) < 2:
        return 0
    return fastest_xxh3()(struct.pack(f"<{len(shape)}Q", *shape)) % 2**32 or 1


class Allreduce:
    """One call of allreduce. The constructor checks the arguments.

    The call works through the array in segments, which bounds the memory for the other members'
    values. Every member reduces a small segment itself, in one round. A large segment takes a
    reduce-scatter and an allgather, so each member reduces only one share."""

    def __init__(self, values: Any, op: str) -> None:
        if op not in _OPERATIONS:
            raise ValueError(f'op is {op!r}, and must be "sum", "min" or "max"')
        numpy = sys.modules.get("numpy")  # A program that has such an array has imported it.
        self._is_number = False
        if numpy and isinstance(values, numpy.bool_):
            values = bool(values)
        if numpy and isinstance(values, (numpy.floating, numpy.int64)):
            values, self._is_number = numpy.array([values]), True
        if numpy and isinstance(values, numpy.ndarray):
            if hasattr(values, "mask"):
                raise TypeError("allreduce() would ignore the array's mask; pass values.filled()")
            self._code = values.dtype.char if values.dtype.isnative else ""
        else:
            if not isinstance(values, array.array):
                values, self._is_number = _array_of_number(values), True
            self._code = values.typecode
        self._values = values
        value_type = _TYPES.get((self._code, values.itemsize))
        if value_type is None:
            raise TypeError("allreduce() needs values of int64, float32 or float64, not of the "
                            f"type '{getattr(values, 'dtype', self._code)}'; convert them first")
        self._input = view_of(values, "the array", BUFFER_BYTES)
        self.call = Call(ALLREDUCE, value_type, _OPERATIONS[op],
                         len(self._input) // values.itemsize,
                         _hash_shape(getattr(values, "shape", ())))

    def run(self, run_round: Round, rank: int, size: int) -> Steps[Any]:
        width = self._values.itemsize
        if isinstance(self._values, array.array):
            result = self._values[:]
        else:
            result = sys.modules["numpy"].empty(self._values.shape, self._code)
        output = view_of(result, "the result", BUFFER_BYTES)
        # An empty array has one segment too, because every call is a barrier.
        for start in range(0, len(output) or 1, SEGMENT_BYTES):
            segment = slice(start, start + SEGMENT_BYTES)
            values, totals = self._input[segment], output[segment]
            if len(values) * (size - 1) <= SMALL_BYTES:
                self._reduce(totals, (yield from run_round([values] * size)))
                continue
            bounds = [len(values) // width * i // size * width for i in range(size + 1)]
            shares = list(map(slice, bounds, bounds[1:]))
            own = totals[shares[rank]]
            self._reduce(own, (yield from run_round([values[share] for share in shares])))
            for share, part in zip(shares, (yield from run_round([own] * size))):
                totals[share] = part
        return result[0] if self._is_number else result

    def _reduce(self, totals: memoryview, parts: list[memoryview]) -> None:
        if not totals:
            return
        if self._is_number and (self.call.type, self.call.operation) == (INT64, SUM):
            total = sum(part.cast("q")[0] for part in parts)
            if not -2**63 <= total < 2**63:
                raise OverflowError(f"the sum {total} does not fit into an int64; add floats, or "
                                    "pass an array if the sum should wrap around")
        totals[:] = parts[0]
        # Calling numpy costs more than combining a few values without it.
        if self.call.length > 4 and sys.modules.get("numpy"):
            _reduce_with_numpy(totals, parts[1:], self._code, self.call.operation)
        else:
            _reduce_plainly(totals, parts[1:], self._code, self.call.operation)
