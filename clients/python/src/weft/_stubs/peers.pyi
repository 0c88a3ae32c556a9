"""Handles and tasks of peers. Timeouts are seconds, or None for no limit."""

from __future__ import annotations

import builtins
from typing import Any, Callable, Iterator, Optional, final

from .._base.buffers import Buffer
from .._peer_messages import Barrier, Message

# For each peer that a failure concerns: its id, a result of the C library, and the reason.
_Results = builtins.list[tuple[int, int, bytes]]

# The options of a handle, and the results of calls.
ALIGN: int
WATCH: int
PACE: int
ABSENT: int
INVALID: int
NODE_DOWN: int
LOSS: int
CLOSED: int
INHERITED: int

def owner(nodes: object, key: object, /) -> int:
    """Returns 0 unless `nodes` is a list or tuple of valid ids, and the key is bytes or a str."""

@final
class Handle:
    def __new__(cls, path: bytes, stage: str, options: int, process: int, message: type[Message],
                barrier: type[Barrier],
                explain: Callable[[Handle, int, bytes, Optional[_Results], str], Exception],
                note_reader: Optional[Callable[[], None]],
                visit_during: Optional[Callable[[str, float], float]], /) -> Handle:
        """A call that fails raises the exception that `explain` returns for its result, its reason,
        the results of its peers, and its advice about a deadlock. The last two arguments are
        methods of extension.py's `_ThreadSibling`, which tasks do not need."""

    def list(self, wait: int, timeout: Optional[float], /) -> tuple[int, builtins.list[int]]:
        """Returns the id of the local node, and the ids of the peers."""

    def status(self) -> tuple[Any, ...]:
        """Returns the fields of extension.py's `Status`, or none if the handle is not usable."""

    def append(self, node: object, record: object, /) -> bool:
        """Adds the record to the open frame. Returns False if it has to be sent with `send`."""

    def send(self, node: int, record: Buffer, timeout: Optional[float], /) -> None: ...
    def fan_out(self, nodes: tuple[int, ...], barrier: Barrier, timeout: Optional[float],
                /) -> None: ...
    def flush(self, timeout: Optional[float], /) -> None: ...
    def forget_sends(self) -> None:
        """Makes this thread's next flush ignore the losses that any flush has reported."""

    def unflushed(self) -> _Results:
        """Returns the unreported losses, and then the streams that a flush would wait for."""

    def __getitem__(self, timeout: Optional[float], /) -> Message: ...
    def __iter__(self) -> Iterator[Message]: ...
    def resume(self, node: int, /) -> None: ...
    def visit(self, may_lend: bool, may_forward: bool, halfway_s: float, /) -> None: ...
    def serve(self, woken: builtins.list[int], /) -> int:
        """Serves the sockets and timers, and appends the ids of the tasks that should repeat their
        calls to `woken`. Returns a descriptor. Call this again whenever that is readable."""

    def push(self) -> None: ...
    def leave(self) -> None: ...
    def prepare_exit(self, has_crashed: bool, /) -> None: ...
    def close(self, has_crashed: bool = False, is_aborted: bool = False, /) -> None:
        """After `is_aborted`, the peers see a broken stream even if everything was flushed. In a
        forked child, this closes only the child's descriptors."""

@final
class Task:
    """A call that has to wait returns None, and must be repeated or cancelled. With
    `only_enqueues`, a send only takes its place in line, and is repeated without being woken. A
    send that succeeds returns whether the buffers may need a push."""

    def __new__(cls, handle: Handle, id: int, woken: builtins.list[int], /) -> Task:
        """The calls of this task may append the ids of other tasks to `woken`."""

    def end_receiving(self) -> None:
        """Declares that this task has ended, so that no blocked call waits for it to receive."""

    def cancel(self) -> None: ...
    def list(self, wait: int, timeout: Optional[float],
             /) -> Optional[tuple[int, builtins.list[int]]]: ...
    def append(self, node: object, record: object, /) -> bool: ...
    def send(self, node: int, record: Buffer, timeout: Optional[float], is_hasty: bool,
             only_enqueues: bool = False, /) -> Optional[bool]: ...
    def fan_out(self, nodes: tuple[int, ...], barrier: Barrier, timeout: Optional[float],
                is_hasty: bool, only_enqueues: bool = False, /) -> Optional[bool]: ...
    def flush(self, timeout: Optional[float], /) -> Optional[bool]: ...
    def __getitem__(self, timeout: Optional[float], /) -> Optional[Message]: ...
    def __iter__(self) -> Iterator[Message]: ...
