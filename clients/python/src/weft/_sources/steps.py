"""The operations that the blocking source, the asyncio source and the producer share.

They are generators, which yield whenever they have to wait. The state is in the C library, so a
timeout or a signal handler may end an operation at any point, and the next call resumes it."""

from __future__ import annotations

import errno
import os
from typing import Callable, Optional, Union

from .. import _native
from .._base.arguments import check_number, check_text
from .._protocol import KeyOf, Mark, Outcome, Record, StreamError, WeftError, describe
from .._streams.connection import Connection, Steps, error_of, report_event
from .._streams.processes import left_to_parent
from .._streams.requests import wait_for_restart

# The values of enum weft_format and enum weft_source_flag.
_WHOLE, _KEYED, _HASHED = 1, 2, 4
STARTED, EXACTLY_ONCE, ENDING, ENDED, FAILED, REFUSED, WRONG_FORMAT, NODE_STOPPING = (
    1 << bit for bit in range(8))
_POSITION_MAX = 64
_ERROR_BYTES = 256  # The node keeps no more than this.


class SourceSteps:
    """The format is fixed before any key is known. A source with a key function therefore uses
    HASHED, which can carry any key. If a sink refuses that, the source attaches again with KEYED,
    which is limited to keys that occur literally in their records."""

    def __init__(self, path: str, stage: str, key: Optional[KeyOf], sinks: int = 1,
                 on_mark: Optional[Callable[[Mark], None]] = None,
                 on_outcome: Optional[Callable[[Outcome], None]] = None,
                 name: Optional[str] = None, to: Union[int, str, None] = None,
                 is_producer: bool = False) -> None:
        if isinstance(to, str) and to.isascii() and to.isdigit():
            to = int(to)  # Requests such as members() return ids as strings.
        self._to = 0 if to is None else check_number("to", to, 1)
        if not (0 < len(check_text(stage).encode()) < 256 and 0 <= sinks < 1 << 32
                and self._to < 1 << 64):
            raise ValueError("invalid stage name, number of sinks, or id of a node")
        if name == "":
            raise ValueError("the name of a source must not be empty")
        self._name = "" if name is None else check_text(name)
        self._path, self.stage, self.key, self._sinks = path, stage, key, sinks
        self._on_mark, self._on_outcome, self._is_producer = on_mark, on_outcome, is_producer
        self._format = _WHOLE if key is None and not is_producer else _HASHED
        self.native = _native.Source()
        self.link: Optional[Connection[_native.Source]] = None
        # The values of `committed`, `position` and `skip`, once the source has begun.
        self._resumption: Optional[tuple[int, bytes, int]] = None
        self._is_resuming = False  # The program has read one of them.
        # A wake-up function for each thread or task that is waiting for a commit.
        self.commit_waiters: set[Callable[[], None]] = set()
        self._is_reporting = False  # A callback that sends must not begin the next callback.
        self._announced = (0, 0)  # The state of which all waiters have been told.

    # --- state ---

    @property
    def resumption(self) -> Optional[tuple[int, bytes, int]]:
        """Only the program's questions may read this. A source whose program never asks is
        refused if it repeats committed records."""
        if self._resumption is not None and not self._is_resuming:
            self.native.note_resuming()
            self._is_resuming = True
        return self._resumption

    def has(self, flags: int) -> bool:
        return bool(self.native.flags & flags)

    def timeout_message(self) -> str:
        return f"timed out: {self.native.waits_for()}"

    def check_process(self) -> None:
        left_to_parent.detect_fork()
        if self.link is not None and self.link.is_inherited:
            raise WeftError("this source belongs to the process that opened it; open another one "
                            "after the fork")

    def check(self) -> None:
        """Tells the program of a failure, after which its exit code no longer has to."""
        self.check_process()
        if self.has(FAILED):
            self.abort()
            raise StreamError(self.native.error(), self.native.acknowledged)

    def check_exactly_once(self) -> None:
        if not self.has(EXACTLY_ONCE):
            raise WeftError(f"cannot wait for a commit, because stage {self.stage} has "
                            "at-most-once sinks, which do not commit records")

    def is_committed(self, count: int) -> bool:
        """Returns True if the first `count` records are committed, and raises an error if the
        source can no longer learn that."""
        self.check_exactly_once()
        has_failed = self.has(FAILED)  # The last commit may arrive just before the failure.
        if self.native.acknowledged >= count:
            return True
        if has_failed:
            self.abort()
            raise StreamError(f"{self.native.error()}; {self._describe_commits(count)} may have "
                              "been committed too", self.native.acknowledged)
        return False

    def commit_timeout_message(self, count: int) -> str:
        return f"{self.timeout_message()}; {self._describe_commits(count)} may still be committed"

    def _describe_commits(self, count: int) -> str:
        return (f"{self.native.acknowledged:,} of {count:,} records are known to be committed, and "
                "the others")

    def note_reentry(self) -> None:
        """Tells an interrupted call that another one may have done what it waits for."""
        if self.link is not None:
            self.link.was_reentered = True

    # --- calls that do not wait ---

    def add(self, record: Record, key: Optional[KeyOf]) -> None:
        """Adds the record, even if there is no room."""
        if not self.native.send_slice((record,), key, 0, [0]):
            self.refuse()

    def refuse(self) -> None:
        self.check()
        raise WeftError("a record cannot be sent after the end of the input")

    def set_position(self, position: bytes) -> None:
        if not self._name:
            raise WeftError("only a named source can set a position: open the source with `name=`")
        if not isinstance(position, (bytes, bytearray, memoryview)):
            raise TypeError(f"a position must be bytes, not {type(position).__name__}")
        self.check_process()
        if self.native.set_position(position := bytes(position)):
            return
        self.check()
        if not 0 < len(position) <= _POSITION_MAX:
            raise ValueError(f"the position has {len(position):,} bytes, and must have between 1 "
                             f"and {_POSITION_MAX}")
        if self.has(ENDING):
            raise WeftError("a position cannot be set after the end of the input")

    def advance(self, is_quiet: bool = False) -> None:
        """Sends and receives what it can. A failure is left for `check` to report, and if the call
        `is_quiet`, so is an exception from a callback."""
        self.native.advance()
        try:
            if self.native.has_event() and not self._is_reporting:
                self._report_events(is_quiet)
        finally:
            self._wake()

    def _report_events(self, is_quiet: bool) -> None:
        """Each callback is called exactly once, or else the source fails."""
        try:
            self._is_reporting = True
            while event := self.native.take_event():
                report_event(self._on_mark, self._on_outcome, *event)
            self._is_reporting = False
        except BaseException as error:
            self.interrupt(error)
            if not (is_quiet and isinstance(error, Exception)):
                self.abort()
                raise

    def interrupt(self, error: BaseException) -> None:
        self._on_mark = self._on_outcome = None
        self.native.stop(f"it was interrupted by {type(error).__name__} while it ran a callback or "
                         "handled a message from the node; open a new source")

    def _wake(self) -> None:
        """Wakes the other threads and tasks if this one has received what they may wait for."""
        state = self.native.flags | self.native.has_ended << 8, self.native.acknowledged
        if state != self._announced and self.link is not None:
            self.link.wake()
            for waiter in list(self.commit_waiters):
                waiter()
            self._announced = state

    def abort(self, error: Optional[BaseException] = None) -> None:
        """Closes the connection on purpose, which fails the source unless it has ended. `error` has
        left the source's block. SystemExit, KeyboardInterrupt and a cancellation are clean
        stops."""
        reason = None
        if isinstance(error, Exception) and not self.has(ENDED):
            reason = describe(error).encode()[:_ERROR_BYTES].decode(errors="ignore")
        self.native.stop(reason)
        (self.link or self.native).close()
        self._wake()

    # --- calls that wait ---

    def _connect(self) -> Steps[None]:
        yield from wait_for_restart(self._path)
        while self.link is None:
            self.check()
            native = _native.Source()
            kind = native.open(os.fsencode(self._path), self.stage, self._sinks, self._format,
                               self._name, self._to, self._on_mark is not None
                               or self._on_outcome is not None, self._is_producer)
            if kind == errno.EAGAIN:
                yield None
            elif kind in (0, errno.EIO):
                self.native, self.link = native, Connection(native)
            else:
                raise error_of(kind, native.error())

    def _until(self, is_done: Callable[[], object]) -> Steps[None]:
        while True:
            self.check_process()
            self.advance()
            if self.has(FAILED | ENDED) or is_done():
                return self.check()
            yield self.link

    def begin(self) -> Steps[None]:
        """Waits until the source has started, or until it learns that an earlier source with its
        name has ended, in which case the sinks may have exited too."""
        while self._resumption is None:
            if self.link is None:
                yield from self._connect()
            self.check_process()
            self.advance()
            if self.link and self._format == _HASHED and self.has(WRONG_FORMAT):
                self.link.close()
                self._format, self.link, self.native = _KEYED, None, _native.Source()
                continue
            self.check()
            if self.has(STARTED) or self.native.has_ended:
                self._resumption = self.native.resumption()
            else:
                yield self.link

    def prepare(self) -> Steps[None]:
        """Waits until there is room for records, or until a record would be refused."""
        return self._until(lambda: self.native.renew_room() or self.has(ENDING))

    def flush(self) -> Steps[None]:
        return self._until(lambda: not (self.link and self.link.can_send))

    def finish(self) -> Steps[None]:
        """Ends the input, and waits for the last acknowledgement."""
        while True:
            self.check_process()
            self.native.finish()
            self.advance()
            self.check()
            if self.has(ENDED):
                return self.abort()
            yield self.link
