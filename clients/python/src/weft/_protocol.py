"""The public errors and values. They must stay in this module, because pickles contain its name."""

from __future__ import annotations

import dataclasses
from typing import Any, Callable, Union

Record = Union[bytes, str]
KeyOf = Callable[[bytes], Union[bytes, str]]


class WeftError(Exception):
    """The node has refused a request, or cannot be reached."""

    may_be_committed: bool  # Only the errors of `Producer.send` have this attribute.

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling passes `args` to __init__, whose parameters differ in subclasses.
        return _restore_error, (type(self), self.args), vars(self)


def _restore_error(kind: type[WeftError], args: tuple[object, ...]) -> WeftError:
    return kind.__new__(kind, *args)


class SendTimeoutError(TimeoutError):
    """A send has timed out. A producer sets the attribute `may_be_committed`, and a peer sets
    `failed` and `timed_out`, as in `PeerError`."""

    may_be_committed: bool
    failed: dict[int, str]
    timed_out: list[int]


class NoNodeError(WeftError):
    """The node cannot be reached. It has exited or has not started yet, or this process cannot open
    another socket."""


class StreamError(WeftError):
    """A source, sink or peer has failed. `records` is the number of its acknowledged records."""

    def __init__(self, text: str, records: int) -> None:
        super().__init__(text)
        self.records = records


class LeftOutError(StreamError):
    """The cluster [treats this `committing_sink()` as failed](delivery.md#when-a-sink-fails), and
    sends its uncommitted records to other sinks. Open a new sink."""


def text_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # The program's exception has a faulty __str__.
        return ""


def describe(error: BaseException) -> str:
    """Returns a program's error on one line, for a report to the node. The node keeps only its
    beginning. Weft's own errors need no type."""
    text = " ".join(text_of(error)[:1000].replace("\0", " ").split())
    if not (text and isinstance(error, WeftError)):
        text = f"{type(error).__name__}: {text}".removesuffix(": ")
    return text.encode(errors="replace").decode()


@dataclasses.dataclass(frozen=True)
class Mark:
    """The argument of `on_mark`. The numbers `checkpoint` and `epoch` identify a checkpoint or
    commit. `records` is the total number of this source's or sink's records before that point."""

    checkpoint: int
    epoch: int
    records: int


@dataclasses.dataclass(frozen=True)
class Outcome:
    """The argument of `on_outcome`: the result for the `Mark` with the same `checkpoint` and
    `epoch`.

    `state` is "committed", "aborted" or "unknown", and `reason` may explain it. A checkpoint skips
    [suspended nodes](delivery.md#suspended-nodes). Sources that have sent records to those nodes
    get "aborted" even if the checkpoint commits.
    """

    checkpoint: int
    epoch: int
    state: str
    reason: str
