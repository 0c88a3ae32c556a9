"""The part of a source's interface that never waits, and is the same for threads and asyncio."""

from __future__ import annotations

from typing import Callable, Optional, Union

from .._protocol import KeyOf, Mark, Outcome, WeftError
from .._streams.blocking import deadline_of
from .._streams.processes import BoundToProcess
from .steps import SourceSteps
from .unclosed import Unclosed
from .unfinished import Unfinished


class BaseSource(BoundToProcess):
    # The subclass defines these two methods. The first gets the initial timeout.
    _open: Callable[..., None]
    _may_have_reader: Callable[..., bool]

    def __init__(self, path: str, stage: str, key: Optional[KeyOf], sinks: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], name: Optional[str],
                 to: Union[int, str, None], timeout: Optional[float]) -> None:
        self.timeout: Optional[float] = None
        self._steps = SourceSteps(path, stage, key, sinks, on_mark, on_outcome, name, to)
        self._unfinished = Unfinished(self._steps)
        self._open(timeout)
        self._unclosed = Unclosed(self._steps)

    def _resumption(self, attribute: str) -> tuple[int, bytes, int]:
        if self._steps.resumption is None:
            raise WeftError(f"`{attribute}` is not known before the source is attached: use "
                            "`async with`")
        return self._steps.resumption

    @property
    def committed(self) -> int:
        """The number of records that earlier sources with this name have committed."""
        return self._resumption("committed")[0]

    @property
    def position(self) -> Optional[bytes]:
        """The place in your input at which to resume, or None. It is the last committed position
        that an earlier source with this name passed to `set_position()`."""
        return self._resumption("position")[1] or None

    @property
    def skip(self) -> int:
        """The number of records to skip when you resume reading at `position`, because they are
        already committed."""
        return self._resumption("skip")[2]

    @property
    def sent(self) -> int:
        """The number of records queued so far, including by calls that later failed."""
        return self._steps.native.sent

    def _deadline(self, timeout: Optional[float]) -> float:
        return deadline_of(self.timeout if timeout is None else timeout)

    def set_position(self, position: bytes) -> None:
        """Declares that you have sent all records before this
        [position](sources.md#resume-from-a-position) in your input. The call never waits. You may
        call it after every record, including the records that you skip when resuming."""
        self._steps.set_position(position)

    def __del__(self) -> None:
        if hasattr(self, "_unclosed"):  # __init__ may have failed.
            self._unclosed.drop(self._may_have_reader())
