"""The interface between a committing sink (committing.py) and the storage of its batches."""

from __future__ import annotations

from typing import Callable, NamedTuple, Optional, Protocol

from .._protocol import Mark, Outcome

# Takes an epoch and a checkpoint, and returns a state of `Outcome` or "forgotten".
Ask = Callable[[int, int], str]


class AtLimit(Exception):
    """More records would exceed the size limit of the storage. The text names that limit."""


class Run(NamedTuple):
    """One pass of a job over its sources. If its program is killed, the next program resumes it."""

    since: int  # The run began after this epoch.
    has_ended: bool  # The sources have ended, but the program has not processed all batches.
    has_lost_source: bool


class Backlog(NamedTuple):
    """The batches that the program has not finished."""

    batches: int
    size: int
    oldest: float  # The monotonic time at which the oldest batch was committed, or infinity.
    failed: Optional[int] = None  # The records that were set aside, if the storage can hold any.


class Storage(Protocol):
    """Stores the records of a committing sink, and turns those that are committed into batches. It
    never talks to the node. The sink's thread makes all calls except `backlog`, in this order:

                        ┌──────────────── attach again ────────────────┐
                        ▼                                              │
        lock ─► open ─► begin ─► settle ─► write, mark, outcome ─► abandon ─► close

    Records that were marked by an earlier attachment or program, and whose outcome has not arrived,
    are unsettled. They hold back all later batches."""

    name: str  # Identifies the storage in messages and reports.
    must_settle: bool  # There may be unsettled records.

    def lock(self) -> None:
        """Waits until this sink may use the storage."""

    def open(self) -> None:
        """Checks the storage, and lets the program read its batches."""

    def close(self, is_rejected: bool) -> None:
        """Also follows a `lock` or an `open` that has failed. If the cluster has rejected the
        sink, an unused storage must remain usable with other arguments."""

    @property
    def ready(self) -> int:
        """The program may read the batches up to this epoch."""

    def latest_commit(self) -> tuple[int, int]:
        """Returns the epoch and checkpoint of the latest commit that added a batch, or zeros."""

    # --- attachments ---

    def begin(self, node: int) -> None:
        """Prepares for a new attachment to the node with this id."""

    def settle(self, ask: Ask) -> None:
        """Turns unsettled records into batches or deletes them, as far as their outcomes are
        known, and updates `must_settle`."""

    def set_header(self, header: str) -> None:
        """Sets the CSV header of the following records."""

    def write(self, data: bytes) -> None:
        """Adds encoded records (encoded.py), or raises AtLimit."""

    def mark(self, mark: Mark) -> None:
        """Durably stores all records before the mark."""

    def outcome(self, outcome: Outcome) -> None:
        """Turns the marked records into a batch, or keeps them for the next mark after an abort."""

    @property
    def has_uncommitted(self) -> bool:
        """True if the current attachment has written records that are not committed."""

    def abandon(self) -> None:
        """Ends the attachment. Its uncommitted records become unsettled."""

    # --- the backlog ---

    @property
    def is_behind(self) -> bool:
        """True while two or more batches are waiting for the program."""

    def measure(self) -> None:
        """Measures how much space the batches occupy."""

    def has_made_room(self) -> bool:
        """Returns True once the program has removed half of the batches that were last measured."""

    def backlog(self, is_last: bool) -> Optional[Backlog]:
        """Called by the reporter's thread. Returns None if the storage cannot be read. The result
        may be slightly outdated, except in the last report."""


class Runs(Protocol):
    """Remembers the run of a sink that waits for the end of its sources."""

    def find_run(self) -> Optional[Run]:
        """Returns the unfinished run, if there is one."""

    def begin_run(self, node: int, epoch: int) -> None:
        """Durably records that a run begins after this epoch."""

    def complete_run(self, has_lost_source: bool) -> None:
        """Durably records that the sources have ended."""

    def has_commit(self) -> bool:
        """Returns True if records have ever been committed here."""

    def read_sources(self) -> str:
        """Returns the text that was last passed to `remember_sources` in this run. If there is no
        commit, the names of an earlier run remain. Otherwise the result is ""."""

    def remember_sources(self, text: str) -> None:
        """Stores the node's latest text of the listed sources, if that is possible."""
