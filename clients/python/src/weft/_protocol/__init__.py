"""The protocol of the local socket (docs/internals/local.md). This package performs no I/O.

The public errors and values must stay in this module, because pickles contain its name."""

from __future__ import annotations

import dataclasses
from typing import Any, Callable, Union

Record = Union[bytes, str]
KeyOf = Callable[[bytes], Union[bytes, str]]


class WeftError(Exception):
    """The node has refused a request, or cannot be reached. This is the base class of Weft's other
    errors."""

    may_be_committed: bool  # Only the errors of `Producer.send` have this attribute.

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling passes `args` to __init__, whose parameters differ in subclasses.
        return _restore_error, (type(self), self.args), vars(self)


def _restore_error(kind: type[WeftError], args: tuple[object, ...]) -> WeftError:
    return kind.__new__(kind, *args)


class SendTimeoutError(TimeoutError):
    """The `TimeoutError` of a producer's or a peer's send. It is not a `WeftError`. Catch this
    class so that type checkers recognize its attributes.

    - [`Producer.send()`](#weftproducersend) sets `may_be_committed`.
    - `Peers.send_to()` and `Peers.fan_out_barrier()` set `failed` and `timed_out`, as in a
      [`PeerError`](#weftpeererror)."""

    may_be_committed: bool
    failed: dict[int, str]
    timed_out: list[int]


class NoNodeError(WeftError):
    """No node answers, because it has exited or has not started yet."""


class StreamError(WeftError):
    """A source or sink has failed. `records` is the number of its acknowledged records."""

    def __init__(self, text: str, records: int) -> None:
        super().__init__(text)
        self.records = records


class LeftOutError(StreamError):
    """A `StreamError` which reports that the node has given the uncommitted records of a
    `committing_sink()` to other sinks. The program must open a new sink."""


@dataclasses.dataclass(frozen=True)
class Mark:
    """The argument of an `on_mark` callback: the place of a checkpoint or commit in a stream.

    - `checkpoint` and `epoch` identify the checkpoint. Its `Outcome` has the same values.
    - `records` is the number of the stream's records before this place."""

    checkpoint: int
    epoch: int
    records: int


@dataclasses.dataclass(frozen=True)
class Outcome:
    """The argument of an `on_outcome` callback: the result of a checkpoint or commit.

    - `checkpoint` and `epoch` identify the checkpoint, as in its `Mark`.
    - `state` is "committed", "aborted" or "unknown". A source also gets "aborted" if a checkpoint
      was committed while a sink that the source had sent records to was on a
      [suspended node](delivery.md#suspended-nodes).
    - `reason` is the node's explanation, and may be empty."""

    checkpoint: int
    epoch: int
    state: str
    reason: str
