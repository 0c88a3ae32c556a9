"""The state that the program shares with the thread of its committing sink.

The worker of a partition hands out batches only under a lease. It may lose its partition without
noticing, and its successor may have a copy of the same batches. The program therefore receives a
batch only shortly after the cluster has confirmed that no other worker holds the partition.
clients/c/batches/lease_posix.h explains the rules, which both libraries share."""

from __future__ import annotations

import math
import time
from typing import Callable, NamedTuple, Optional

from .._base.threads import Wakeup
from .._protocol.streams import Losses
from .._streams.steps import SinkSteps
from .files import Directory

PAUSE_S = 0.1  # The pause before an operation is retried.
POLL_S = 0.002  # The shortest pause between two checks whether the other thread has progressed.
LEASE_S = 0.5


def lease_clock() -> float:
    """Reads a clock that keeps running while the machine is suspended."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Closed(Exception):
    """The program has closed the batches."""


class Result(NamedTuple):
    """How the sink's thread has ended."""

    error: Optional[BaseException]
    records: int  # The number of records that the sink has acknowledged.


class Shared:
    """Each field is written by only one thread, and there is no lock. A signal handler may wait for
    a commit at any point of the program, for example by closing a source, so the sink must never
    wait for the program.

    The order of the accesses keeps the sink from withdrawing the directory during a batch. The
    program sets `is_busy` before it checks the lease, and the sink revokes the lease before it
    checks `is_busy`. At least one of them therefore sees what the other has done."""

    def __init__(self, taken: int) -> None:
        self._wakeup = Wakeup()

        # Written by the program.
        self.on_change: Callable[[], None] = lambda: None  # Wakes the program.
        self.is_closing = False
        self.taken = taken  # The number of the latest batch that the program has received.
        self.read_gaps = 0  # The value of `gaps` when the program last read its stored number.
        self.is_busy = False  # The program is processing a batch under the lease.
        self.wants_lease = False  # The program was refused a batch that is ready.
        self._admitted = 0  # The number of batches that the program has taken under a lease.

        # Written by the sink's thread.
        self.directory: Optional[Directory] = None  # None until the program may use it.
        self.ready = 0  # The program may read the batches up to this epoch.
        self.gaps = 0  # Counts the periods in which another worker may have processed batches.
        self.lease_until = -math.inf
        self._admitted_max = math.inf  # The lease is used up when `_admitted` reaches this number.
        self.steps: Optional[SinkSteps] = None  # The sink's connection, if it has one.
        self.waits_for = "reading the batch directory"
        self.lost = Losses()  # The streams of all attachments append to this list.
        self.result: Optional[Result] = None  # Once this is set, there will be no more batches.

    @property
    def _has_lease(self) -> bool:
        """Reads the two limits in the opposite order to `revoke_lease`, so that a lease that is
        used up does not look valid while it is being revoked."""
        return self._admitted < self._admitted_max and lease_clock() < self.lease_until

    @property
    def needs_probe(self) -> bool:
        """True if the program is waiting for the lease to be renewed."""
        return self.wants_lease and not self._has_lease

    def release_directory(self) -> None:
        """Closes and unlocks the directory. Whichever thread finishes last calls this method."""
        directory = self.directory
        if directory is not None:
            directory.close()

    # --- for the program ---

    def wake_sink(self) -> None:
        """Ends a pause of the sink's thread. It does not wake a sink that is attached."""
        self._wakeup.notify()

    def admit(self, gaps: int) -> bool:
        """Returns whether the lease lets the program take a batch. The program has read its stored
        number after `gaps` gaps."""
        self.is_busy = True
        is_admitted = self._has_lease and gaps == self.gaps
        if is_admitted:
            self._admitted += 1
        self.is_busy, self.wants_lease = is_admitted, not is_admitted
        return is_admitted

    def stop_sink(self) -> None:
        """Makes the sink's thread end, whatever it is waiting for."""
        self.is_closing = True
        self.wake_sink()
        steps = self.steps
        if steps is not None:
            steps.shut()

    def wait_for_result(self) -> None:
        """Polls, so that it also works in a signal handler."""
        while self.result is None:
            time.sleep(POLL_S)

    # --- for the sink's thread ---

    def pause(self, seconds: float) -> None:
        """Sleeps for this long, or until the program needs the thread. May raise Closed."""
        if not self.is_closing:
            self._wakeup.wait(seconds)
        if self.is_closing:
            raise Closed

    def extend_lease(self, held_at: float) -> None:
        """Records that the attached sink held its partition at this time."""
        self.lease_until = max(self.lease_until, held_at + LEASE_S)

    def lease_one_batch(self) -> None:
        """Records that nobody holds the partition now, which any worker may change at once."""
        admitted_max = self._admitted + 1
        if admitted_max != self._admitted_max:  # Otherwise this only renews an unused lease.
            self.gaps += 1
        self._admitted_max = admitted_max
        self.extend_lease(lease_clock())

    def revoke_lease(self) -> None:
        self.lease_until = -math.inf
        self._admitted_max = math.inf

    def withdraw_directory(self) -> bool:
        """Takes the directory away from the program, unless the program is processing a batch.
        The lease must have been revoked."""
        assert self.lease_until == -math.inf
        if self.directory is None or self.is_busy:
            return False
        self.directory = None
        return True

    def finish(self, result: Result) -> None:
        self.result = result
        if self.is_closing:
            self.release_directory()
        self.on_change()
