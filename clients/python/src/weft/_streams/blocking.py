"""Runs the steps of connection.py in the calling thread, which blocks whenever they wait."""

from __future__ import annotations

import math
import select
import time
from typing import Any, Callable, Optional, TypeVar

from .._protocol import WeftError
from .connection import PAUSE_S, Connection, Steps
from .requests import STILL_STOPPING, wait_for_restart

_Result = TypeVar("_Result")

# A signal handler that uses the link just before or during poll() can read the input that poll()
# waits for. A wait therefore checks this often whether that has happened.
_RECHECK_S = 1.0


def deadline_of(timeout: Optional[float]) -> float:
    return math.inf if timeout is None else time.monotonic() + timeout


def check_can_poll() -> None:
    if not hasattr(select, "poll"):
        raise WeftError("Weft does not work under eventlet, which removes select.poll(); use "
                        "gevent or threads instead")


def run(steps: Steps[_Result], deadline: float, message: Callable[[], str]) -> _Result:
    """Runs the steps and returns their result. At the deadline, raises a TimeoutError with the
    text that `message` returns."""
    try:
        while True:
            link = next(steps)
            left = deadline - time.monotonic()
            if left <= 0 or not wait(link, left):
                raise TimeoutError(message())
    except StopIteration as end:
        result: _Result = end.value
        return result
    finally:
        steps.close()


def await_restart(path: str, deadline: float) -> None:
    run(wait_for_restart(path), deadline, lambda: STILL_STOPPING)


def wait(link: Optional[Connection[Any]], seconds: float, is_bystander: bool = False) -> bool:
    """Returns False if the link has not become ready in time. A bystander waits only for input and
    without a limit, while other threads may use the link."""
    if link is None:
        time.sleep(min(seconds, PAUSE_S))
        return True

    def waiter() -> None:
        """Does nothing, because poll() notices a change without being woken."""

    try:
        link.waiters.add(waiter)
        if link.is_closed:
            return True
        check_can_poll()
        poll = select.poll()  # select() cannot handle descriptors above 1,023.
        poll.register(link, select.POLLIN)
        if is_bystander:
            return bool(poll.poll())
        if link.can_send:
            poll.register(link, select.POLLIN | select.POLLOUT)
        deadline = deadline_of(seconds)
        while not link.was_reentered:
            left = max(deadline - time.monotonic(), 0.0)
            if poll.poll(math.ceil(min(left, _RECHECK_S) * 1000)):
                return True
            if left <= _RECHECK_S:
                return link.was_reentered
        link.was_reentered = False
        return True
    finally:
        link.stop_waiting(waiter)
