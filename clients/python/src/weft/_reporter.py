"""Status reports about a batch directory (the request `status` in docs/requests.md)."""

from __future__ import annotations

import contextlib
import math
import os
import threading
import time
from typing import Any, Optional

from ._blocking import run
from ._directory import Backlog, Meter
from ._link import Link, connect
from ._partition import Partition
from ._protocol import Answers, WeftError, request
from ._steps import await_answer
from ._threads import Wakeup

TICK_S = 1.0  # The minimum time between two reports.
REPEAT_S = 5.0  # The maximum time between two reports.
STOP_S = 0.5  # How long a program that is stopping waits for its last report.
SLICE_S = 0.05  # While it waits for an answer, the thread checks this often for a stop.



def _milliseconds(seconds: float) -> int:
    return int(max(seconds, 0) * 1000)


class Reporter:
    """A thread with its own connection, so that reports continue while the program is busy or the
    sink is detached, and so that delivery never waits for a report.

    Once a second, the thread sends a report if something has changed, or if the previous report is
    five seconds old. It reconnects to a node that restarts. Reports are only informative, so errors
    are ignored, and a node that does not announce support for reports receives none."""

    def __init__(self, path: str, stage: str, directory: str,
                 partition: Optional[Partition]) -> None:
        self._path = path
        self._name = os.fsencode(os.path.realpath(directory)).decode(errors="replace")
        self._subject: dict[str, Any] = {
            "key": stage, "value": "", "directory": self._name, "kind": "batches"}
        if partition is not None:
            self._subject.update(partition=partition.number, partitions=partition.total)
        self._meter = Meter(directory, stage)
        self._records = 0
        self._failures = 0
        self._full_disk = (0.0, -math.inf)  # When the series of failures begins and ends.
        self._is_final = False
        self._link: Optional[Link] = None
        self._connect_due = 0.0
        self._report_due = 0.0
        self._sent: object = None  # The values in the latest report.
        self._stop_deadline = math.inf
        self._is_paused = self._is_stopped = False
        self._wakeup = Wakeup()
        self._thread: Optional[threading.Thread] = None

    # --- for the sink's thread ---

    def start(self) -> None:
        """Begins to report. Call this once the program owns the directory, because a standby must
        not replace the reports of the active worker. It also ends a pause."""
        self._is_paused = False
        if self._thread is None and not self._is_stopped:
            thread = threading.Thread(target=self._run, name="weft-reports", daemon=True)
            with contextlib.suppress(RuntimeError):  # The system has no thread to spare.
                thread.start()
                self._thread = thread

    def pause(self) -> None:
        """Stops reporting, because the program no longer owns the directory."""
        self._is_paused = True

    def add_records(self, records: int) -> None:
        """Counts committed records."""
        self._records += records

    def add_full_disk(self) -> None:
        """Counts a failure, and reports it even if the sink has not reported anything yet."""
        began, ends = self._full_disk
        now = time.monotonic()
        self._full_disk = (began if now < ends else now, math.inf)
        self._failures += 1
        self.start()

    def end_full_disk(self, delay: float) -> None:
        """Ends the series of failures after `delay`, unless there is another failure by then."""
        began, ends = self._full_disk
        self._full_disk = (began, min(ends, time.monotonic() + delay))

    # --- for the program ---

    def stop(self, is_final: bool = False) -> None:
        """Sends a last report, and waits for it because the process may be about to exit. Call this
        before unlocking the directory. `is_final` means that the job has ended and nothing is
        left."""
        if self._is_stopped:
            return
        self._is_final = is_final
        self._stop_deadline = time.monotonic() + STOP_S
        self._is_stopped = True
        self._wakeup.notify()
        # The garbage collector may close the batches on any thread.
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join(STOP_S)

    # --- the thread ---

    def _run(self) -> None:
        self._report_if_due(is_last=False)
        self._wakeup.wait(TICK_S)
        while not self._is_stopped:
            self._report_if_due(is_last=False)
            self._wakeup.wait(TICK_S)
        self._report_if_due(is_last=True)
        self._disconnect()

    def _report_if_due(self, is_last: bool) -> None:
        if self._is_paused:
            self._disconnect()
            return
        try:
            link = self._connect()
            if link is None:
                return
            backlog = self._meter.read(is_last)
            now = time.monotonic()
            values = (backlog, self._records, self._failures, now < self._full_disk[1])
            if is_last or values != self._sent or now >= self._report_due:
                self._sent, self._report_due = values, now + REPEAT_S - TICK_S / 2
                self._call(link, "status", self._fields(backlog, is_last))
        except (WeftError, OSError):
            self._disconnect()

    def _fields(self, backlog: Optional[Backlog], is_last: bool) -> dict[str, Any]:
        fields = dict(self._subject, records=self._records, failures=self._failures)
        if backlog is not None:
            fields.update(batches=backlog.batches, bytes=backlog.size,
                          oldest_ms=_milliseconds(time.time() - backlog.oldest))
        began, ends = self._full_disk
        if time.monotonic() < ends:
            fields.update(error=f"the disk that holds {self._name} is full", error_kind="disk",
                          error_ms=_milliseconds(time.monotonic() - began))
        if is_last and self._is_final:
            fields["is_final"] = True
        return fields

    def _connect(self) -> Optional[Link]:
        """Returns a connection to a node that accepts reports, if there is one."""
        if self._link is not None and self._link.receive() is not None:
            self._disconnect()  # The node sends nothing unasked, so it has closed the connection.
        if self._link is None and time.monotonic() >= self._connect_due:
            self._link = link = connect(self._path, bytearray())
            self._report_due = 0.0
            if link is not None:
                self._connect_due = time.monotonic() + REPEAT_S
                if self._call(link, "outcome", {"epoch": "0", "checkpoint": "0"}).get("reports"):
                    self._connect_due = 0.0
                else:
                    self._disconnect()
        return self._link

    def _call(self, link: Link, command: str, fields: dict[str, Any]) -> Any:
        """Waits without a limit until the reporter is stopped, because a slow node would take a
        closed connection to mean that the program has exited."""
        answers = Answers(command)
        link.output += request(command, fields)
        while True:
            try:
                return run(await_answer(link, answers, command), time.monotonic() + SLICE_S, str)
            except TimeoutError:
                if time.monotonic() >= self._stop_deadline:
                    raise

    def _disconnect(self) -> None:
        if self._link is not None:
            self._link.close()
            self._link = None
