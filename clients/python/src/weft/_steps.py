"""The operations that the blocking client and the asyncio client share, written as generators.

A generator yields whenever it has to wait. If it yields a link, the client waits until that link
can receive data or send its queued output. If it yields None, the client pauses briefly. A client
may abandon a generator at any yield, as it does after a timeout. Nothing is lost then, and the next
call resumes the operation."""

from __future__ import annotations

import operator
import time
from collections import deque
from typing import (Any, Callable, Generator, Iterator, Optional, Sequence, TypeVar,
                    Union)

from ._link import Link, connect, left_to_parent
from ._protocol import (Answers, NoNodeError, Record, SinkStream, SourceStream, WeftError,
                        request)

_Result = TypeVar("_Result")
Steps = Generator[Optional[Link], None, _Result]

PAUSE_S = 0.02  # The length of the pause when a generator yields None.
LINGER_S = 0.002  # How long a record waits for further records to share its frame.
QUEUE_BYTES = 256 * 1024  # A source accepts no more records while this many bytes are unsent.
SLICE_RECORDS = 1024  # The most records that a source packs in one step.


def _open(path: str, output: bytearray) -> Steps[Link]:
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


def call(path: str, command: str, fields: dict[str, Any]) -> Steps[Any]:
    """Sends a request on a new connection, and returns the answer."""
    answers = Answers(command)
    link = yield from _open(path, bytearray(request(command, fields)))
    try:
        return (yield from await_answer(link, answers, command))
    finally:
        link.close()


def split_records(records: Sequence[Record]) -> Iterator[Sequence[Record]]:
    """Splits the records into slices of less than QUEUE_BYTES, or else into single records."""
    for at in range(0, len(records), SLICE_RECORDS):
        part = records[at:at + SLICE_RECORDS]
        if set(map(type, part)) <= {bytes, str} and sum(map(len, part)) < QUEUE_BYTES:
            yield part
        else:
            yield from zip(part)


def wait_for_node(path: str, wait_s: float) -> Steps[None]:
    """Waits for a node that is starting."""
    until = time.monotonic() + wait_s
    while True:
        try:
            yield from call(path, "health", {})
            return
        except NoNodeError:
            if time.monotonic() >= until:
                raise
        yield None


class Changes:
    """A request that has many answers, such as a watch."""

    def __init__(self, path: str, command: str, fields: dict[str, Any]) -> None:
        self._path = path
        self._output = bytearray(request(command, fields))
        self._answers = Answers(command)
        self._waiting: deque[dict[str, Any]] = deque()
        self._link = connect(path, self._output)
        if self._link is not None:
            self._link.send()  # Send the request at once, so that no later change is missed.

    def next(self) -> Steps[dict[str, Any]]:
        if self._link is None:
            self._link = yield from _open(self._path, self._output)
        while not self._waiting:
            if self._link.is_closed:
                raise WeftError("this request is closed, or belongs to another process")
            self._link.send()
            data = self._link.receive()
            if data is None:
                yield self._link
            elif data:
                self._waiting.extend(self._answers.feed(data, is_endless=True))
            elif not self._link.is_closed:
                raise NoNodeError("the node closed the connection")
        return self._waiting.popleft()

    def close(self) -> None:
        if self._link is not None:
            self._link.close()


class Attached:
    """The connection handling that sources and sinks have in common."""

    role = ""

    def __init__(self, path: str, stream: Union[SourceStream, SinkStream]) -> None:
        self._path = path
        self._stream = stream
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
        if self._link is not None and self._link.is_inherited:
            raise WeftError(f"this {self.role} belongs to the process that opened it; open "
                            "another one after the fork")
        self._stream.check()

    def open(self) -> Steps[Link]:
        """Connects if necessary, and sends as much queued output as the socket accepts."""
        self.check()
        while self._link is None:
            self._link = connect(self._path, self._stream.output)
            if self._link is None:
                yield None
        if self._link.is_closed and not self._stream.is_over:
            raise self._stream.fail(f"the {self.role} is closed")
        self._link.send()
        return self._link

    def receive(self, link: Link) -> bool:
        """Passes received data to the stream. Returns False if nothing has arrived yet."""
        data = link.receive()
        if data or data is not None and not link.is_closed:
            try:
                self._stream.receive(data)
            except BaseException:
                self.close()
                raise
        return data is not None

    def close(self) -> None:
        if self._link is not None:
            self._link.close()
        elif not self._stream.is_over:
            self._stream.fail(f"the {self.role} is closed")

    def shut(self) -> None:
        """Closes the connection while another thread may be waiting for it. The call in the waiting
        thread then fails."""
        if self._link is not None:
            self._link.close()
        else:
            self._stream.fail(f"the {self.role} is closed")


class SourceSteps(Attached):
    role = "source"

    def __init__(self, path: str, stream: SourceStream) -> None:
        super().__init__(path, stream)
        self.stream = stream

    def leave_to_parent(self) -> None:
        self.stream.is_collecting = False

    def receive(self, link: Link) -> bool:
        has_received = super().receive(link)
        if self.stream.must_reconnect:
            self.stream.must_reconnect = False
            self._link = None
            link.close()
        return has_received

    def _until(self, is_done: Callable[[], bool]) -> Steps[None]:
        while True:
            link = yield from self.open()
            if is_done():
                return self.check()
            if not self.receive(link):
                yield link

    def begin(self) -> Steps[None]:
        """Waits until the source is attached, or until it learns that an earlier source with its
        name has ended, in which case the sinks may have exited too."""
        return self._until(lambda: self.stream.is_attached or self.stream.has_ended)

    def attach(self) -> Steps[None]:
        return self._until(lambda: self.stream.is_attached)

    def prepare(self) -> Steps[None]:
        """Waits until there is room for a record."""
        yield from self.attach()
        link = yield from self.open()
        self.receive(link)
        yield from self._until(
            lambda: len(self.stream.output) < QUEUE_BYTES and not link.is_send_closed)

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

    def flush(self) -> Steps[None]:
        self.stream.flush()
        return self._until(lambda: not self.stream.output)

    def finish(self) -> Steps[None]:
        """Ends the input, and waits for the last acknowledgement."""
        yield from self.begin()
        if self.stream.is_attached or self.stream.count > 0:
            yield from self.attach()
            if not self.stream.is_ending:
                self.stream.end()
            yield from self._until(lambda: self.stream.is_over)
        self.stream.is_over = True
        self.close()

    def read(self) -> Steps[None]:
        """Handles the node's frames until the source has ended."""
        return self._until(lambda: self.stream.is_over)


class SinkSteps(Attached):
    role = "sink"

    def __init__(self, path: str, stream: SinkStream) -> None:
        super().__init__(path, stream)
        self.stream = stream
        # The records of `_latest` that have not been returned.
        self.rest: Iterator[bytes] = iter(())
        self._latest: list[bytes] = []
        # How many of the returned records the program may still be processing.
        self._unprocessed = 1
        self._is_taking = False

    def leave_to_parent(self) -> None:
        self.rest = iter(())

    def fill(self) -> Steps[bool]:
        """Waits until `rest` has records. Returns False at the end of the input."""
        if self._is_taking:
            raise WeftError("a callback of a sink must not read from that sink")
        self.check()
        while operator.length_hint(self.rest) == 0:
            self._acknowledge(len(self._latest))
            if not self.stream.is_over:
                yield from self.open()
            records = self._take()
            if records is not None:
                self._latest, self.rest, self._unprocessed = records, iter(records), 1
            elif self.stream.is_over:
                yield from self._finish()
                return False
            else:
                link = yield from self.open()
                if not self.receive(link):
                    yield link
        return True

    def take_rest(self) -> list[bytes]:
        records = list(self.rest)
        self._unprocessed = len(records)
        return records

    def _acknowledge(self, count: int) -> None:
        if self._latest:
            self.stream.mark_processed(self._latest[:count])
            self._latest = []

    def _take(self) -> Optional[list[bytes]]:
        self._is_taking = True
        try:
            return self.stream.take()
        except BaseException:
            self.close()
            raise
        finally:
            self._is_taking = False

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
        if self.stream.lost:
            more = len(self.stream.lost) - 1
            others = f"; and {more} more" if more else ""
            raise self.stream.fail(self.stream.lost[0] + others)

    def close(self) -> None:
        """Acknowledges the records that the program has processed, and closes the connection."""
        if self._link is not None and not self._link.is_closed and not self._is_taking:
            taken = len(self._latest) - operator.length_hint(self.rest)
            self._acknowledge(max(0, taken - self._unprocessed))
            self.stream.grant_rest()
            self._link.send()
        self.rest = iter(())
        super().close()
