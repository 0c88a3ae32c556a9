"""Tells the node that a source is running, and later that it has stopped or failed, so that
`weft stages` can tell a crash from a clean stop. See `source_status` in
docs/internals/local.md."""

from __future__ import annotations

import contextlib
import time
from typing import Optional

from .._protocol import WeftError
from .._protocol.wire import request
from .link import connect

_ERROR_CHARACTERS = 256  # The node keeps no more than this.


def _describe(error: Exception) -> str:
    try:
        text = str(error)
    except Exception:  # The report must not replace the program's own exception.
        text = ""
    if not (text and isinstance(error, WeftError)):
        text = f"{type(error).__name__}: {text}" if text else type(error).__name__
    return text[:_ERROR_CHARACTERS].encode(errors="replace").decode()


class SourceStatus:
    """Each report has its own connection, because the node does not read the socket of a paused
    source. A report never waits, and it is not an error if the node is absent."""

    def __init__(self, path: str, stage: str, name: str) -> None:
        self._path = path
        self._stage = stage
        self._name = name
        self._run = 0  # It stays 0 until the source has reported that it is running.
        self.is_over = False  # Nothing more is reported.

    def report_running(self) -> None:
        """Reports, at most once, that a named source has been granted its name."""
        if self._name and not self._run and not self.is_over:
            self._run = time.monotonic_ns()
            self._report("running")

    def report_end(self, error: Optional[BaseException]) -> None:
        """Reports a failure if `error` is an Exception. SystemExit, KeyboardInterrupt and a
        cancellation are clean stops. Only the first call has an effect."""
        if self.is_over:
            return
        self.is_over = True
        if isinstance(error, Exception):
            self._report("failed", _describe(error))
        elif self._run:
            self._report("stopped")

    def _report(self, state: str, error: str = "") -> None:
        fields = {"stage": self._stage, "name": self._name, "state": state, "run": str(self._run),
                  "error": error}
        with contextlib.suppress(WeftError):
            link = connect(self._path, bytearray(request("source_status", fields)))
            if link is not None:
                with contextlib.closing(link):
                    link.send()
