"""Checks that a batch directory belongs to the commit history of the cluster.

The cluster is refused if it has decided the directory's latest epoch with another cut, or if it
has not reached that epoch. Because a node may merely be lagging, the second case is established by
probes. clients/c/lifecycle/lifecycle.h explains the method, which both libraries share."""

from __future__ import annotations

import time
from typing import Optional

from ._files import LATEST, Ask, Directory
from ._protocol import WeftError

PROBES = 3
PAUSE_S = 1.0
_ADVICE = ("so it has lost its commit history; start again with a new directory, and if your "
           "program stores the last batch number, reset it")


class HistoryLost(WeftError):
    """The cluster lacks the directory's latest commit."""


class History:
    """The progress of one check."""

    def __init__(self) -> None:
        self._wanted = 0  # the epoch of the pending probe
        self._probe_at = 0.0
        self._answered = 0

    def check(self, directory: Directory, processed: int, decided: int, ask: Ask) -> Optional[str]:
        """Returns None if the sink may attach, and otherwise what it is waiting for. Raises
        HistoryLost if the cluster is refused. `decided` is the node's latest epoch."""
        marker = directory.marker(LATEST)
        latest = max(processed, marker.epoch)
        if decided < latest:
            self._probe(latest, decided, ask)
            return (f"waiting for the node to catch up: {directory.path} is at epoch {latest}, but "
                    f"the node only knows epoch {decided}; weft health shows whether the cluster "
                    "can commit")
        self._wanted = self._answered = 0
        state = ask(marker.epoch, marker.checkpoint) if marker.epoch else "committed"
        if state == "aborted":
            raise HistoryLost(f"{directory.path} has received epoch {marker.epoch}, but the "
                              f"cluster has a different commit with that number, {_ADVICE}")
        if state == "unknown":
            return f"waiting for the node to report the outcome of epoch {marker.epoch}"
        return None

    def _probe(self, latest: int, decided: int, ask: Ask) -> None:
        now = time.monotonic()
        if 0 < self._wanted <= decided:
            self._wanted = 0
            self._answered += 1
            self._probe_at = now + PAUSE_S
        if self._answered >= PROBES:
            raise HistoryLost(f"batches up to {latest} were already processed, but the cluster is "
                              f"only at epoch {decided}, {_ADVICE}")
        if now >= self._probe_at:
            self._wanted = decided + 1
            ask(self._wanted, 0)
