"""The program's side of exactly-once delivery in batches.

Three threads work on the batches of a stage, and each class is used by one of them:

    the program           Batches ─► BatchReader ─────────────┐
                                                              ▼
    the sink's thread     CommittingSink ─► Storage ───────► Shared
                                │
    the reporter's thread       └─► Reporter

In `_exactly_once`, CommittingSink talks to the node, and PartitionSink extends it for a worker with
a fixed partition. DirectoryStorage writes the files that BatchReader hands out."""

from __future__ import annotations

import os
import sys
import threading
import time
import weakref
from typing import Callable, Iterable, Optional, Union

from .._base.arguments import check_number, interval_ms_of
from .._base.threads import Wakeup
from .._exactly_once import crashes
from .._exactly_once import partition as _partition
from .._exactly_once.committing import CommittingSink, Options
from .._exactly_once.directory import DirectoryStorage
from .._exactly_once.files import File
from .._exactly_once.partition_sink import PartitionSink
from .._exactly_once.reporter import Reporter, describe, directory_subject
from .._exactly_once.shared import Result, Shared
from .._exactly_once.source_list import check_names
from .._protocol import StreamError, WeftError
from .._protocol.streams import SinkStream
from .._streams.blocking import deadline_of
from .._streams.link import BoundToProcess, left_to_parent
from .batch import Batch


def _first_number(after: object, has_partition: bool) -> int:
    """Validates `after`, and returns the number of the last processed batch if it is known yet."""
    if callable(after) or (has_partition and after is None):
        return 0
    if has_partition:
        raise TypeError(f"after is {after!r}, but with a partition it must be a function that "
                        "reads the stored batch number, or None if the program stores none")
    return check_number("after", after, 0)


class BatchReader(BoundToProcess):
    """Starts the sink's thread, and hands out its batches without waiting for them. The blocking
    iterator and the asyncio iterator add the waiting, and `shared.on_change` wakes them.

    After an unrecoverable error, the program receives the existing batches before the error."""

    def __init__(self, path: str, stage: str, directory: Union[str, os.PathLike[str]],
                 after: Union[int, Callable[[], object], None], sources: Union[int, Iterable[str]],
                 max_bytes: int, partition: Optional[tuple[int, int]],
                 commit_interval: float) -> None:
        names: tuple[str, ...] = ()
        if isinstance(sources, Iterable):
            names = check_names(sources)
            sources = len(names)
        SinkStream(stage, sources, None, None)  # This only validates the arguments.
        self._partition = _partition.parse(partition)
        options = Options(path, stage, sources, interval_ms_of(commit_interval), names)
        self.shared = shared = Shared(_first_number(after, self._partition is not None))
        self.has_ended = False  # The program has read all batches.
        self._read_after = after if callable(after) else None
        self._stores_number = bool(after)  # A program that passes 0 may always do so.
        # The value of `shared.gaps` when the program began to read its stored number, and when it
        # last listed the directory.
        self._reading_gaps = self._listed_gaps = 0
        self._listed: list[File] = []  # The committed files that the program has not received.
        self._current: list[File] = []  # The files of the latest batch.
        self.is_new_loop = False  # A loop has begun since the latest batch was handed out.
        self._is_inherited = False

        storage = DirectoryStorage(os.path.abspath(directory), stage, self._partition,
                                   check_number("max_bytes", max_bytes, 1), callable(after),
                                   shared)
        self._reporter = Reporter(path, stage, directory_subject(storage.name, self._partition),
                                  storage.backlog)
        sink = (CommittingSink(options, storage, shared, self._reporter, runs=storage)
                if self._partition is None
                else PartitionSink(options, storage, shared, self._reporter, self._partition))
        left_to_parent.add(self)
        self._name = storage.name
        crashes.watch(self._name, self._reporter)
        self._thread = threading.Thread(target=sink.run, name="weft-batches", daemon=True)
        self._thread.start()

    def leave_to_parent(self) -> None:
        self._is_inherited = True

    def check(self) -> None:
        if self._is_inherited:
            raise WeftError("this batch reader belongs to the process that opened it; open "
                            "another one after the fork")
        if self.shared.is_closing:
            raise WeftError("these batches are closed")

    def pending_after(self) -> Optional[Callable[[], object]]:
        """Returns the function `after` if the program must now call it and pass its result to
        `resume`, which is the case whenever another program may have processed batches."""
        self._reading_gaps = self.shared.gaps
        return self._read_after if self._reading_gaps != self.shared.read_gaps else None

    def resume(self, after: object) -> None:
        shared = self.shared
        shared.taken = max(shared.taken, check_number("the result of after()", after, 0))
        shared.read_gaps = self._reading_gaps
        shared.wake_sink()

    def confirming_after(self) -> Optional[Callable[[], object]]:
        """Returns the function `after` if the program must call it and pass its result to `confirm`
        before `remove_previous`."""
        return self._read_after if self._current else None

    def confirm(self, after: object) -> None:
        """Keeps the previous batch unless the program has stored its number. A new loop receives
        that batch again. The same loop would repeat it forever, so it gets an error."""
        stored, current = check_number("the result of after()", after, 0), self._current
        if not current or stored >= current[0].epoch:  # A cancelled task may have removed it.
            return
        number = current[0].epoch
        if not self.is_new_loop:
            raise WeftError(f"batch {number} is kept, because after() returns {stored}; store the "
                            "number of every batch before you request the next, or start a new "
                            "loop to process this batch again")
        self._listed, self._current, self.shared.taken = [], [], number - 1

    def remove_previous(self) -> None:
        """Removes the previous batch, which the program has finished processing.

        The sink syncs the directory for each new batch, so a program that keeps up and stores its
        batch number needs no sync of its own. If a power failure undoes the removal, that number
        shows that the batch was processed, as after a crash just before this call."""
        directory = self.shared.directory
        if self._current and directory is not None:
            directory.remove(self._current)
            if self.shared.ready > self.shared.taken or not self._stores_number:
                directory.sync()
            self._current = []
            self._reporter.finish_batch()
        self.shared.is_busy = False

    def next(self) -> Optional[Batch]:
        """Returns the next batch, or None if there is none yet or the input has ended, in which
        case `has_ended` is set. After the last batch, raises StreamError if the sink has failed or
        a source was lost."""
        shared = self.shared
        result = shared.result  # Read this first, so that the sink's last batch is not missed.
        self.check()
        is_complete = result is not None and result.error is None
        gaps = shared.gaps if self._read_after is None else shared.read_gaps
        if is_complete and gaps != shared.gaps:
            return None  # The program has been notified, and must read its number first.
        # A complete job claims no partition.
        batch = self._take(gaps, needs_lease=self._partition is not None and not is_complete)
        if batch is None and result is not None:
            self._finish(result)
        return batch

    def _take(self, gaps: int, needs_lease: bool) -> Optional[Batch]:
        shared, directory = self.shared, self.shared.directory
        if directory is None or directory.fd < 0:
            shared.wants_lease = False
            return None
        if gaps != self._listed_gaps:  # Another worker may have processed some of the batches.
            directory.remove([file for file in directory.batches() if file.epoch <= shared.taken])
            self._listed, self._listed_gaps = [], gaps
        if shared.ready <= shared.taken:
            shared.wants_lease = False
            return None
        if needs_lease and not shared.admit(gaps):
            shared.wake_sink()
            return None
        self._listed = self._listed or directory.batches()
        if not self._listed or self._listed[0].epoch > shared.ready:
            shared.is_busy = False
            return None
        number = self._listed[0].epoch
        if number <= shared.taken:
            raise WeftError(f"batch {number} appeared in {directory.path} after batch "
                            f"{shared.taken}; is another program writing there?")
        self._current = [file for file in self._listed if file.epoch == number]
        del self._listed[:len(self._current)]
        shared.taken, self.is_new_loop = number, False
        return Batch(number, list(map(directory.final_path, self._current)))

    def _finish(self, result: Result) -> None:
        shared = self.shared
        if result.error is None and shared.directory is not None:
            shared.directory.end_run()
        crashes.forget(self._name, self._reporter)
        self._reporter.stop(is_final=result.error is None)
        shared.release_directory()
        if result.error is not None:
            raise StreamError(str(result.error), result.records) from result.error
        if shared.lost.total:
            raise StreamError(shared.lost.summarize(), result.records)
        self.has_ended = True

    def timeout_message(self) -> str:
        reason = self.shared.waits_for
        if self.shared.needs_probe:
            reason = ("waiting for the cluster to confirm that no other worker holds partition "
                      f"{self._partition}; {reason}")
        return f"timed out before the next batch: {reason}"

    def note_exit(self, error: Optional[BaseException]) -> None:
        """Notes that the program is about to close the batches, and the exception that it is
        handling, if any. An exception during a batch is reported at once. Any other exception, such
        as a timeout, may be expected, so it is reported only if the program dies of it."""
        if not isinstance(error, Exception):
            crashes.forget(self._name, self._reporter)
        elif self._current:
            self._reporter.fail(describe(error))

    def close(self, waits: bool = True) -> None:
        """Stops the sink. The latest batch stays in the directory. A signal handler may call this
        method, even while another call of it is in progress."""
        if self._is_inherited:
            return
        self._reporter.stop()
        was_closing = self.shared.is_closing
        self.shared.stop_sink()
        if waits and not sys.is_finalizing():  # Python has stopped the thread by then.
            self.shared.wait_for_result()
            if not was_closing:  # An interrupted call may hold the lock that join() needs.
                self._thread.join()
        if self.shared.result is not None:
            self.shared.release_directory()


class Batches:
    """An iterator that yields each [`Batch`](#weftbatch) of a stage.

    **Requesting the next batch deletes the previous batch**, so your transaction must be
    [durable](sinks.md#batches) by then. The batch is kept unless your function `after` returns its
    number. A new loop then receives that batch again, so you can retry a failed transaction, and
    the same loop raises `WeftError`.

    A background thread stores arriving batches and reconnects if the node restarts, so your
    transaction can take as long as it needs. If that thread fails, the loop yields the stored
    batches, and then raises `StreamError`. If a source fails, the loop continues, and raises
    `StreamError` at the end of the input. With `sources=0`, the input never ends, so check `lost`.

    The command `weft stages` shows your main thread's uncaught exception. It also shows any
    `Exception` that escapes from a `with node.batches(...)` block while you process a batch.
    """

    def __init__(self, path: str, stage: str, directory: Union[str, os.PathLike[str]],
                 after: Union[int, Callable[[], object], None], sources: Union[int, Iterable[str]],
                 max_bytes: int, partition: Optional[tuple[int, int]], commit_interval: float,
                 timeout: Optional[float]) -> None:
        reader = BatchReader(path, stage, directory, after, sources, max_bytes, partition,
                             commit_interval)
        self.timeout = timeout
        self._reader = reader
        self._changed = Wakeup()
        reader.shared.on_change = self._changed.notify
        self._finalizer = weakref.finalize(self, reader.close, False)

    @property
    def lost(self) -> list[str]:
        """One message for each source that has failed, and whose records may be missing. The list
        grows while the loop runs, and keeps the latest 1,000 messages. You may remove the messages
        that you have handled."""
        return self._reader.shared.lost

    def __iter__(self) -> Batches:
        self._reader.is_new_loop = True
        return self

    def __next__(self) -> Batch:
        reader = self._reader
        reader.check()
        deadline = deadline_of(self.timeout)
        if (read_after := reader.confirming_after()) is not None:
            reader.confirm(read_after())
        reader.remove_previous()
        while True:
            if (read_after := reader.pending_after()) is not None:
                reader.resume(read_after())
            batch = reader.next()
            if batch is not None:
                return batch
            if reader.has_ended:
                raise StopIteration
            left = deadline - time.monotonic()
            if left <= 0:
                raise TimeoutError(reader.timeout_message())
            self._changed.wait(left)

    def close(self) -> None:
        """Closes the sink without deleting the latest batch, so you can retry that batch."""
        if sys.exc_info()[1] is None:
            self._reader.note_exit(None)
        self._finalizer.detach()
        self._reader.close()

    def __enter__(self) -> Batches:
        return self

    def __exit__(self, kind: object, error: Optional[BaseException], traceback: object) -> None:
        self._reader.note_exit(error)
        self.close()
