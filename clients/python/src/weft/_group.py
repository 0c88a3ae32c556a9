"""A member of a group (docs/internals/local.md, "Groups").

The member keeps a buffer for each rank, which becomes one RECORDS frame. Its records for itself
pass through the node like all others.

    JOINING ──MEMBERS──► PASSING ──the call returns──► SENDING ──barrier──► MEETING
                          │  ▲                                                 │
                FINISHED ◄┘  └──────────────────────── MEET ───────────────────┘

Frames are handled only up to MEMBERS or MEET, so the program sees no record of the next round
before the call that ends this round has returned.

All work except appending one record to buffers happens in `Group._perform`. Any exception there,
other than the call's own timeout, fails the group, so a half-changed state is never used."""

from __future__ import annotations

import enum
import itertools
import re
import select
import struct
from collections import deque
from types import TracebackType
from typing import Callable, Iterable, Optional, Union

from ._arguments import check_number
from ._blocking import deadline_of, run
from ._link import left_to_parent
from ._protocol import (
    ATTACH,
    FAIL,
    REFUSED,
    STATE,
    WHOLE,
    Frames,
    KeyOf,
    Record,
    WeftError,
    check_text,
    frame,
    to_bytes,
)
from ._steps import QUEUE_BYTES, Steps, open_link
from ._xxh3 import fastest_xxh3

MEMBERS, RECORDS, MEET = 0x4A, 0x4B, 0x4C
MEMBER = 6  # The role in ATTACH.
BARRIER, FINISH, FINAL = 0, 1, 2  # The kinds of MEET.

SIZE_MAX = 64
RECORD_BYTES = 64 * 1024  # The size of the longest record.
FILLED_BYTES = 63 * 1024  # A buffer exceeds this size only if it holds a single record.

_ATTACH = struct.Struct("<BBIB")
_FAIL = struct.Struct("<IQB")
_MEET = struct.Struct("<QB")
_U32 = struct.Struct("<I")
_pack_u32 = _U32.pack
_WAITS_FOR = "waiting for the other members of group {}"


class GroupError(WeftError):
    """A group has failed or was refused, and cannot be used any more. If a member was lost, the
    message names that member."""


class _Phase(enum.Enum):
    JOINING = enum.auto()
    SENDING = enum.auto()
    MEETING = enum.auto()
    PASSING = enum.auto()
    FINISHED = enum.auto()


def _check_range(name: str, value: int, least: int, most: int) -> int:
    if check_number(name, value, least) > most:
        raise ValueError(f"{name} is {value}, and must be between {least} and {most}")
    return value


def _encode(records: list[bytes]) -> list[bytes]:
    """Returns the records with their heads, in pieces that each fit into a buffer."""
    longest = max(map(len, records), default=0)
    if longest > RECORD_BYTES:
        raise ValueError(f"a record of {longest:,} bytes is too long; a group accepts at most "
                         f"{RECORD_BYTES:,}")
    parts = records * 2
    parts[::2], parts[1::2] = map(_pack_u32, map(len, records)), records
    step = 2 * max(1, FILLED_BYTES // (_U32.size + longest))
    return [b"".join(parts[at:at + step]) for at in range(0, len(parts), step)]


class Group:
    """This program's member of a [group](groups.md). `node.group()` returns it. The `with` block
    joins the group at its start, and closes the member at its end.

    **Call `finish()` inside the block.** If the program leaves the block without it, all other
    members fail, and the block raises `GroupError`, even for `sys.exit(0)`. An exception that
    already reports a failure is passed on unchanged.

    - `size` is the number of members.
    - `ALL` is the rank that stands for all members, including the sender.
    - `timeout` [limits the calls after the join](#timeouts).

    | Exception | Meaning |
    |---|---|
    | `TimeoutError` | The call has sent no record. Repeat it. |
    | `TypeError`, `ValueError` | An argument is invalid. Nothing was sent. |
    | `GroupError` | The group has failed. |
    | any other `WeftError` | The call is not allowed at this point. Nothing was sent. |

    An exception from a callback is passed on and fails the group, so that the other members stop at
    once. So does one from a signal handler, such as `KeyboardInterrupt`, while a call is waiting.

    One thread at a time may use a group, but any thread or signal handler may close it. A forked
    child cannot use its parent's group, and does not affect it."""

    ALL = 0xFFFFFFFF

    def __init__(self, path: str, name: str, size: int, on_record: Callable[[int, bytes], object],
                 on_wait: Optional[Callable[[str], object]], timeout: Optional[float]) -> None:
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", check_text(name)):
            raise ValueError(f"the name of the group is {name!r}, and must be 1 to 64 letters, "
                             "digits, dots, dashes or underscores")
        if not callable(on_record):
            raise TypeError(f"on_record is {on_record!r}, and must be a function")
        self.size = _check_range("size", size, 1, SIZE_MAX)
        self.timeout: Optional[float] = None
        self._name = name
        self._on_record = on_record
        self._on_wait = on_wait
        self._join_timeout = timeout
        self._hash = fastest_xxh3()
        self._phase = _Phase.JOINING
        self._meet: Optional[tuple[int, int]] = None  # The id and kind of the pending barrier.
        self._rank = 0
        self._nodes: list[int] = []
        self._buffers = [bytearray() for _ in range(size)]
        self._may_append = False  # The phase is SENDING, and no call is busy.
        self._is_busy = False  # A call is in `_perform`.
        self._reason = ""  # Why the group has failed, or "" if it has not.
        self._waits_for = _WAITS_FOR.format(name)
        self._frames = Frames()
        self._unhandled: deque[tuple[int, bytes]] = deque()
        attach = frame(ATTACH, _ATTACH.pack(MEMBER, WHOLE, size, len(name)) + name.encode())
        self._link = run(open_link(path, bytearray(attach)), deadline_of(timeout),
                         lambda: f"the node at {path} is not responding")
        self._link.send()

    # --- members ---

    def join(self, timeout: Optional[float] = None) -> None:
        """Waits until exactly `size` members have opened the group. No record arrives during this
        call. The default `timeout` is that of `node.group()`."""
        self._perform(self._join(), self._join_timeout if timeout is None else timeout)

    @property
    def rank(self) -> int:
        """The rank of this member."""
        self._check_joined()
        return self._rank

    def node(self, rank: int) -> int:
        """Returns the id of the node that has the member with this rank."""
        self._check_joined()
        return self._nodes[_check_range("rank", rank, 0, self.size - 1)]

    def owner(self, key: Union[bytes, str]) -> int:
        """Returns the rank that owns the key. Install `xxhash` or libxxhash to make that fast."""
        return self._hash(key if type(key) is bytes else to_bytes(key, "a key")) % self.size

    def _check_joined(self) -> None:
        if not self._nodes:
            raise WeftError("members have no ranks until the group is joined; use a `with` block, "
                            "or call join()")

    def _join(self) -> Steps[None]:
        if self._meet is None and self._phase in (_Phase.JOINING, _Phase.PASSING):
            yield from self._pass()

    # --- sending ---

    def send(self, record: Record, key: Union[bytes, str], timeout: Optional[float] = None) -> None:
        """Sends a record to the owner of the key, which is not delivered. Both are bytes, or a str
        that is encoded as UTF-8.

        Records are buffered, and the call waits while a receiver is too far behind."""
        self.send_to(self.owner(key), record, timeout)

    def send_to(self, rank: int, record: Record, timeout: Optional[float] = None) -> None:
        """Works like `send()`, but sends the record to this rank, or to `group.ALL`."""
        data = record if type(record) is bytes else to_bytes(record)
        if self._may_append and type(rank) is int and not self._link.is_closed:
            piece = _pack_u32(len(data)) + data
            if 0 <= rank < self.size and len(self._buffers[rank]) + len(piece) <= FILLED_BYTES:
                self._buffers[rank] += piece
                return
            if rank == self.ALL and max(map(len, self._buffers)) + len(piece) <= FILLED_BYTES:
                # No signal handler can run within this one call, so all members get the record.
                deque(map(bytearray.extend, self._buffers, itertools.repeat(piece)), maxlen=0)
                return
        pieces = dict.fromkeys(self._ranks_of(rank), _encode([data]))
        self._wait_for_room(timeout)
        self._perform(self._add(pieces), timeout)

    def send_many(self, records: Iterable[Record], key: Optional[KeyOf] = None,
                  to: Optional[int] = None, timeout: Optional[float] = None) -> None:
        """Sends many records faster than `send()` would. Pass either `key`, a function that
        receives a record as bytes and returns its key, or `to`, a rank or `group.ALL`.

        The call waits before it reads `records`, and then sends either all of them or none. It
        holds them in memory, so divide a very large input among several calls."""
        if (key is None) == (to is None):
            raise TypeError("send_many() needs either key= or to=")
        if isinstance(records, (str, bytes)):
            raise TypeError("send_many() needs an iterable of records, and not a single record")
        ranks = self._ranks_of(self.ALL if to is None else to)
        self._wait_for_room(timeout)
        bodies = [r if type(r) is bytes else to_bytes(r) for r in records]
        if key is None:
            pieces = dict.fromkeys(ranks, _encode(bodies))
        else:
            shares: list[list[bytes]] = [[] for _ in ranks]
            keys = [k if type(k) is bytes else to_bytes(k, "a key") for k in map(key, bodies)]
            if len(keys) < len(bodies):
                raise RuntimeError("the key function raised StopIteration")
            for value, body in zip(map(self._hash, keys), bodies):
                shares[value % self.size].append(body)
            pieces = dict(enumerate(map(_encode, shares)))
        self._check_may_send()  # The program's iterator may have used the group.
        self._perform(self._add(pieces), timeout)

    def _ranks_of(self, rank: int) -> range:
        if rank == self.ALL:
            return range(self.size)
        return range(_check_range("rank", rank, 0, self.size - 1), rank + 1)

    def _check_may_send(self) -> None:
        self._check()
        self._check_pending(None)

    def _wait_for_room(self, timeout: Optional[float]) -> None:
        def steps() -> Steps[None]:
            yield from self._join()
            yield from self._until(lambda: len(self._link.output) < QUEUE_BYTES)

        self._check_may_send()
        self._perform(steps(), timeout)

    def _add(self, pieces: dict[int, list[bytes]]) -> Steps[None]:
        """Appends encoded records to the buffers of their ranks. It never waits."""
        for rank, share in pieces.items():
            for piece in share:
                if len(self._buffers[rank]) + len(piece) > FILLED_BYTES:
                    self._flush([rank])
                self._buffers[rank] += piece
        self._link.send()
        yield from ()

    def _flush(self, ranks: Iterable[int]) -> None:
        for rank in ranks:
            if buffer := self._buffers[rank]:
                self._link.output.extend(frame(RECORDS, _pack_u32(rank) + buffer))
                buffer.clear()

    # --- barriers ---

    def barrier(self, id: int, timeout: Optional[float] = None) -> None:
        """[Ends a round](groups.md#rules), and waits until every member has done so.

        `id` is a number from 0 to 2⁶⁴ − 1, which all members must pass. After a timeout, repeat the
        call before you send another record."""
        meet = _check_range("id", id, 0, 2**64 - 1), BARRIER
        self._check()
        self._check_pending(meet)
        self._perform(self._meet_at(meet), timeout)

    def finish(self, timeout: Optional[float] = None) -> None:
        """Receives the remaining records, and waits until all members have finished. [Store your
        results first](groups.md#failures)."""
        def steps() -> Steps[None]:
            if self._meet != (0, FINAL):
                yield from self._meet_at((0, FINISH))
            yield from self._meet_at((0, FINAL))
            self._phase = _Phase.FINISHED
            self._link.close()

        self._check()
        if self._phase is not _Phase.FINISHED:
            if self._meet != (0, FINAL):
                self._check_pending((0, FINISH))
            self._perform(steps(), timeout)

    def _check_pending(self, meet: Optional[tuple[int, int]]) -> None:
        """Rejects a call after the finish, and any call but the repetition of a pending barrier."""
        if self._phase is _Phase.FINISHED:
            raise WeftError(f"group {self._name} has finished")
        if self._meet is not None and self._meet != meet:
            call = f"barrier({self._meet[0]})" if self._meet[1] == BARRIER else "finish()"
            raise WeftError(f"{call} has timed out and is still pending; repeat that call first")

    def _meet_at(self, meet: tuple[int, int]) -> Steps[None]:
        """Arrives at the barrier unless an earlier call has done so, and passes it."""
        yield from self._join()
        if self._meet is None:
            self._flush(range(self.size))
            self._link.output.extend(frame(MEET, _MEET.pack(*meet)))
            self._meet, self._phase = meet, _Phase.MEETING
        yield from self._pass()

    def _pass(self) -> Steps[None]:
        yield from self._until(lambda: self._phase is _Phase.PASSING)
        self._meet, self._phase = None, _Phase.SENDING
        self._waits_for = _WAITS_FOR.format(self._name)

    # --- event loops ---

    def advance(self) -> None:
        """Sends the buffered records and receives those that have arrived, without waiting."""
        def steps() -> Steps[None]:
            if len(self._link.output) < QUEUE_BYTES:
                self._flush(range(self.size))
            yield from self._until(lambda: True)

        if self._phase is not _Phase.FINISHED:
            self._perform(steps(), None)

    def poll(self) -> tuple[int, int]:
        """Returns the file descriptor and the events of `select.poll` that an event loop must wait
        for. After an event, repeat the call that has timed out, or else call `advance()`. The
        descriptor is -1 once the group has finished or failed."""
        if self._link.is_closed:
            return -1, 0
        # The socket is usually writable, so POLLOUT also stands for work that needs no event.
        has_work = (self._link.can_send or self._unhandled or any(self._buffers)
                    or self._phase is _Phase.PASSING)
        return self._link.fileno(), select.POLLIN | (select.POLLOUT if has_work else 0)

    # --- waiting and receiving ---

    def _check(self) -> None:
        left_to_parent.detect_fork()
        if self._link.is_inherited:
            raise WeftError("this group belongs to the process that opened it, and cannot be used "
                            "after a fork")
        if self._reason:
            raise GroupError(self._reason)
        if self._is_busy:
            raise WeftError("the group was called from its callback, or during another call; store "
                            "what on_record should send, and send that after the barrier")

    def _perform(self, steps: Steps[None], timeout: Optional[float]) -> None:
        has_timed_out = False  # A callback or a signal handler may raise TimeoutError too.

        def time_out() -> str:
            nonlocal has_timed_out
            has_timed_out = True
            return f"timed out: {self._waits_for}"

        deadline = deadline_of(self.timeout if timeout is None else timeout)
        self._check()
        try:
            self._may_append, self._is_busy = False, True
            run(steps, deadline, time_out)
        except BaseException as error:
            if not has_timed_out:
                self._fail(f"a call of group {self._name} was interrupted by "
                           f"{type(error).__name__}")
            raise
        finally:
            self._is_busy = False
            self._may_append = self._phase is _Phase.SENDING

    def _until(self, is_done: Callable[[], bool]) -> Steps[None]:
        """Sends and receives at least once, and then until the condition holds."""
        while True:
            self._link.send()
            if not self._unhandled and self._phase is not _Phase.PASSING:
                self._receive()
            while self._unhandled and self._phase is not _Phase.PASSING and not self._reason:
                self._handle(*self._unhandled.popleft())
            if self._reason:
                raise GroupError(self._reason)
            if is_done():
                return
            yield self._link

    def _receive(self) -> None:
        data = self._link.receive()
        if data:
            self._unhandled.extend(self._frames.feed(data))
        elif data is not None and self._nodes:
            self._fail(f"member {self._rank} (node {self._nodes[self._rank]}) of group "
                       f"{self._name} was lost: this program's own node has stopped")
        elif data is not None:
            self._fail("the node closed the connection: it has stopped, or it runs a release "
                       "before 0.8, which has no groups")

    def _handle(self, tag: int, payload: bytes) -> None:
        if tag == RECORDS:
            self._deliver(payload)
        elif tag == MEET:
            self._phase = _Phase.PASSING
        elif tag == MEMBERS:
            self._rank, *self._nodes = struct.unpack(f"<I{self.size}Q", payload)
            self._phase = _Phase.PASSING
        elif tag == FAIL:
            self._fail(payload[_FAIL.size:].decode(errors="replace"))
        elif tag == STATE and payload[0] == REFUSED:
            self._fail(payload[1:].decode())
        elif tag == STATE:
            text = payload[1:].decode()
            self._waits_for = text or _WAITS_FOR.format(self._name)
            if self._on_wait is not None:
                self._on_wait(text)

    def _deliver(self, payload: bytes) -> None:
        on_record, unpack = self._on_record, _U32.unpack_from
        sender, at, end = unpack(payload)[0], 4, len(payload)
        while at < end:
            start = at + 4
            at = start + unpack(payload, at)[0]
            if at > end:
                raise self._fail(f"member {sender} has sent a truncated record")
            on_record(sender, payload[start:at])

    # --- the end ---

    def _fail(self, reason: str) -> GroupError:
        """Closes the connection at once, which is how the other members learn of the failure."""
        if self._phase is not _Phase.FINISHED:
            self._reason = self._reason or reason
        self._link.close()
        return GroupError(self._reason)

    def close(self) -> None:
        """Closes the member. Unless it has finished, all other members fail."""
        self._fail(f"this member of group {self._name} was closed before it had finished")

    def __enter__(self) -> Group:
        try:
            self.join()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind: Optional[type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        left_to_parent.detect_fork()
        failure = self._fail(f"the program left group {self._name} without finishing, so the other "
                             "members fail; call finish() at the end of the `with` block")
        looks_successful = error is None or isinstance(error, SystemExit) and not error.code
        if looks_successful and self._reason and not self._link.is_inherited:
            raise failure
