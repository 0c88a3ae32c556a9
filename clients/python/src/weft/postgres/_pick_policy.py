"""The scheduling policy of a worker with `key`: decides when to pick keys, and which kinds.

The policy has no thread, connection or clock. _picker.py tells it what has happened, and passes
each `Pick` to the SQL function weft_pick. Times are monotonic seconds."""

from __future__ import annotations

import enum
import math
from typing import NamedTuple, Optional, Sequence

# Polls find the keys for which another worker had no free thread, so they are most frequent just
# after this worker's own activity, and stop after QUIET_S unless the stage has keys.
POLL_MIN_S, POLL_MAX_S = 0.01, 0.25
QUIET_S = 2.0
GATHER_S = 0.01  # With a backlog, calls that end within this time of their pick share the next one.
RECOVER_S, RECOVER_MAX_S = 1.0, 5.0  # The interval of the thorough picks.
# A key that is moved late is due before the hint, so picks have none after a batch this old.
LATE_S, UNHINTED_S = 0.25, 1.0
# After this many failed first attempts in a row, the worker is throttled. A first attempt may find
# a good key, and each record has only one, so first attempts may be more frequent than retries.
FAILURES_MAX = 20
THROTTLED_FIRST_S, THROTTLED_RETRY_S = 0.025, 0.25


class Phase(enum.Enum):
    """SERVING ─► FINISHING ─► STOPPING. A worker may skip the second phase."""

    SERVING = enum.auto()
    FINISHING = enum.auto()  # The worker picks until no record up to its last epoch is due.
    STOPPING = enum.auto()  # The worker only waits for its running calls.


class Pick(NamedTuple):
    """The arguments of weft_pick, which explains them."""

    keys: int
    retries: int = 0
    lost: int = 0
    hint: float = 0
    is_probe: bool = False
    is_thorough: bool = False  # A search for lost attempts precedes the pick, which has no hint.


class Picked(NamedTuple):
    """A row of weft_pick."""

    key: str
    pick: str
    state: str
    due: float


class PickPolicy:
    """Any thread may call `stop` and `note_activity`, and read the state."""

    def __init__(self, threads: int) -> None:
        self.failures = 0  # The first attempts that have failed since the latest success.
        self._threads = threads
        self._last_epoch = math.inf
        self._states: dict[str, str] = {}  # The former key state of each running pick.
        self._gathered: set[str] = set()  # The next pick waits briefly for these running picks.
        self._active_at = self._late_at = -math.inf
        self._hint = self._recover_at = self._pick_at = self._retry_at = self._gather_until = 0.0
        self._was_retry = False  # The latest pick was a retry.

    @property
    def phase(self) -> Phase:
        if self._last_epoch == math.inf:
            return Phase.SERVING
        return Phase.STOPPING if self._last_epoch < 0 else Phase.FINISHING

    def stop(self, last_epoch: int = -1) -> None:
        self._last_epoch = min(self._last_epoch, last_epoch)

    def note_activity(self, now: float) -> None:
        """Notes that the worker has moved records or ended a call."""
        self._active_at = now

    def note_oldest_batch(self, now: float, age_s: float) -> None:
        if age_s > LATE_S:
            self._late_at = now

    def is_active(self, now: float) -> bool:
        return now < self._active_at + QUIET_S

    def is_gathering(self, now: float) -> bool:
        return bool(self._gathered) and now < self._gather_until

    def pause_s(self, now: float) -> float:
        """Returns the time after which `next_pick` is due again if nothing happens."""
        if self.is_gathering(now):
            return min(self._gather_until - now, GATHER_S)
        if now < self._pick_at:
            return min(self._pick_at - now, POLL_MAX_S)
        return min(POLL_MIN_S + max(now - self._active_at, 0) / 16, POLL_MAX_S)

    # --- picking ---

    def next_pick(self, now: float, free: int, is_storing_well: bool) -> Optional[Pick]:
        """Returns what to pick for `free` threads, if anything. `picked` must follow."""
        if free <= 0 or self.phase is Phase.STOPPING:
            return None
        if self.phase is Phase.SERVING and (
                self.is_gathering(now) or not is_storing_well or now < self._pick_at):
            return None
        states = list(self._states.values())
        retries = self._threads // 2 - len(states) + states.count("ready")
        is_throttled = self.failures >= FAILURES_MAX
        may_retry = not is_throttled or now >= self._retry_at
        if is_throttled or self._threads == 1:
            retries = int(may_retry and not self._was_retry)
        is_thorough = now >= self._recover_at
        hint = 0 if is_thorough or now < self._late_at + UNHINTED_S else self._hint
        return Pick(1 if is_throttled else free, retries, int(may_retry and "lost" not in states),
                    hint, is_throttled, is_thorough)

    def picked(self, began: float, now: float, pick: Pick, rows: Sequence[Picked],
               has_free: bool) -> None:
        """Notes the result of a pick. `has_free` says that it has left a thread without work."""
        if pick.is_thorough:  # Beside an old snapshot, these searches pass many deleted rows.
            self._recover_at = began + min(max(RECOVER_S, 20 * (now - began)), RECOVER_MAX_S)
        self._was_retry = False
        self._gathered = set() if has_free else {row.pick for row in rows}
        self._gather_until = now + GATHER_S
        for row in rows:
            self._states[row.pick] = row.state
            self._was_retry = row.state != "ready"
            self._hint = self._hint if self._was_retry else row.due
        if pick.is_probe:
            self._pick_at = began + THROTTLED_FIRST_S
        if self._was_retry:
            self._retry_at = began + THROTTLED_RETRY_S

    def fail_pick(self, retry_at: float) -> None:
        """Notes an error of the database. A worker that is finishing does not outwait it."""
        self._pick_at = retry_at
        if self.phase is Phase.FINISHING:
            self.stop()

    # --- outcomes ---

    def end_attempt(self, pick: str, epoch: int) -> None:
        del self._states[pick]
        self._gathered.discard(pick)
        if epoch > self._last_epoch:
            self.stop()

    def succeed(self) -> None:
        self.failures, self._pick_at = 0, 0.0

    def fail_first_attempt(self) -> None:
        self.failures += 1
