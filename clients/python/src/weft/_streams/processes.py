"""Keeps each connection in the process that has opened it."""

from __future__ import annotations

import copy
import os
import threading
import weakref
from typing import Any, NoReturn


class BoundToProcess:
    """A base class for objects with connections, which explains why they cannot be pickled."""

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a Weft handle, because it belongs to the process that "
                        "opened it; pass the Node to the other process, and open a handle there")

    # Without these two methods, the module `copy` would call __reduce__ and fail too.
    def __copy__(self) -> BoundToProcess:
        result = object.__new__(type(self))
        vars(result).update(vars(self))
        return result

    def __deepcopy__(self, memo: dict[int, Any]) -> BoundToProcess:
        result = memo[id(self)] = object.__new__(type(self))
        vars(result).update(copy.deepcopy(vars(self), memo))
        return result


class _LeftToParent:
    """The objects whose descriptors a forked child must close. A copy of a socket in the child
    would keep a stream open after its program has exited."""

    def __init__(self) -> None:
        self._owners: weakref.WeakSet[Any] = weakref.WeakSet()
        self._pid = os.getpid()
        # Each process has its own lock, because an inherited lock may be held forever.
        self._locks: dict[int, threading.RLock] = {}

    def add(self, owner: object) -> None:
        self.detect_fork()
        self._owners.add(owner)

    def detect_fork(self) -> None:
        """Calls `leave_to_parent` of each object, if this is the first call in a forked child.
        Python's fork hook is not enough, because servers such as uWSGI fork without running it."""
        pid = os.getpid()
        if pid == self._pid:
            return
        with self._locks.setdefault(pid, threading.RLock()):
            if pid != self._pid:
                for owner in list(self._owners):
                    owner.leave_to_parent()
                self._pid = pid


left_to_parent = _LeftToParent()
os.register_at_fork(after_in_child=left_to_parent.detect_fork)
