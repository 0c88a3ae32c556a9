"""Runs the steps of connection.py in an asyncio task, which lets others run whenever they wait."""

from __future__ import annotations

import asyncio
import contextlib
import math
import sys
import time
from typing import Any, Callable, TypeVar

from .._protocol import SendTimeoutError
from .connection import PAUSE_S, Connection, Steps

_Result = TypeVar("_Result")

if sys.version_info >= (3, 11):
    AioTimeoutError = TimeoutError
    AioSendTimeoutError = SendTimeoutError
else:
    class AioTimeoutError(TimeoutError, asyncio.TimeoutError):
        """These two classes are unrelated before Python 3.11, and programs catch either one."""

    class AioSendTimeoutError(SendTimeoutError, AioTimeoutError):
        """A `SendTimeoutError` that is also an `asyncio.TimeoutError`."""


async def run(steps: Steps[_Result], deadline: float, message: Callable[[], str]) -> _Result:
    loop = asyncio.get_running_loop()
    try:
        while True:
            link = next(steps)
            left = deadline - time.monotonic()
            if left <= 0:
                raise AioTimeoutError(message())
            if link is None:
                await asyncio.sleep(min(left, PAUSE_S))
            else:
                await _wait(loop, link, left)
    except StopIteration as end:
        result: _Result = end.value
        return result
    finally:
        steps.close()


async def _wait(loop: asyncio.AbstractEventLoop, link: Connection[Any], seconds: float) -> None:
    """Waits until the link is ready, for at most `seconds`. Several tasks may wait for one link,
    and each change wakes all of them."""
    future = loop.create_future()

    def waiter() -> None:
        if not future.done():
            future.set_result(None)

    def stop_waiting() -> None:
        if timer is not None:
            timer.cancel()
        if link.waiters == {waiter} and not link.is_inherited:
            loop.remove_reader(link.fileno())
            loop.remove_writer(link.fileno())
        link.stop_waiting(waiter)

    timer = None if seconds == math.inf else loop.call_later(seconds, waiter)
    try:
        link.waiters.add(waiter)
        if not link.is_closed:
            loop.add_reader(link.fileno(), link.wake)
            if link.can_send:
                loop.add_writer(link.fileno(), link.wake)
            elif loop.remove_writer(link.fileno()):
                # The output has been sent. Waiting tasks must learn that once, but would never
                # stop waking each other if the writer stayed registered.
                link.wake()
            await future
        stop_waiting()  # Unlike a `finally` clause, this is repeated if a signal interrupts it.
    except BaseException:
        stop_waiting()
        raise


async def wait_for_event(event: asyncio.Event, seconds: float) -> None:
    """Waits for at most `seconds`. Before Python 3.12, asyncio.wait_for would ignore a cancellation
    that coincides with the event."""
    timer = asyncio.get_running_loop().call_later(seconds, event.set)
    try:
        await event.wait()
    finally:
        timer.cancel()


def setter_for_threads(event: asyncio.Event) -> Callable[[], None]:
    """Returns a function with which another thread can set the event."""
    loop = asyncio.get_running_loop()

    def notify() -> None:
        # This event loop may be closed, and the program may resume in another loop.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(event.set)

    return notify
