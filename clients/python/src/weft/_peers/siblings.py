"""The registry of a process's handles. A blocked call uses it to find the other handles that belong
to its thread or task. clients/c/peers/posix/siblings_posix.h defines that ownership."""

from __future__ import annotations

import math
import threading
import weakref
from typing import Any, Callable, NamedTuple

VISIT_S = 0.1
SHORT_FLUSH_S = 1.0  # A flush with such a timeout serves no handle of its own stage.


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


class _Thread(threading.local):
    def __init__(self) -> None:
        self.owner = _owner_of(threading.current_thread(), lambda thread: not thread.is_alive())


def owner_for_thread() -> Owner:
    return _thread.owner


def owner_for_task(task: object) -> Owner:
    return _owner_of(task, lambda found: bool(found.done()))


class Visit(NamedTuple):
    """What a handle needs to know about the blocked call that serves it."""

    # False if both handles have the same stage, because the handle is then a separate peer whose
    # back-pressure must remain.
    may_lend: bool
    may_forward: bool  # The call could be forwarding records received from the handle.
    halfway_at: float  # When half of the call's timeout has passed.


class Sibling:
    """One handle's entry in the registry."""

    def __init__(self, stage: str, visit: Callable[[Visit], None]) -> None:
        self.stage = stage
        self.opener = self.owner = _NOBODY
        self.is_read = False
        _visits[self] = visit

    def remove(self) -> None:
        _visits.pop(self, None)

    @staticmethod
    def has_others() -> bool:
        return len(_visits) > 1

    def note_call(self, owner: Owner) -> None:
        if self.opener is _NOBODY:
            self.opener = owner
        if not self.is_read:
            self.owner = owner

    def visit_others(self, owner: Owner, kind: str, halfway_at: float, now: float) -> float:
        """Serves the sockets of the owner's other handles. Handles in the same stage are skipped,
        unless the call is a flush with a long timeout. Returns when the blocked call should wake
        up to serve them again."""
        if not self.has_others():
            return math.inf
        if now < owner.visit_at:
            return owner.visit_at
        owner.visit_at, next_at = now + VISIT_S, math.inf
        is_long_flush = kind == "flush" and halfway_at - now > SHORT_FLUSH_S / 2
        for other, visit in _visits.copy().items():
            is_other_stage = other.stage != self.stage
            is_own = other.owner is owner or (
                is_other_stage and not other.is_read and other.owner is self.opener)
            if other is self or not (is_other_stage or is_long_flush):
                continue
            # Also serve handles whose owner has ended. That is common, because asyncio.wait_for()
            # and gather() run each call in a short-lived task.
            if is_own or other.owner.has_ended():
                visit(Visit(is_other_stage, kind == "send" or not is_own, halfway_at))
                next_at = owner.visit_at
        return next_at


_thread = _Thread()
_NOBODY = Owner(lambda: False)
_visits: dict[Sibling, Callable[[Visit], None]] = {}
