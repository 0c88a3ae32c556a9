"""What the blocking and the asyncio `Peers` need from an engine. pure.py and aio_pure.py implement
it in Python, and extension.py and aio_extension.py on top of the C library. The arguments have been
checked, and a timeout of None means no limit."""

from __future__ import annotations

import builtins
from typing import Iterable, Iterator, Optional, Protocol

from .._peer_messages import Barrier, Message

# The timeout of an asyncio call, and whether the call is *hasty*. A call that was given no timeout
# of its own may be ended by asyncio.wait_for() at any moment, so it acts as if that were near.
Limit = tuple[Optional[float], bool]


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


class AioEngine(Protocol):
    """It connects at its first call. The methods that `Engine` has too mean the same."""

    @property
    def id(self) -> int:
        """It is 0 until the handle is attached."""

    @property
    def is_closed(self) -> bool: ...

    async def attach(self, limit: Limit) -> None: ...

    async def list(self, wait: int, limit: Limit) -> builtins.list[int]: ...

    def append(self, node: object, record: object, /) -> bool: ...

    async def send(self, node: int, record: object, limit: Limit) -> None: ...

    async def fan_out(self, nodes: builtins.list[int], barrier: Barrier, limit: Limit) -> None: ...

    async def flush(self, limit: Limit) -> None: ...

    async def recv(self, limit: Limit) -> Message: ...

    def drain(self) -> Iterable[Message]:
        """The messages are received only by iterating over the result."""

    def resume(self, node: int) -> None: ...

    def leave(self) -> None: ...

    def prepare_last_flush(self) -> bool: ...

    def abort(self, error: BaseException) -> None: ...

    def close(self) -> None: ...
