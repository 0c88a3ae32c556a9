"""The operations that the blocking client and the asyncio client share, written as generators.

A generator yields whenever it has to wait. If it yields a link, the client waits until that link
can receive data or send its queued output. If it yields None, the client pauses briefly. A client
may abandon a generator at any yield, as it does after a timeout. Nothing is lost then, and the next
call resumes the operation.

An exception from a signal handler can also end a generator between two yields. A source then
resumes too. A sink or a watch resumes if it was waiting, and fails if it was handling its input."""

from __future__ import annotations

import operator
from typing import Any, Callable, Iterator, Optional, Sequence, TypeVar, Union

from .._base import exit_code
from .._protocol import NoNodeError, Record, StreamError, WeftError
from .._protocol.streams import SinkStream, SourceStream, summarize_losses
from .._protocol.wire import Answers
from .connection import Steps as Steps  # noqa: PLC0414
from .connection import Waitable as Waitable  # noqa: PLC0414
from .link import Link, connect, left_to_parent
from .requests import STILL_STOPPING as STILL_STOPPING  # noqa: PLC0414
from .requests import Changes as Changes  # noqa: PLC0414
from .requests import call as call  # noqa: PLC0414
from .requests import wait_for_node as wait_for_node  # noqa: PLC0414
from .requests import wait_for_restart as wait_for_restart  # noqa: PLC0414
from .source_status import SourceStatus

_Result = TypeVar("_Result")

PAUSE_S = 0.02  # The length of the pause when a generator yields None.
LINGER_S = 0.002  # How long a record waits for further records to share its frame.
QUEUE_BYTES = 256 * 1024  # A source accepts no more records while this many bytes are unsent.
SLICE_RECORDS = 1024  # The most records that a source packs in one step.


def open_link(path: str, output: bytearray) -> Steps[Link]:
    while (link := connect(path, output)) is None:
        yield None
    return link


def await_answer(link: Link, answers: Answers, command: str) -> Steps[Any]:
    """Sends the request that is queued on the link, and returns its answer."""
    while True:
        link.send()
        data = link.receive()
        if data is None:
            yield link
        elif not data:
            raise NoNodeError(f"the node closed the connection before answering {command}")
        else:
            for answer in answers.feed(data):
                return answer


def split_records(records: Sequence[Record], first: int) -> Iterator[Sequence[Record]]:
    """Splits `records[first:]` into slices of less than QUEUE_BYTES, or into single records."""
    for at in range(first, len(records), SLICE_RECORDS):
        part = records[at:at + SLICE_RECORDS]
        if set(map(type, part)) <= {bytes, str} and sum(map(len, part)) < QUEUE_BYTES:
            yield part
        else:
            yield from zip(part)


class Attached:
    """The connection handling that sources and sinks have in common."""

    def __init__(self, path: str, stream: Union[SourceStream, SinkStream]) -> None:
        self._path = path
        self._stream = stream
        self.role = stream.role
        self._link: Optional[Link] = None
        left_to_parent.add(self)

    def leave_to_parent(self) -> None:
        """Called in a forked child. Subclasses use it to make the next call check the link."""

    @property
    def waits_for(self) -> str:
        return self._stream.waits_for

    @property
    def is_open(self) -> bool:
        return self._link is not None

    @property
    def is_closed(self) -> bool:
        return self._link is not None and self._link.is_closed

    def check(self) -> None:
        left_to_parent.detect_fork()
        if self._link is not None and self._link.is_inherited:
            raise WeftError(f"this {self.role} belongs to the process that opened it; open "
                            "another one after the fork")
        self._stream.check()

    def open(self) -> Steps[Link]:
        """Connects if necessary, and sends as much queued output as the socket accepts."""
        if self._link is None:
            yield from wait_for_restart(self._path)
        while self._link is None:
            self.check()
            self._link = connect(self._path, self._stream.output)
            if self._link is None:
                yield None
        return self._send(self._link)

    def _send(self, link: Link) -> Link:
        """Does what `open` does once there is a link."""
        self.check()
        if link.is_closed and not self._stream.is_over:
            raise self._stream.fail(f"the {self.role} is closed")
        link.send()
        return link

    def note_reentry(self) -> None:
        """Tells an interrupted call that a signal handler may have done what it waits for."""
        if self._link is not None:
            self._link.was_reentered = True

    def close(self) -> None:
        self.shut()

    def shut(self) -> None:
        """Only closes the connection, which is safe while another thread is waiting for it. The
        call in the waiting thread then fails."""
        if self._link is not None:
            self._link.close()
        elif not self._stream.is_over:
            self._stream.fail(f"the {self.role} is closed")


class SourceSteps(Attached):
    def __init__(self, path: str, stream: SourceStream) -> None:
        super().__init__(path, stream)
        self.stream = stream
        self.identity = object()
        self._must_be_closed = True
        self._is_failure_hidden = False  # The source has failed outside the program's calls.
        self._status = SourceStatus(path, stream.stage, stream.name)
        # A wake-up function for each thread or task that is waiting for a commit.
        self.commit_waiters: set[Callable[[], None]] = set()

    def leave_to_parent(self) -> None:
        self.stream.is_collecting = False
        self._must_be_closed = False
        self._status.is_over = True

    def abort(self, error: Optional[BaseException] = None) -> None:
        """Closes the connection on purpose, which fails the source unless it has ended. `error` is
        the exception that has left the source's block, if any."""
        self._begin_closing()
        stream = self.stream
        # A source that the node has refused took no part in its stage, so it reports no error.
        if error is None and stream.reason and (stream.has_grant or stream.count > 0):
            error = StreamError(stream.reason, 0)
        try:
            self._status.report_end(error)
        finally:
            self.close()

    def is_unconfirmed(self) -> bool:
        """True if records are unconfirmed, and no exception has told the program of a failure."""
        stream = self.stream
        return (self._must_be_closed and stream.acknowledged() < stream.count
                and (not stream.reason or self._is_failure_hidden))

    def _begin_closing(self) -> None:
        """From here on, an exception tells the program of any loss."""
        self._must_be_closed = False
        exit_code.losses.pop(self.identity, None)

    def check(self) -> None:
        if self.stream.reason:
            self._must_be_closed = False
        super().check()

    def receive(self, link: Link) -> bool:
        """Handles what the node has sent. Returns False if nothing has arrived yet."""
        stream = self.stream
        acknowledged = stream.acknowledged()
        try:
            is_open = link.receive_into(stream.input)
            has_handled = stream.handle_input()
            if stream.has_grant:
                self._status.report_running()
            if is_open is False and not (stream.is_over or stream.must_reconnect or link.is_closed):
                raise stream.fail("the node closed the connection")
        finally:
            if stream.reason:
                link.close()
            if stream.is_over or stream.acknowledged() != acknowledged:
                self.wake_commit_waiters()
        if stream.must_reconnect:
            self._link, stream.must_reconnect = None, False
            link.close()
        return has_handled or is_open is not None

    def receive_now(self) -> None:
        """Handles everything that has arrived. A failure of the source, including an exception from
        a callback, is left for the program's next call to report."""
        try:
            while self.link is not None and self.receive(self.link):
                pass
        except Exception:
            if not self.stream.reason:
                raise
            self._is_failure_hidden = True

    @property
    def link(self) -> Optional[Link]:
        """The connection, or None if nothing more can arrive on it."""
        return None if self.is_closed or self.stream.is_over else self._link

    def wake_commit_waiters(self) -> None:
        for waiter in list(self.commit_waiters):
            waiter()

    def is_committed(self, count: int) -> bool:
        """Returns True if the first `count` records are committed, and raises an error if the
        source can no longer learn that. It changes nothing, so a thread needs no lock."""
        stream = self.stream
        if self._link is not None and self._link.is_inherited:
            self.check()
        stream.check_exactly_once()
        # These are read first, because the last commit may arrive just before the end.
        is_closed, reason = self.is_closed, stream.reason
        if stream.acknowledged() >= count:
            return True
        if reason or is_closed:
            self._must_be_closed = False
            raise StreamError(
                f"{reason or 'the source is closed'}; {stream.describe_commits(count)}, and the "
                "others may have been committed too", stream.acknowledged())
        return False

    def commit_timeout_message(self, count: int) -> str:
        return (f"timed out: {self.waits_for}; {self.stream.describe_commits(count)}, and the "
                "others may still be committed")

    def _until(self, is_done: Callable[[], bool]) -> Steps[None]:
        while True:
            link = yield from self.open()
            if is_done() or self.stream.is_over:
                return self.check()
            if not self.receive(link):
                yield link

    def begin(self) -> Steps[None]:
        """Waits until the source is attached, or until it learns that an earlier source with its
        name has ended, in which case the sinks may have exited too."""
        return self._until(lambda: self.stream.is_attached or self.stream.has_ended)

    def attach(self) -> Steps[None]:
        return self._until(lambda: self.stream.is_attached)

    def prepare(self) -> Optional[Steps[None]]:
        """Returns the steps that wait until there is room for a record, or None if there is room.
        A program may need this for each record, so the usual case avoids the cost of steps."""
        link = self._link
        if link is not None and self.stream.is_attached:
            self.receive(self._send(link))
            if self._has_room():
                return None
        return self._until(self._has_room)

    def _has_room(self) -> bool:
        return (self.stream.is_attached and len(self.stream.output) < QUEUE_BYTES
                and self._link is not None and not self._link.is_send_closed)

    def send_frames(self) -> None:
        """Sends what the socket accepts now. The next record must be preceded by `prepare`."""
        if self._link is not None:
            self._link.send()
        self.stream.is_collecting = False

    def flush_now(self) -> bool:
        """Sends what the socket accepts now. Returns True if nothing is left to send."""
        self.stream.flush()
        self.send_frames()
        if self._link is None or not self._link.can_send:
            return True
        self._link.wake()
        return False

    def flush(self) -> Optional[Steps[None]]:
        """Returns the steps that wait until all records are sent, or None if they are."""
        self.stream.flush()
        if self._link is not None and not self._send(self._link).output:
            return None
        return self._until(lambda: not self.stream.output)

    def finish(self) -> Steps[None]:
        """Ends the input, and waits for the last acknowledgement."""
        self._begin_closing()
        yield from self.begin()
        if self.stream.is_attached or self.stream.count > 0:
            yield from self.attach()
        if self.stream.is_attached or self.stream.must_report_end:
            self.stream.end()
            yield from self._until(lambda: self.stream.is_over)
        self.stream.is_ending = self.stream.is_over = True
        self.abort()

    def read(self) -> Steps[None]:
        """Handles the node's frames until the source has ended. The program's next call reports a
        failure."""
        while (link := self.link) is not None:
            link.send()
            self.receive_now()
            if self.link is link:
                yield link


class SinkSteps(Attached):
    def __init__(self, path: str, stream: SinkStream) -> None:
        super().__init__(path, stream)
        self.stream = stream
        # The records of `_latest` that have not been returned.
        self.rest: Iterator[bytes] = iter(())
        self._latest: list[bytes] = []
        # How many of the returned records the program may still be processing.
        self._unprocessed = 1
        self._is_busy = False  # A call is changing the state.

    def leave_to_parent(self) -> None:
        self.rest = iter(())

    def fill(self) -> Steps[bool]:
        """Waits until `rest` has records. Returns False at the end of the input."""
        if self._is_busy:
            raise WeftError("a callback of a sink must not read from that sink, and neither must a "
                            "signal handler that has interrupted it")
        self.check()
        while operator.length_hint(self.rest) == 0:
            self._change(self._acknowledge, len(self._latest))
            if not self.stream.is_over:
                yield from self.open()
            if self._change(self._take):
                continue
            if self.stream.is_over:
                yield from self._finish()
                return False
            link = yield from self.open()
            if not self._change(self._receive, link):
                yield link
        return True

    def _change(self, function: Callable[..., _Result], *arguments: object) -> _Result:
        """Calls a function that changes the state. Any exception fails the sink."""
        try:
            self._is_busy = True
            result = function(*arguments)
            self._is_busy = False
        except BaseException as error:
            self._is_busy = False
            self.interrupt(error)
            raise
        return result

    def interrupt(self, error: BaseException) -> None:
        """Fails the sink, because the exception may have discarded records. The records that the
        program has processed are still acknowledged, unless the sink had already failed."""
        try:
            self.close()
        finally:
            self.stream.interrupt(error)

    def take_rest(self) -> list[bytes]:
        """Returns the records of `rest`. The caller must pass any exception to `interrupt`."""
        self._unprocessed = operator.length_hint(self.rest)
        return list(self.rest)

    def _acknowledge(self, count: int) -> None:
        # The records are forgotten first, so that an interruption cannot count them twice.
        latest, self._latest = self._latest, []
        if latest:
            self.stream.mark_processed(latest[:count])

    def _receive(self, link: Link) -> bool:
        """Passes received data to the stream. Returns False if nothing has arrived yet."""
        data = link.receive()
        if data or data is not None and not link.is_closed:
            self.stream.receive(data)
        return data is not None

    def _take(self) -> bool:
        """Moves the records of the next frame to `rest`. Returns False if there is no frame."""
        records = self.stream.take()
        if records is None:
            return False
        # `_latest` comes last, because `close` acknowledges its records that are not in `rest`.
        self.rest, self._unprocessed = iter(records), 1
        self._latest = records
        if self.is_closed:  # A signal handler or another thread has closed the sink meanwhile.
            self._latest, self.rest = [], iter(())
        return True

    def _finish(self) -> Steps[None]:
        """Sends the last frames, closes the connection, and reports lost sources."""
        link = yield from self.open()
        while link.can_send and link.receive() != b"":
            yield link
            link.send()
        link.close()
        self.check_lost()

    def check_lost(self) -> None:
        """Raises StreamError if a source was lost, because the input is then incomplete."""
        lost = self.stream.lost
        if lost:
            raise self.stream.fail(summarize_losses(lost[0], len(lost)))

    def close(self) -> None:
        """Acknowledges the records that the program has processed, and closes the connection."""
        if self._link is not None and not self._link.is_closed and not self.stream.reason:
            taken = len(self._latest) - operator.length_hint(self.rest)
            self._acknowledge(max(0, taken - self._unprocessed))
            self.stream.grant_rest()
            self._link.send()
        self._latest, self.rest = [], iter(())
        super().close()
