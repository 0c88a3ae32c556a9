"""The lease under which the worker of a partition hands batches to its program.

A worker may lose its partition without noticing, and its successor may have a copy of the same
batches. The program therefore receives a batch only shortly after the cluster has confirmed that no
other worker holds the partition. clients/c/lease_posix.h explains the rules, which both libraries
share."""

from __future__ import annotations

import enum
import math
import time
from typing import Any, Callable, Optional

from ._partition import Partition
from ._protocol import NoNodeError, WeftError

LEASE_S = 0.5
REQUEST_S = 0.25  # The pause between two requests for the same epoch.
POLL_S = 0.001  # The shortest pause between two steps of a probe.
POLL_MAX_S = 0.1
UNCONFIRMED = "waiting for the cluster to confirm that no other worker holds partition"
STRANDED = ("; batches remain in the directory: to receive them, start this program again while "
            "its node is up and no other worker holds the partition")

# Takes a command and its fields, and returns the node's answer.
Call = Callable[[str, dict[str, Any]], dict[str, Any]]


def now() -> float:
    """Reads a clock that keeps running while the machine is suspended."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Lease:
    """The state that the sink's thread shares with the program. It has no lock, because a signal
    handler may close the batches at any time, and then waits for the thread."""

    def __init__(self) -> None:
        self.until = -math.inf
        self.is_busy = False  # The program is processing a batch.
        # Counts the periods in which another worker may have processed batches.
        self.gaps = 0
        self._is_single = False  # The lease is valid for one batch.
        self.is_wanted = False  # The program was refused a batch that is ready.

    # --- for the program ---

    def admit(self, gaps: int) -> bool:
        """Returns whether the program may take a batch. It has read its stored number after `gaps`
        gaps. `is_busy` is set first, because the thread revokes the lease before it reads that."""
        self.is_busy = True
        if now() >= self.until or gaps != self.gaps:
            self.is_busy, self.is_wanted = False, True
            return False
        self.is_wanted = False
        if self._is_single:
            self.revoke()
        return True

    # --- for the thread ---

    @property
    def needs_probe(self) -> bool:
        return self.is_wanted and now() >= self.until

    def extend(self, held_at: float) -> None:
        """Records that the attached sink held its partition at this time."""
        self.until = max(self.until, held_at + LEASE_S)

    def allow_one(self) -> None:
        """Records that nobody holds the partition now."""
        if not self._is_single:
            self.gaps += 1
        self._is_single = True
        self.extend(now())

    def revoke(self) -> None:
        self.until, self._is_single = -math.inf, False


class Verdict(enum.Enum):
    PENDING = enum.auto()
    CONFIRMED = enum.auto()
    OUTDATED = enum.auto()  # Another directory has received records of the partition.
    NO_NODE = enum.auto()


class Probe:
    """Asks the cluster who holds the partition. Only a new epoch proves that the node's knowledge
    is current, so the probe requests one, and then asks the node."""

    def __init__(self, call: Call, stage: str, partition: Partition) -> None:
        self._call = call
        self._stage = stage
        self._partition = partition
        self._epoch = 0  # The epoch that the running round awaits.
        self._began = self._request_at = 0.0
        self._is_repeated = False

    def reset(self) -> None:
        self._epoch, self._is_repeated = 0, False

    @property
    def pause(self) -> float:
        """The time until the next step."""
        return min(POLL_S + (now() - self._began) / 8, POLL_MAX_S)

    def step(self, holder: Optional[str], lacks_commit: Callable[[int], bool]) -> Verdict:
        """Advances the probe. `holder` is the node that should hold the partition, or None if it
        should be free. `lacks_commit` tells whether the directory lacks the commit of an epoch."""
        try:
            return self._step(holder, lacks_commit)
        except NoNodeError:
            self.reset()
            return Verdict.NO_NODE
        except (WeftError, TimeoutError):
            return Verdict.PENDING

    def _step(self, holder: Optional[str], lacks_commit: Callable[[int], bool]) -> Verdict:
        if self._epoch == 0:
            # An epoch is requested only if it is likely to confirm the lease.
            verdict = self._check_owner(holder, lacks_commit)
            if verdict is not Verdict.CONFIRMED:
                return verdict
            self._began = self._request_at = now()
            self._epoch = self._decided(0) + 1
        is_due = now() >= self._request_at
        if is_due:
            self._request_at = now() + REQUEST_S
        if self._decided(self._epoch if is_due else 0) < self._epoch:
            return Verdict.PENDING
        self._epoch = 0
        # An epoch that took long may be an old one that the network has held back.
        self._is_repeated = not self._is_repeated and now() - self._began > LEASE_S
        return Verdict.PENDING if self._is_repeated else self._check_owner(holder, lacks_commit)

    def _decided(self, epoch: int) -> int:
        return int(self._call("outcome", {"epoch": str(epoch), "checkpoint": "0"})["decided"] or 0)

    def _check_owner(self, holder: Optional[str], lacks_commit: Callable[[int], bool]) -> Verdict:
        try:
            owner = self._call("owner", {"stage": self._stage, "hash": str(self._partition.number)})
        except NoNodeError:
            raise
        except WeftError:
            owner = {}  # The node does not know the stage.
        if owner.get("was_paused"):
            return Verdict.PENDING
        if owner.get("partitions") != self._partition.total:
            owner = {}  # The partition no longer exists, so nobody holds it.
        if owner.get("node") != holder:
            return Verdict.PENDING
        return Verdict.OUTDATED if lacks_commit(int(owner.get("epoch", 0))) else Verdict.CONFIRMED
