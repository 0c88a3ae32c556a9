"""Handles and tasks of peers."""

from __future__ import annotations

import builtins
from typing import Any, Callable, Iterator, Optional, Union, final, overload

from .._peer_messages import Barrier, Message

# For each peer that a failure concerns: its id, ERROR or AGAIN, and the reason.
_Failures = builtins.list[tuple[int, int, bytes]]
# A timeout in seconds, or None. The calls of a task take a tuple of the timeout and their options.
_Limit = Union[float, None, tuple[Optional[float], int]]

# The options of handles and of tasks, and the ways in which a handle can end.
ALIGN: int
WATCH: int
PACE: int
PUSHED: int
HASTY: int
DEFER: int
ENDING_CRASH: int
ENDING_ABORT: int

def owner(nodes: object, key: object, /) -> int:
    """Returns 0 unless `nodes` is a list or tuple of valid ids, and the key is bytes or a str."""

@final
class Peers:
    """A handle or one of its tasks, with the calls of weft.h. A task's call that has to wait
    returns None, and must be repeated or cancelled."""

    def __new__(cls, path: bytes, stage: str, options: int, message: type[Message],
                barrier: type[Barrier],
                explain: Callable[[Peers, int, int, str, _Failures], Exception],
                wake: Optional[Callable[[int], None]], /) -> Peers:
        """A call that fails raises the exception that `explain` returns for its result, errno, its
        reason and its peers. `wake` gets the id of each task that should repeat its call."""

    def open_task(self, id: int, /) -> Peers: ...
    def close(self, ending: int = 0, /) -> None: ...
    def status(self) -> tuple[Any, ...]:
        """Returns the fields of handle.py's `Status`, or none if the handle is not usable."""

    def has_unsent(self) -> bool: ...
    def unflushed(self) -> _Failures: ...
    def serve(self) -> int: ...
    def resume(self, node: int, /) -> None: ...
    def prepare_exit(self, ending: int, /) -> None: ...
    def leave(self) -> None: ...
    def push(self) -> None: ...
    def cancel(self) -> None: ...
    def forget_losses(self) -> None: ...
    def list(self, wait: int, limit: _Limit, /) -> Any: ...
    def try_send(self, node: object, record: object, limit: _Limit, is_checked: bool = False,
                 /) -> Optional[bool]:
        """Returns None if an argument is unusual, or if a task would have to wait. The call is then
        not pending. With `is_checked`, the record may be any contiguous buffer."""

    def send(self, node: int, record: bytes, limit: _Limit, /) -> Optional[bool]: ...
    def fan_out(self, nodes: tuple[int, ...], barrier: Barrier, limit: _Limit,
                /) -> Optional[bool]: ...
    def flush(self, limit: _Limit, /) -> Optional[bool]: ...

    # These two receive and drain. They are operators, because Python runs signal handlers right
    # after it has called a built-in function. An exception would then discard the messages.
    @overload
    def __getitem__(self, limit: Optional[float], /) -> Message: ...
    @overload
    def __getitem__(self, limit: tuple[Optional[float], int], /) -> Optional[Message]: ...
    def __iter__(self) -> Iterator[Message]: ...
