"""Exactly-once delivery in batches: the iterator that the program uses, and the background thread
that writes the batch files."""

from __future__ import annotations

import contextlib
import errno
import functools
import math
import os
import threading
import time
import weakref
from typing import Any, Callable, Optional, Union

from . import _lease, _partition, _steps
from ._batch import Batch
from ._blocking import run
from ._directory import Writer
from ._encoded import EncodedSinkStream
from ._files import ENDED, ENDED_WITH_LOSS, Directory, File, columns_of, head_of
from ._history import History, HistoryLost
from ._lease import Lease, Probe, Verdict
from ._link import left_to_parent
from ._protocol import LeftOutError, Mark, NoNodeError, Outcome, SinkStream, StreamError, WeftError
from ._reporter import Reporter
from ._threads import Wakeup

PAUSE_S = 0.1  # The pause before an operation is retried.
SETTLE_S = 0.5  # The pause between two requests for the same outcome.
COUNT_S = 0.01  # How long the acknowledgement of a frame may wait for the next frame.
ANSWER_S = 0.2  # The timeout of a request during which the sink reads no records.
BEGIN_S = 2.0  # The timeout of the requests that are made before a sink attaches.
JOIN_S = 10.0  # How long to wait for the node to learn the latest epoch.
REFUSED_S = 10.0  # How long to retry after a refusal, because the node may be shutting down.
LOCK_S = 5.0  # How long to wait for an exiting program to unlock the directory.
FULL_S = 1.0  # The first pause after the disk was found to be full.
FULL_MAX_S = 30.0
# A sink that attaches again reports a full disk for this long, unless it commits records.
RECOVERY_S = 10.0
MAX_BYTES = 4 << 30  # The default limit for the size of the directory.
# The default commit interval. Commits that follow each other without a pause take the processor
# away from the programs, whose batches then wait longer than this pause.
INTERVAL_S = 0.007
INTERVAL_MAX_S = 3600  # The longest commit interval.
BEHIND_INTERVAL_MS = 1000  # The least commit interval while batches or files are waiting.
CATCH_UP_S = 0.002  # The first pause between two checks whether the program has caught up.
# The protocol has no code for a permanent refusal, so the advice in its text identifies it.
PERMANENT_REFUSALS = ("weft forget stage", "without --partition")


class _Closed(Exception):
    """The program has closed the batches."""


class _AtLimit(Exception):
    """Records would exceed the limit of the directory."""


class _Unsettled(Exception):
    """The partition's last commit may be in a file whose outcome is still unknown."""


class _Rejected(WeftError):
    """The cluster does not accept this worker or its directory, and retrying cannot help."""


def _check_number(name: str, value: object, least: int) -> int:
    if not isinstance(value, int):
        raise TypeError(f"{name} is {value!r}, and must be an int")
    if value < least:
        raise ValueError(f"{name} is {value}, and must be {least} or more")
    return value


def _interval_ms_of(seconds: object) -> int:
    """Converts `commit_interval`. The shortest interval, 1 ms, means as soon as possible."""
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise TypeError(f"commit_interval is {seconds!r}, and must be a number of seconds")
    if not 0 <= seconds <= INTERVAL_MAX_S:
        raise ValueError(f"commit_interval is {seconds}, and must be between 0 and "
                         f"{INTERVAL_MAX_S} seconds")
    return max(1, round(seconds * 1000))


def _is_disk_full(error: OSError) -> bool:
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


class _Steps(_steps.SinkSteps):
    def check_lost(self) -> None:
        """Does nothing, because BatchSink reports lost sources after the last batch."""


class _Status:
    """A status text that `weft info` shows until this object is closed. The text is only
    informative, so errors are ignored."""

    def __init__(self, path: str, stage: str, text: str) -> None:
        self._path = path
        self._fields = {"key": stage, "value": text.encode(errors="replace").decode()}
        self._request: Optional[_steps.Changes] = None

    def _answer(self, seconds: float) -> dict[str, Any]:
        try:
            self._request = self._request or _steps.Changes(self._path, "status", self._fields)
            return run(self._request.next(), time.monotonic() + seconds, str)
        except NoNodeError:
            self.close()
        except (WeftError, TimeoutError):
            pass
        return {}

    def ended(self) -> int:
        """Returns the number of ended sources, for which the next sink must not wait."""
        return int(self._answer(BEGIN_S).get("ended", 0))

    def refresh(self) -> None:
        """Sends the text again if the node has restarted."""
        self._answer(0)

    def close(self) -> None:
        if self._request is not None:
            self._request.close()
            self._request = None


class BatchSink:
    """A background thread that runs a committing sink and writes the batch directory.

    The thread waits for a node that restarts, and attaches again if the node leaves out the sink.
    After an unrecoverable error it exits, and the program reads the existing batches before it sees
    the error. The thread calls `on_change` when there is a new batch, and when it exits.

    At `max_bytes` the sink detaches until the program has removed half of the batches. On a full
    disk it does the same, and also retries after growing pauses.

    While two or more batches are waiting for the program, the sink asks for at most one commit a
    second. A slow program thus receives larger batches instead of more of them.

    If `after` is a function, the thread locks the directory and then waits until the program has
    called the function and passed its result to `resume`. The thread does not call the function
    itself, because a database connection often belongs to the thread that opened it.

    The worker of a partition hands out batches only under a lease (_lease.py). While its node is
    gone, it unlocks the directory as soon as the program is between two batches."""

    def __init__(self, path: str, stage: str, directory: str,
                 after: Union[int, Callable[[], object], None], sources: int, max_bytes: int,
                 partition: Optional[tuple[int, int]] = None,
                 commit_interval: float = INTERVAL_S) -> None:
        SinkStream(stage, sources, None, None)  # This only validates the arguments.
        self._partition = _partition.parse(partition)
        self._interval_ms = _interval_ms_of(commit_interval)
        self._previous_ready = 0  # The last batch that was ready before the latest commit.
        self._read_after = after if callable(after) else None
        self._taken = 0  # The number of the latest batch that the program has.
        if self._partition is None and not callable(after):
            self._taken = _check_number("after", after, 0)
        elif after is not None and not callable(after):
            raise TypeError(f"after is {after!r}, but with a partition it must be a function that "
                            "reads the stored batch number, or None if the program stores none")
        self._max_bytes = _check_number("max_bytes", max_bytes, 1)
        self._lease = Lease()
        self._probe = self._partition and Probe(self._call, stage, self._partition)
        # The lease's count of gaps when the program began to read its stored number, when it last
        # reported that number, and when it last listed the directory.
        self._reading_gaps = self._read_gaps = self._listed_gaps = 0
        self._was_granted = False  # The partition was granted since the directory was locked.
        self._node = ""
        self._attached_at = self._marked_at = 0.0
        self._full_s = 0.0  # The latest pause for a full disk. A new batch resets it to 0.
        # True while the thread handles a commit, which may be the last commit of the input.
        self._may_be_over = False
        self.lost: list[str] = []
        self.on_change: Callable[[], None] = lambda: None
        self.has_ended = False  # the program has read all batches
        self._is_over = False  # the thread writes no more batches
        self._is_inherited = False
        self._error: Optional[BaseException] = None
        self._waits_for = "reading the batch directory"
        self._records = 0  # The total number of records written to files.
        self._path = path
        self._stage = stage
        self._directory_path = os.path.abspath(directory)
        self._sources = sources
        self._ended = 0  # The number of unnamed sources that had ended when the sink last detached.
        self._can_share = False  # The node lets several programs share a committing sink.
        self._directory: Optional[Directory] = None
        self._writer: Optional[Writer] = None
        self._known: list[File] = []  # committed files that the program has not opened
        self._current_files: list[File] = []
        self._history = History()
        self._header = ""
        self._steps: Optional[_Steps] = None
        self._refused_since: Optional[float] = None
        self._since: Optional[int] = None  # The epoch after which the run began.
        self._has_begun_run = False  # The run was begun by this sink, not by an earlier program.
        self._has_held_partition = self._holds_partition = False
        self._reporter = Reporter(path, stage, self._directory_path, self._partition)
        # The latest mark, and the records that its commit adds. A sink that detaches before the
        # outcome arrives counts these records when it settles their file.
        self._marked_checkpoint = self._marked_records = 0
        self._committed_records = 0  # The records of the current attachment that were committed.
        self._is_closing = False
        self._wakeup = Wakeup()  # Ends a pause of the thread.
        left_to_parent.add(self)
        self._thread = threading.Thread(target=self._run, name="weft-batches", daemon=True)
        self._thread.start()

    # --- for the program ---

    def check(self) -> None:
        if self._is_inherited:
            raise WeftError("this batch reader belongs to the process that opened it; open "
                            "another one after the fork")
        if self._is_closing:
            raise WeftError("these batches are closed")

    @property
    def pending_after(self) -> Optional[Callable[[], object]]:
        """The function that the program must call now, and whose result it passes to `resume`."""
        self._reading_gaps = self._lease.gaps
        return self._read_after if self._reading_gaps != self._read_gaps else None

    def resume(self, after: object) -> None:
        """Accepts the result of `pending_after`, and lets the thread continue."""
        self._taken = max(self._taken, _check_number("the result of after()", after, 0))
        self._read_gaps = self._reading_gaps
        self._wakeup.notify()

    def remove_previous(self) -> None:
        """Removes the previous batch, which the program has finished processing."""
        if self._current_files and self._directory is not None:
            self._directory.remove(self._current_files)
            self._current_files = []
        self._lease.is_busy = False

    def next(self) -> Optional[Batch]:
        """Returns the next batch, or None if there is none yet or the input has ended, in which
        case `has_ended` is set. After the last batch, raises StreamError if the thread has failed
        or a source was lost."""
        is_over = self._is_over  # Read this first, so that the thread's last batch is not missed.
        self.check()
        gaps = self._lease.gaps if self._read_after is None else self._read_gaps
        if is_over and self._error is None and gaps != self._lease.gaps:
            return None  # The program has been notified, and must read its number first.
        batch = self._take(gaps, is_over)
        if batch is None and is_over:
            if self._error is None and self._directory is not None:
                self._directory.end_run()
            self._reporter.stop(is_final=self._error is None)
            self.release()
            if self._error is not None:
                raise StreamError(str(self._error), self._records) from self._error
            if self.lost:
                more = len(self.lost) - 1
                others = f"; and {more} more" if more else ""
                raise StreamError(self.lost[0] + others, self._records)
            self.has_ended = True
        return batch

    def timeout_message(self) -> str:
        reason = self._waits_for
        if self._lease.needs_probe:
            reason = f"{_lease.UNCONFIRMED} {self._partition}; {reason}"
        return f"timed out before the next batch: {reason}"

    def _admit(self, gaps: int, is_over: bool) -> bool:
        """Returns whether the program may take a batch. A complete job claims no partition."""
        if self._partition is None or (is_over and self._error is None):
            return True
        if self._lease.admit(gaps):
            return True
        self._wakeup.notify()
        return False

    def _take(self, gaps: int, is_over: bool) -> Optional[Batch]:
        directory, writer = self._directory, self._writer
        if directory is None or writer is None or directory.fd < 0:
            self._lease.is_wanted = False
            return None
        if gaps != self._listed_gaps:  # Another worker may have processed some of the batches.
            directory.remove([file for file in directory.batches() if file.epoch <= self._taken])
            self._known, self._listed_gaps = [], gaps
        if writer.ready <= self._taken:
            self._lease.is_wanted = False
            return None
        if not self._admit(gaps, is_over):
            return None
        if not self._known:
            self._known = directory.batches()
        if not self._known or self._known[0].epoch > writer.ready:
            self._lease.is_busy = False
            return None
        number = self._known[0].epoch
        if number <= self._taken:
            raise WeftError(f"batch {number} appeared in {directory.path} after batch "
                            f"{self._taken}; is another program writing there?")
        self._current_files = [file for file in self._known if file.epoch == number]
        del self._known[:len(self._current_files)]
        self._taken = number
        return Batch(number, list(map(directory.final_path, self._current_files)))

    def close(self, waits: bool = True) -> None:
        """Stops the thread. The latest batch stays in the directory. A signal handler may call this
        method, even while another call of it is in progress."""
        if not self._is_inherited:
            self._reporter.stop()
        was_closing, self._is_closing = self._is_closing, True
        self._wakeup.notify()
        steps = self._steps
        if steps is not None:
            steps.shut()
        if waits and not self._is_inherited:
            if not was_closing:
                self._thread.join()
            while not self._is_over:  # The interrupted call may hold the lock that join() needs.
                time.sleep(CATCH_UP_S)
        if self._is_over:
            self.release()

    def leave_to_parent(self) -> None:
        """Closes the directory in a forked child, which would otherwise keep it locked after the
        parent has exited."""
        self._is_inherited = True
        with contextlib.suppress(OSError):
            self.release()

    def release(self) -> None:
        """Closes the directory, and gives up the lock on it."""
        if self._writer is not None:
            self._writer.release()
        if self._directory is not None:
            self._directory.close()

    # --- the thread ---

    def _run(self) -> None:
        try:
            self._prepare()
            if self._partition is None:
                self._reporter.start()
            while not self._attach():
                pass
            self._reporter.start()  # A complete job claims no partition.
            self._settle_last()
        except _Closed:
            pass
        except OSError as error:
            self._error = WeftError(f"cannot write batches to {self._directory_path}: "
                                   f"{error.strerror or error}")
            self._error.__cause__ = error
            if _is_disk_full(error):
                self._reporter.add_full_disk()
        except BaseException as error:
            self._error = error
        finally:
            try:
                self._leave_directory()
            finally:
                self._is_over = True
                if self._is_closing:
                    self.release()
                self.on_change()

    def _leave_directory(self) -> None:
        self._close_sink()
        with contextlib.suppress(OSError, _Closed):
            self._hand_out_rest()
        self._lease.revoke()
        with contextlib.suppress(OSError):
            self._undo_first_start()
        if self._writer is not None:
            self._writer.release()

    def _close_sink(self) -> None:
        self._holds_partition = False
        self._lease.revoke()
        if self._probe is not None:
            self._probe.reset()
        if self._steps is not None:
            self._steps.close()
            self._steps = None

    def _pause(self, seconds: float) -> None:
        """Sleeps for this long, or until the program needs the thread."""
        if not self._is_closing:
            self._wakeup.wait(seconds)
        if self._is_closing:
            raise _Closed

    def _prepare(self) -> None:
        directory = Directory(self._directory_path, self._stage)
        try:
            if not directory.lock():
                self._wait_for_lock(directory)
            _partition.check(directory, self._partition)
            self._was_granted = False
            self._lease.gaps += 1
            if self._read_after is not None:
                self._wait_for_after()
            # Programs that store no number start at 0 every time, but pass no function.
            if self._read_after is not None or (self._partition is None and self._taken > 0):
                directory.check_gap(self._taken)
            self._writer = Writer(directory, self._taken)
        except BaseException:
            directory.close()
            raise
        self._directory = directory
        self.on_change()

    def _wait_for_lock(self, directory: Directory) -> None:
        """A worker of a partition waits as a standby, without a limit. Any other program waits only
        for a predecessor that is exiting."""
        if self._partition is not None:
            self._stand_by(directory)
            return
        until = time.monotonic() + LOCK_S
        while not directory.lock():
            if time.monotonic() >= until:
                raise WeftError(f"another program is reading the batches in {directory.path}; "
                                "each program needs its own directory")
            self._pause(PAUSE_S)

    def _stand_by(self, directory: Directory) -> None:
        self._waits_for = (f"a standby for partition {self._partition} is waiting for the worker "
                           f"that has locked {directory.path}")
        with contextlib.closing(_Status(self._path, self._stage, self._waits_for)) as status:
            while not directory.lock():
                _partition.check(directory, self._partition)
                status.refresh()
                self._pause(PAUSE_S)
        if not os.path.samestat(os.fstat(directory.fd), os.stat(directory.path)):
            raise WeftError(f"{directory.path} was replaced while this worker waited for its lock; "
                            "start this program again")

    def _wait_for_after(self) -> None:
        self.on_change()
        while self._read_gaps != self._lease.gaps:
            self._pause(math.inf)

    def _undo_first_start(self) -> None:
        """Removes the markers that a worker has left in an unused directory without ever being
        accepted, so that the directory can be used with other arguments."""
        directory = self._directory
        is_accepted = (not isinstance(self._error, _Rejected) if self._partition is None
                       else self._has_held_partition)
        if directory is None or is_accepted or _partition.is_used(directory):
            return
        if self._has_begun_run:
            directory.end_run()
        if self._partition is not None:
            _partition.unmark(directory, self._partition)
        directory.remove_lock()

    def _refused(self, reason: str) -> None:
        """Pauses after a refusal, and raises WeftError once refusals have lasted for REFUSED_S. The
        node may be restarting, or another program may be about to exit."""
        now = time.monotonic()
        if self._refused_since is None:
            self._refused_since = now
        if now >= self._refused_since + REFUSED_S:
            raise WeftError(reason)
        self._waits_for = reason
        self._pause(PAUSE_S)

    def _ask(self, epoch: int, checkpoint: int, seconds: float) -> dict[str, Any]:
        return self._call("outcome", {"epoch": str(epoch), "checkpoint": str(checkpoint)}, seconds)

    def _call(self, command: str, fields: dict[str, Any],
              seconds: float = ANSWER_S) -> dict[str, Any]:
        return dict(run(_steps.call(self._path, command, fields), time.monotonic() + seconds,
                        lambda: "the node is not responding"))

    def _count_records(self, checkpoint: int, state: str) -> int:
        """Reports and returns the records that this outcome has newly committed."""
        if state != "committed" or checkpoint != self._marked_checkpoint:
            return 0
        records, self._marked_records = self._marked_records, 0
        self._reporter.add_records(records)
        return records

    def _outcome(self, epoch: int, checkpoint: int, seconds: float = ANSWER_S) -> str:
        try:
            answer = self._ask(epoch, checkpoint, seconds)
        except (WeftError, TimeoutError):
            return "unknown"
        state = str(answer["outcome"])
        self._count_records(checkpoint, state)
        is_forgotten = state == "unknown" and epoch <= int(answer["decided"])
        return "forgotten" if is_forgotten else state

    def _begin(self) -> bool:
        """Asks the node for its id, checks the commit history, and begins a run. Returns False if
        the sink cannot attach yet."""
        try:
            answer = self._ask(0, 0, BEGIN_S)
        except NoNodeError as error:
            self._refused_since = None
            self._waits_for = str(error)
            self._give_up_directory(is_locked=True)
            self._pause(PAUSE_S)
            return False
        except (WeftError, TimeoutError) as error:
            self._refused(str(error))
            return False
        directory, writer = self._directory, self._writer
        if directory is None or writer is None:
            self._prepare()
            return False
        if self._partition is not None and not directory.lock():
            self._give_up_directory(is_locked=False)
            self._pause(PAUSE_S)
            return False
        self._node = str(answer["node"])
        if self._partition is not None and not answer.get("partitions"):
            raise _Rejected(f"node {answer['node']} does not support partitions; upgrade it to "
                            "this version of Weft")
        latest = int(answer["decided"] or 0)  # A node without a data directory reports no epoch.
        if answer["decided"] is not None:
            reason = self._history.check(directory, writer.ready, latest,
                                         functools.partial(self._outcome, seconds=BEGIN_S))
            if reason is not None:
                self._refused_since = None
                self._waits_for = reason
                self._pause(PAUSE_S)
                return False
        if self._partition is not None:
            _partition.mark(directory, self._partition)
        writer.begin(int(answer["node"]))
        self._can_share = answer.get("sinks") == "shared"
        if self._sources > 0 and answer["decided"] is not None:
            self._begin_run(int(answer["node"]), latest)
        return True

    def _begin_run(self, node: int, latest: int) -> None:
        """Resumes the unfinished run, or begins a new run at the latest epoch.

        Sources may have ended in epochs that the node lacks, for example because it has just
        joined. Asking for the outcome of the next epoch makes the node fetch the missing epochs."""
        directory = self._directory
        assert directory is not None
        self._since = directory.find_run()
        until = time.monotonic() + JOIN_S
        while self._since is None and time.monotonic() < until:
            with contextlib.suppress(WeftError, TimeoutError):
                decided = int(self._ask(latest + 1, 0, BEGIN_S)["decided"])
                if decided > latest:
                    directory.begin_run(node, decided)
                    self._since, self._has_begun_run = decided, True
                    return
            self._waits_for = "waiting for the node to learn the latest epoch"
            self._pause(PAUSE_S / 5)

    def _attach(self) -> bool:
        """Attaches a sink and writes its records. Returns True at the end of the input, and False
        if the sink must attach again."""
        self._lease.revoke()
        if not self._begin():
            return False
        directory, writer = self._directory, self._writer
        assert directory is not None and writer is not None
        writer.settle(self._outcome)
        writer.measure()
        self.on_change()
        end = directory.end_of_run() if self._sources > 0 else 0
        if end == ENDED_WITH_LOSS:
            self.lost.append(
                "an earlier run of this job lost a source, so the output is incomplete")
        if end != 0:
            return True
        self._header = ""
        self._committed_records = 0
        stream = EncodedSinkStream(self._stage, self._sources, self._on_mark, self._on_outcome,
                                   self._on_header, is_committing=True, since=self._since,
                                   is_shared=self._can_share, ended=self._ended,
                                   partition=self._partition, on_claim=self._on_claim,
                                   interval_ms=self._wanted_interval_ms())
        self._attached_at = _lease.now()
        self._steps = _Steps(self._path, stream)
        self._pause(0)  # Notices a call of close() that came too early to shut down the new sink.
        try:
            self._receive(self._steps, stream, writer)
        except (StreamError, NoNodeError) as error:
            if self._is_closing:
                raise _Closed from error
            self._close_sink()
            writer.release()
            if any(advice in str(error) for advice in PERMANENT_REFUSALS):
                raise _Rejected(str(error)) from error
            if stream.is_attached or isinstance(error, LeftOutError):
                self._refused_since = None
            self._refused(str(error))
            return False
        except _Unsettled as reason:
            self._close_sink()
            self._refused_since = None
            self._waits_for = str(reason)
            self._pause(PAUSE_S)
            return False
        except _AtLimit:
            self._detach(writer, math.inf, "its unprocessed batches have reached the limit of "
                         f"{self._max_bytes:,} bytes in {self._directory_path}")
            return False
        except OSError as error:
            if not _is_disk_full(error) or self._may_be_over:
                raise
            self._reporter.add_full_disk()
            self._full_s = min(2 * self._full_s or FULL_S, FULL_MAX_S)
            writer.measure()
            self._detach(writer, self._full_s,
                         f"the disk that holds {self._directory_path} is full")
            self._reporter.end_full_disk(RECOVERY_S)
            return False
        finally:
            self.lost += stream.lost
            self._records += stream.acknowledged()
        if not writer.is_settled:
            raise WeftError("the node ended the input before the last records were committed")
        if self._sources == 0:
            # The node has ended the input because it is shutting down, so wait for it to return.
            self._close_sink()
            self._refused_since = None
            return False
        directory.complete_run(ENDED_WITH_LOSS if self.lost else ENDED)
        return True

    def _detach(self, writer: Writer, seconds: float, reason: str) -> None:
        """Detaches the sink until the program has made room, but for at most `seconds`."""
        self._waits_for = f"the sink is detached, because {reason}"
        self._refused_since = None
        status = _Status(self._path, self._stage, self._waits_for)
        with contextlib.closing(status):
            if self._sources > 0:
                self._ended = min(self._sources - 1, status.ended())
            self._close_sink()
            writer.release()
            writer.must_settle = True  # Settling removes the current file.
            until = time.monotonic() + seconds
            while time.monotonic() < until and (not writer.middle or os.path.exists(writer.middle)):
                if writer.must_settle:
                    writer.settle(self._outcome)
                    self.on_change()
                status.refresh()
                if self._renew_lease(None) in (Verdict.OUTDATED, Verdict.NO_NODE):
                    return
                self._pause(self._lease_pause())

    # --- the lease of a partition ---

    def _renew_lease(self, holder: Optional[str]) -> Verdict:
        """Advances the probe if the program is waiting for the lease. `holder` is the sink's node,
        or None while the sink is detached."""
        if self._probe is None:
            return Verdict.PENDING
        if not self._lease.needs_probe:
            self._probe.reset()
            return Verdict.PENDING
        verdict = self._probe.step(holder, self._lacks_commit)
        if verdict is Verdict.CONFIRMED:
            if holder is None:
                self._lease.allow_one()
            else:
                self._lease.extend(_lease.now())
            self.on_change()
        return verdict

    def _lacks_commit(self, epoch: int) -> bool:
        """The epochs of a lost history cannot be compared with those of the cluster."""
        assert self._directory is not None
        return (epoch > 0 and not isinstance(self._error, HistoryLost)
                and epoch > _partition.latest_commit(self._directory))

    def _lease_pause(self) -> float:
        return self._probe.pause if self._probe and self._lease.needs_probe else PAUSE_S

    def _until_lease_check(self) -> float:
        """The program cannot wake an attached sink, so the thread looks for a request once the
        lease has expired. The checks become rarer while the program is busy."""
        if self._lease.needs_probe:
            return self._lease_pause()
        expired_s = _lease.now() - self._lease.until
        return max(-expired_s, min(CATCH_UP_S + expired_s / 16, PAUSE_S))

    def _hand_out_rest(self) -> None:
        """After an error, lets the program take the waiting batches while nobody else holds the
        partition. A directory that contains a lost commit cannot obtain a grant, but its batches
        exist nowhere else."""
        writer = self._writer
        is_accepted = self._has_held_partition or isinstance(self._error, HistoryLost)
        if self._error is None or self._partition is None or writer is None or not is_accepted:
            return
        give_up_at = time.monotonic() + REFUSED_S
        writer.measure()
        while writer.middle is not None:
            if not self._lease.needs_probe:
                give_up_at = time.monotonic() + REFUSED_S
            verdict = self._renew_lease(None)
            if verdict is Verdict.OUTDATED:
                return
            if verdict is Verdict.NO_NODE or time.monotonic() >= give_up_at:
                self._error = WeftError(f"{self._error}{_lease.STRANDED}")
                return
            self._pause(self._lease_pause())
            if not os.path.exists(writer.middle):
                writer.measure()

    def _give_up_directory(self, is_locked: bool) -> None:
        """Lets a standby take over, unless the program is still processing a batch."""
        directory, writer = self._directory, self._writer
        if self._partition is None or directory is None or writer is None or self._lease.is_busy:
            return
        if is_locked:
            with contextlib.suppress(OSError):
                self._undo_first_start()
        self._reporter.pause()
        self._directory = self._writer = None
        self._has_begun_run = False
        writer.release()
        directory.unlock()  # The program may still be using the object, which closes itself.

    # --- receiving ---

    def _wanted_interval_ms(self) -> int:
        """While a file is unsettled, each commit adds a waiting file. Their number is limited, so
        the sink then asks for at most one commit a second."""
        if self._writer is not None and self._writer.must_settle:
            return max(self._interval_ms, BEHIND_INTERVAL_MS)
        return self._interval_ms

    def _receive(self, steps: _Steps, stream: EncodedSinkStream, writer: Writer) -> None:
        settle_at = time.monotonic() + SETTLE_S
        kept_up_at = time.monotonic()
        count_at = math.inf
        while True:
            now = time.monotonic()
            wake_at = settle_at if writer.must_settle else math.inf
            if self._previous_ready > self._taken and self._interval_ms < BEHIND_INTERVAL_MS:
                stream.set_interval(BEHIND_INTERVAL_MS)
                # The checks become rarer, so that a program that is stuck costs little.
                wake_at = min(wake_at, now + min(CATCH_UP_S + (now - kept_up_at) / 16, PAUSE_S))
            else:
                stream.set_interval(self._wanted_interval_ms())
                kept_up_at = now
            if self._holds_partition and writer.ready > self._taken:
                self._renew_lease(self._node)
                wake_at = min(wake_at, time.monotonic() + self._until_lease_check())
            self._waits_for = "no batch is complete yet" if stream.is_attached else stream.waits_for
            try:
                fill = steps.fill() if self._partition is None else self._fill(steps, writer)
                if not run(fill, min(wake_at, count_at), str):
                    return
                for data in steps.take_rest():
                    self._write(data, writer)
                count_at = time.monotonic() + COUNT_S
            except TimeoutError:
                if time.monotonic() >= count_at:
                    stream.count_rest()
                    count_at = math.inf
            if writer.must_settle and time.monotonic() >= settle_at:
                settle_at = time.monotonic() + SETTLE_S
                writer.settle(self._outcome)
                self.on_change()

    def _fill(self, steps: _Steps, writer: Writer) -> _steps.Steps[bool]:
        """Like `steps.fill`, but times out after a grant or a new batch, because the program may
        then need the lease."""
        before = self._holds_partition, writer.ready
        with contextlib.closing(steps.fill()) as fill:
            while True:
                try:
                    link = next(fill)
                except StopIteration as end:
                    return bool(end.value)
                if (self._holds_partition, writer.ready) != before:
                    raise TimeoutError
                yield link

    def _write(self, data: bytes, writer: Writer) -> None:
        if not writer.take_room(len(data), self._max_bytes):
            raise _AtLimit
        writer.write(data)

    def _settle_last(self) -> None:
        """Settles the remaining files. The outcome of an earlier epoch may become known only when
        the last records are committed."""
        writer = self._writer
        assert writer is not None
        while writer.must_settle:
            writer.settle(self._outcome)
            self.on_change()
            if writer.must_settle:
                self._pause(SETTLE_S)

    # --- events of the sink ---

    def _on_claim(self, epoch: int) -> None:
        """Verifies that the directory has the partition's last commit. That commit may have been
        decided only after the files were settled, so they are settled again first."""
        directory, writer = self._directory, self._writer
        assert directory is not None and writer is not None and self._partition is not None
        writer.settle(self._outcome)
        self.on_change()
        if _partition.latest_commit(directory) >= epoch:
            if self._was_granted:
                self._lease.gaps += 1
            self._has_held_partition = self._holds_partition = self._was_granted = True
            self._lease.extend(self._attached_at)
            self._reporter.start()
            self.on_change()
        elif writer.must_settle:
            raise _Unsettled(f"waiting for the node to report the outcome of epoch {epoch}")
        else:
            raise _Rejected(_partition.outdated(directory, self._partition, epoch))

    def _on_mark(self, mark: Mark) -> None:
        assert self._writer is not None
        self._writer.mark(mark)
        self._marked_at = _lease.now()
        self._marked_checkpoint = mark.checkpoint
        self._marked_records = mark.records - self._committed_records

    def _on_outcome(self, outcome: Outcome) -> None:
        assert self._writer is not None
        self._may_be_over = outcome.state == "committed"
        ready = self._writer.ready
        records = self._count_records(outcome.checkpoint, outcome.state)
        if records > 0:
            self._committed_records += records
            self._reporter.end_full_disk(0)
        if outcome.state == "committed":
            self._lease.extend(self._marked_at)
        self._writer.outcome(outcome)
        self._may_be_over = False
        if self._writer.ready > ready:
            self._previous_ready = ready
            self._full_s = 0.0
        self.on_change()

    def _on_header(self, header: str) -> None:
        """Each file begins with the header of its records. Only a node of an earlier release
        changes the columns while a file is unfinished."""
        writer = self._writer
        assert writer is not None
        if not writer.is_settled and columns_of(header) != columns_of(self._header):
            before, after = (f"the header {text[:200]!r}" if text else "no header"
                             for text in (self._header, header))
            raise WeftError(f"sources of {self._stage} with different columns are sending at the "
                            f"same time, one with {before} and one with {after}; upgrade the node, "
                            "which then stops the newer source")
        self._header = header
        writer.head = head_of(header.encode(errors="surrogateescape"))


class Batches:
    """Iterates over the batches of a stage. Requesting the next batch deletes the previous batch,
    so the program must have stored its results by then.

    If the program leaves a loop early, its next loop resumes with the following batch. If a source
    was lost, the end of the input raises StreamError. Only one thread may iterate."""

    def __init__(self, sink: BatchSink, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._sink = sink
        self._changed = Wakeup()
        sink.on_change = self._changed.notify
        self._finalizer = weakref.finalize(self, sink.close, False)

    @property
    def lost(self) -> list[str]:
        """One message for each source that has failed, and whose records may be incomplete."""
        return self._sink.lost

    def __iter__(self) -> Batches:
        return self

    def __next__(self) -> Batch:
        self._sink.check()
        until = math.inf if self.timeout is None else time.monotonic() + self.timeout
        self._sink.remove_previous()
        while True:
            if self._sink.pending_after is not None:
                self._sink.resume(self._sink.pending_after())
            batch = self._sink.next()
            if batch is not None:
                return batch
            if self._sink.has_ended:
                raise StopIteration
            left = until - time.monotonic()
            if left <= 0:
                raise TimeoutError(self._sink.timeout_message())
            self._changed.wait(left)

    def close(self) -> None:
        """Closes the sink. The latest batch stays in the directory."""
        self._finalizer.detach()
        self._sink.close()

    def __enter__(self) -> Batches:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
