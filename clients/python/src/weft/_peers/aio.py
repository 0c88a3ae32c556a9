"""The handle of a peer for asyncio."""

from __future__ import annotations

import asyncio
import builtins
from typing import Iterable, Optional, SupportsIndex, Union

from .._native import owner as quick_owner
from .._peer_messages import (
    EndOfMessagesError,
    Message,
    NodeId,
    node_id,
    node_ids,
    owner_of,
    to_barrier,
    to_u64,
)
from .._protocol import WeftError
from .tasks import AioExtensionEngine, Limit
from .handle import check_options


class Peers:
    """The asyncio version of [`weft.Peers`](#weftpeers). The tasks of one loop may share it."""

    engine = "extension"

    def __init__(self, path: str, stage: str, align: bool, watch: bool, pace: bool,
                 timeout: Optional[float], open_timeout: float) -> None:
        options = check_options(stage, align, watch, pace)
        self.timeout = timeout
        self._open_timeout = open_timeout
        self._engine = AioExtensionEngine(self, path, stage, options)

    def _limit(self, timeout: Optional[float]) -> Limit:
        return (self.timeout, True) if timeout is None else (timeout, False)

    @property
    def id(self) -> int:
        """The asyncio version of [`weft.Peers.id`](#weftpeers). Use it inside `async with`."""
        if node := self._engine.id:
            return node
        raise WeftError("`id` is not known before the handle is attached: use `async with`")

    async def list(self, wait: SupportsIndex = 0,
                   timeout: Optional[float] = None) -> builtins.list[int]:
        """The asyncio version of [`weft.Peers.list`](#weftpeerslist)."""
        return await self._engine.list(to_u64("wait", wait), self._limit(timeout))

    @staticmethod
    def owner(nodes: Iterable[NodeId], key: Union[bytes, str]) -> int:
        """The asyncio version of [`weft.Peers.owner`](#weftpeersowner). It is not a coroutine."""
        return quick_owner(nodes, key) or owner_of(nodes, key)

    async def send_to(self, node: NodeId, record: object, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Peers.send_to`](#weftpeerssend_to)."""
        if not self._engine.append(node, record):
            await self._engine.send(node_id(node), record, self._limit(timeout))

    async def fan_out_barrier(self, nodes: Iterable[NodeId], checkpoint: SupportsIndex,
                              epoch: SupportsIndex = 0, flags: SupportsIndex = 0,
                              timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Peers.fan_out_barrier`](#weftpeersfan_out_barrier)."""
        barrier = to_barrier(checkpoint, epoch, flags)
        await self._engine.fan_out(node_ids(nodes), barrier, self._limit(timeout))

    async def recv(self, timeout: Optional[float] = None) -> Message:
        """The asyncio version of [`weft.Peers.recv`](#weftpeersrecv)."""
        return await self._engine.recv(self._limit(timeout))

    async def drain(self) -> builtins.list[Message]:
        """The asyncio version of [`weft.Peers.drain`](#weftpeersdrain)."""
        await asyncio.sleep(0)  # A loop that only drains must let other tasks run.
        return [*self._engine.drain()]

    async def resume(self, node: Optional[NodeId] = None) -> None:
        """The asyncio version of [`weft.Peers.resume`](#weftpeersresume)."""
        self._engine.resume(0 if node is None else node_id(node, 0))

    async def leave(self) -> None:
        """The asyncio version of [`weft.Peers.leave`](#weftpeersleave)."""
        if not self._engine.is_closed:
            await self._engine.attach(self._limit(None))
            self._engine.leave()

    async def flush(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Peers.flush`](#weftpeersflush)."""
        await self._engine.flush(self._limit(timeout))

    async def close(self) -> None:
        """The asyncio version of [`weft.Peers.close`](#weftpeersclose)."""
        self._engine.close()

    def __aiter__(self) -> Peers:
        return self

    async def __anext__(self) -> Message:
        try:
            return await self.recv()
        except WeftError as error:
            if self._engine.is_closed or isinstance(error, EndOfMessagesError):
                raise StopAsyncIteration from None
            raise

    async def __aenter__(self) -> Peers:
        try:
            await self._engine.attach(self._limit(self._open_timeout))
        except BaseException:
            self._engine.close()
            raise
        return self

    async def __aexit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        try:
            if error is not None:
                self._engine.abort(error)
            elif self._engine.prepare_last_flush():
                await self.flush()
        finally:
            self._engine.close()
