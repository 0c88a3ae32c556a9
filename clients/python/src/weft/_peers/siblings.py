"""The registry of a process's handles. A blocked call uses it to find the other handles that belong
to its thread or task. clients/c/peers/posix/siblings_posix.h defines that ownership."""

from __future__ import annotations

import math
import threading
import weakref
from typing import Any, Callable

VISIT_S = 0.1


class Owner:
    """A thread or an asyncio task."""

    def __init__(self, has_ended: Callable[[], bool]) -> None:
        self.has_ended = has_ended
        self.visit_at = 0.0  # When a blocked call should next serve this owner's other handles.


_owners: weakref.WeakKeyDictionary[Any, Owner] = weakref.WeakKeyDictionary()


def _owner_of(runner: object, has_ended: Callable[[Any], bool]) -> Owner:
    reference = weakref.ref(runner)
    owner = Owner(lambda: (found := reference()) is None or has_ended(found))
    return _owners.setdefault(runner, owner)


def owner_for_thread() -> Owner:
    return _owner_of(threading.current_thread(), lambda thread: not thread.is_alive())


def owner_for_task(task: object) -> Owner:
    return _owner_of(task, lambda found: bool(found.done()))


class Sibling:
    """One handle's entry in the registry. The first argument to `visit` is True if the blocked call
    could be forwarding records received from this handle. The second is the time at which half of
    that call's timeout has passed."""

    def __init__(self, stage: str, visit: Callable[[bool, float], None]) -> None:
        self.stage = stage
        self.opener = self.owner = _NOBODY
        self.is_read = False
        _visits[self] = visit

    def remove(self) -> None:
        _visits.pop(self, None)

    def note_call(self, owner: Owner) -> None:
        if self.opener is _NOBODY:
            self.opener = owner
        if not self.is_read:
            self.owner = owner

    def visit_others(self, owner: Owner, is_send: bool, halfway_at: float, now: float) -> float:
        """Serves the sockets of the owner's handles that belong to other stages. Returns when the
        blocked call should wake up to serve them again."""
        if len(_visits) < 2:
            return math.inf
        if now < owner.visit_at:
            return owner.visit_at
        owner.visit_at, next_at = now + VISIT_S, math.inf
        for other, visit in _visits.copy().items():
            is_own = other.owner is owner or (not other.is_read and other.owner is self.opener)
            # Also serve handles whose owner has ended. That is common, because asyncio.wait_for()
            # and gather() run each call in a short-lived task.
            if other.stage != self.stage and (is_own or other.owner.has_ended()):
                visit(is_send or not is_own, halfway_at)
                next_at = owner.visit_at
        return next_at


_NOBODY = Owner(lambda: False)
_visits: dict[Sibling, Callable[[bool, float], None]] = {}
