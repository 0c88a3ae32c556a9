"""The sink's side of a batch directory."""

from __future__ import annotations

import contextlib
import fcntl
import math
import os
import secrets
import time
from typing import NamedTuple, Optional

from ._files import LATEST, Ask, Directory, File, head_of, parse
from ._protocol import Mark, Outcome, WeftError

WAITING_MAX = 64  # How many committed files may wait for an earlier file's outcome.
MEASURE_PAUSE_FACTOR = 50  # The pause after a measurement, as a multiple of its duration.
_PART_BYTES = 1024 * 1024
_NEVER = 1 << 64  # more than any epoch


class Writer:
    """Writes the files of a committing sink, and settles the files of earlier runs."""

    def __init__(self, directory: Directory, after: int) -> None:
        self._directory = directory
        final, unfinished = directory.batches(), directory.unfinished()
        directory.remove([file for file in final if file.epoch <= after])
        directory.sync()  # An earlier run may have crashed before it synced the directory.
        self._highest = max([after, *(file.epoch for file in final)])
        self._earliest = next((file.epoch for file in unfinished if file.epoch), _NEVER)
        self.ready = after  # The program may read the batches up to this epoch.
        self.must_settle = True
        self._waiting = 0
        self._current = self._marked = File(0, 0)
        self._current_fd = self._marked_fd = -1
        self._current_head = self._marked_head = 0  # The number of bytes before the records.
        self._has_mark = False
        self.head = head_of(b"")
        self._used = 0  # The latest measurement of the directory, plus the bytes written since.
        # The path of the middle batch among those that were ready at the latest measurement.
        self.middle: Optional[str] = None
        self._update_ready()

    def begin(self, node: int) -> None:
        """Prepares for a new sink, which attaches to the node with this id."""
        self.release()
        self._current = File(0, node, secrets.randbits(64))
        self._has_mark = False
        self.must_settle = True
        self.head = head_of(b"")

    @property
    def has_current(self) -> bool:
        return self._current_fd >= 0

    @property
    def is_settled(self) -> bool:
        return self._current_fd < 0 and self._marked_fd < 0

    def release(self) -> None:
        """Closes the unfinished files, which stay in the directory and lose their locks."""
        fds, self._current_fd, self._marked_fd = (self._current_fd, self._marked_fd), -1, -1
        for fd in fds:
            if fd >= 0:
                os.close(fd)

    def _update_ready(self) -> None:
        self.ready = max(self.ready, min(self._highest, self._earliest - 1))

    # --- records ---

    def measure(self) -> None:
        """Measures the size of the directory. The program may remove batches meanwhile."""
        files = self._directory.batches()
        ready = [file for file in files if file.epoch <= self.ready]
        self.middle = self._directory.final_path(ready[(len(ready) - 1) // 2]) if ready else None
        self._used = os.fstat(self._current_fd).st_size if self.has_current else 0
        for file in files:
            with contextlib.suppress(FileNotFoundError):
                self._used += os.path.getsize(self._directory.final_path(file))

    def take_room(self, size: int, max_bytes: int) -> bool:
        """Accounts for `size` more bytes, or returns False if they would exceed `max_bytes`. The
        limit is ignored while the program has no batch to remove, and while a mark awaits its
        outcome, which may end a source."""
        size += 0 if self.has_current else len(self.head)
        if self._used + size > max_bytes and not self._has_mark:
            self.measure()
            if self._used + size > max_bytes and self.middle is not None:
                return False
        self._used += size
        return True

    def write(self, data: bytes) -> None:
        if self._current_fd < 0:
            self._create()
        _write(self._current_fd, data)

    def _create(self) -> None:
        """Creates and locks the current file. Between open and flock, another program may mistake
        the file for a leftover and remove it, in which case it is created again."""
        while self._current_fd < 0:
            fd = os.open(self._directory.path_of(self._current),
                         os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o666)
            fcntl.flock(fd, fcntl.LOCK_EX)
            if os.fstat(fd).st_nlink == 0:
                os.close(fd)
                continue
            self._current_fd = fd
        self._directory.set_owner(self._current_fd)
        _write(self._current_fd, self.head)
        self._current_head = len(self.head)

    # --- marks and outcomes ---

    def mark(self, mark: Mark) -> None:
        """Syncs the records before the mark, and renames the current file to the marked file."""
        if self._has_mark or mark.epoch == 0:
            raise WeftError(f"the node started epoch {mark.epoch} before reporting the outcome of "
                            f"epoch {self._marked.epoch}")
        if self._waiting == WAITING_MAX:
            raise WeftError(f"{WAITING_MAX} files are waiting for the file of epoch "
                            f"{self._earliest}, whose outcome is unknown")
        self._marked = File(mark.epoch, self._current.node, mark.checkpoint)
        self._has_mark = True
        if self._current_fd < 0:
            return
        self._check_free(self._marked)
        os.fsync(self._current_fd)
        os.rename(self._directory.path_of(self._current), self._directory.path_of(self._marked))
        self._directory.sync()
        self._marked_fd, self._current_fd = self._current_fd, -1
        self._marked_head = self._current_head

    def outcome(self, outcome: Outcome) -> None:
        if (not self._has_mark or outcome.checkpoint != self._marked.checkpoint
                or outcome.state == "unknown"):
            return
        self._has_mark = False
        if self._marked_fd >= 0 and outcome.state == "aborted":
            self._resume()
        elif self._marked_fd >= 0:
            self._check_new(self._marked)
            if self._earliest < self._marked.epoch:
                self._waiting += 1
            else:
                self._publish(self._marked)
            os.close(self._marked_fd)
            self._marked_fd = -1
        self._update_ready()

    def _resume(self) -> None:
        """After an abort, appends the later records to the marked file, and makes it the current
        file again."""
        if self._current_fd >= 0:
            at = self._current_head
            while part := os.pread(self._current_fd, _PART_BYTES, at):
                _write(self._marked_fd, part)
                at += len(part)
            os.close(self._current_fd)
        os.rename(self._directory.path_of(self._marked), self._directory.path_of(self._current))
        self._current_fd, self._marked_fd = self._marked_fd, -1
        self._current_head = self._marked_head

    def _publish(self, file: File) -> None:
        self._check_free(file)
        # The marker comes first, because the file may be moved away once it has its final name.
        self._directory.advance(LATEST, file)
        os.rename(self._directory.path_of(file), self._directory.final_path(file))
        self._directory.sync()
        self._highest = max(self._highest, file.epoch)

    def _check_free(self, file: File) -> None:
        path = self._directory.final_path(file)
        if os.path.lexists(path):
            raise WeftError(f"refusing to overwrite {path}, which another cluster may have "
                            "written; choose another directory")

    def _check_new(self, file: File) -> None:
        if file.epoch <= self.ready:
            raise WeftError(
                f"epoch {file.epoch} was just committed, but batches up to {self.ready} were "
                "already processed, so the cluster has lost its commit history; start again with "
                "a new directory, and if your program stores the last batch number, reset it")

    # --- the files of earlier runs ---

    def settle(self, ask: Ask) -> None:
        """Publishes or removes the files of earlier runs, in order. Stops at the first file that
        cannot be settled yet."""
        self.must_settle = False
        self._earliest = _NEVER
        own = {file for file, fd in ((self._current, self._current_fd),
                                     (self._marked, self._marked_fd)) if fd >= 0}
        for file in self._directory.unfinished():
            if file not in own and not self._settle_file(file, ask):
                self._earliest = file.epoch
                self.must_settle = True
                break
        else:
            self._waiting = 0
        self._update_ready()

    def _settle_file(self, file: File, ask: Ask) -> bool:
        path = self._directory.path_of(file)
        fd = _lock_file(path)
        if fd is None:
            return file.epoch == 0  # another program has it open
        try:
            state = ask(file.epoch, file.checkpoint) if file.epoch else "aborted"
            if state == "forgotten" and file.epoch <= self.ready:
                # All earlier epochs are settled, so the file belongs to a mark without a cut, which
                # was never committed.
                state = "aborted"
            if state == "committed":
                self._check_new(file)
                self._publish(file)
            elif state == "aborted":
                os.unlink(path)
            elif state == "forgotten":
                raise WeftError(
                    f"the cluster no longer knows whether {path} was committed; rename it to "
                    f"{file.final_name(self._directory.stage)} if its records are missing, or "
                    "remove it")
            return state != "unknown"
        finally:
            os.close(fd)


def _write(fd: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view):]


def _lock_file(path: str) -> Optional[int]:
    """Opens and locks a file. Returns None if another program holds the lock."""
    fd = os.open(path, os.O_RDWR | os.O_NOFOLLOW)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        return None
    return fd


class Backlog(NamedTuple):
    batches: int
    size: int
    oldest: float  # The Unix time at which the oldest batch was committed, or infinity.


class Meter:
    """Measures the backlog only after the directory has been modified, and spends at most 2% of the
    time on that."""

    def __init__(self, directory: str, stage: str) -> None:
        self._directory = directory
        self._stage = stage
        self._backlog: Optional[Backlog] = None
        self._files: dict[str, tuple[int, float]] = {}  # The size and commit time of each batch.
        # The directory's timestamps at the last two measurements. Timestamps are coarse, so a
        # change just after a measurement may not advance them, and each one is measured twice.
        self._modified = (-1, -1)
        self._due = 0.0

    def read(self, is_last: bool) -> Optional[Backlog]:
        """Returns None if the directory cannot be read."""
        began = time.monotonic()
        try:
            modified = os.stat(self._directory).st_mtime_ns
            if is_last or (began >= self._due and self._modified != (modified, modified)):
                self._backlog = self._measure()
                self._modified = (self._modified[1], modified)
                self._due = began + MEASURE_PAUSE_FACTOR * (time.monotonic() - began)
        except OSError:
            self._backlog, self._modified = None, (-1, -1)
        return self._backlog

    def _measure(self) -> Backlog:
        """Committed files never change, so each one is examined only once. Renaming a file sets its
        change time, so that is the time of its commit."""
        files = {}
        for name in os.listdir(self._directory):
            if name in self._files:
                files[name] = self._files[name]
            elif parse(self._stage, name, is_final=True) is not None:
                with contextlib.suppress(FileNotFoundError):
                    found = os.stat(os.path.join(self._directory, name))
                    files[name] = found.st_size, found.st_ctime
        self._files = files
        return Backlog(len(files), sum(size for size, _ in files.values()),
                       min((committed for _, committed in files.values()), default=math.inf))
