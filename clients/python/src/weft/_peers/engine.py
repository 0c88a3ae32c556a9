"""What `Peers` needs from an engine. pure.py implements it in Python, and extension.py on top of
the C library. The arguments have been checked, and a timeout of None means no limit."""

from __future__ import annotations

import builtins
from typing import Iterator, Optional, Protocol

from .._peer_messages import Barrier, Message


class Messages(Protocol):
    """The calls that return messages. They are operators, because Python runs signal handlers right
    after it has called a built-in function. An exception would then discard the messages."""

    def __getitem__(self, timeout: Optional[float], /) -> Message:
        """Waits for the next message."""

    def __iter__(self) -> Iterator[Message]:
        """Returns the messages that have arrived."""


class Engine(Protocol):
    @property
    def id(self) -> int: ...

    @property
    def is_closed(self) -> bool: ...

    @property
    def messages(self) -> Messages: ...

    def list(self, wait: int, timeout: Optional[float]) -> builtins.list[int]: ...

    def append(self, node: object, record: object, /) -> bool:
        """The fast path of a send, which takes unchecked arguments. Returns False if the record has
        to be sent with `send`."""

    def send(self, node: int, record: object, timeout: Optional[float]) -> None: ...

    def fan_out(self, nodes: builtins.list[int], barrier: Barrier,
                timeout: Optional[float]) -> None: ...

    def flush(self, timeout: Optional[float]) -> None: ...

    def resume(self, node: int) -> None: ...

    def leave(self) -> None: ...

    def prepare_last_flush(self) -> bool:
        """Prepares the flush at the end of a `with` block, which does not raise again for a loss
        that was already reported to any thread. Returns False if the handle is not usable."""

    def abort(self, error: BaseException) -> None:
        """Closes the handle at the end of a `with` block that has raised an exception."""

    def close(self) -> None: ...
