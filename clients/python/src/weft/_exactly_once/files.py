"""The directory of batches (docs/internals/storage.md).

A committing sink writes records to the current file (directory.py). At a mark it adds the epoch to
the file's name, and syncs it. Once that epoch has committed, the file gets its final name:

    .STAGE-000000000000-NODE.RUN    current file
    .STAGE-EPOCH-NODE.CHECKPOINT    marked, and without an outcome
    STAGE-EPOCH-NODE                committed: a batch

    .STAGE-EPOCH-NODE.RUN.since     the run began after this epoch
    .STAGE-EPOCH-NODE.CUT.latest    the latest commit that added a batch
    .STAGE-EPOCH-NODE.0.removed     the latest batch that was processed and removed
    .STAGE.sources                  the listed sources that have ended (source_list.py)
    .STAGE.I-of-N.partition         the directory belongs to this partition (partition.py)
    .lock                           the file that the program locks

A run ends when its sources have ended. If its program is killed earlier, the next program
resumes the run. A lock on the directory admits one program at a time."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import re
import secrets
from typing import BinaryIO, Iterator, NamedTuple, Optional

from .._protocol import WeftError
from .._protocol.wire import LENGTH, RECORD_BYTES
from .encoded import decode
from .source_list import names_in
from .storage import Run

MAGIC = b"\x89WB\x01"
LOCK = ".lock"
SINCE = ".since"  # The suffix of a run marker.
LATEST, REMOVED = ".latest", ".removed"  # The suffixes of the markers that record an epoch.
ENDED, ENDED_WITH_LOSS = 1, 2  # The size of a run marker once the sources have ended.
_NUMBERS = re.compile(r"-(\d+)-(\d+)(?:\.(\d+))?\Z", re.ASCII)  # The end of a file's name.
_BLOCK_BYTES = 128 * 1024  # Records are decoded in blocks that fit into the processor's cache.


class File(NamedTuple):
    """The fields of a file's name. Files sort in the order in which the program reads them."""

    epoch: int
    node: int
    # For a current file, whose epoch is 0, this is the random number of the run.
    checkpoint: int = 0

    def final_name(self, stage: str) -> str:
        return f"{stage}-{self.epoch:012}-{self.node}"

    def name(self, stage: str) -> str:
        return f".{self.final_name(stage)}.{self.checkpoint}"


def parse(stage: str, name: str, is_final: bool = False) -> Optional[File]:
    """Parses the name of an unfinished file, or else a final name. Returns None unless this module
    would have written the name in exactly the same way. A leading dot does not tell the two kinds
    apart, because a stage's name may begin with one."""
    found = _NUMBERS.search(name) if name.startswith(stage, 0 if is_final else 1) else None
    if found is None:
        return None
    file = File(int(found[1]), int(found[2]), int(found[3] or 0))
    return file if name == (file.final_name(stage) if is_final else file.name(stage)) else None


def columns_of(header: str) -> str:
    """Normalizes a CSV header for comparison, because programs differ in their quotes, white space
    and line ends."""
    return header.translate(dict.fromkeys(map(ord, " \t\r\n\"\ufeff")))


class Directory:
    """A batch directory: its lock, its committed files and its markers.

    Two threads use this object. The sink's thread locks the directory and advances the marker
    LATEST, and the program removes batches and advances the marker REMOVED."""

    def __init__(self, path: str, stage: str) -> None:
        self.path = path
        self.stage = stage
        self._sources_path = f"{path}/.{stage}.sources"
        self.fd = self._lock_fd = -1
        self._advanced: dict[str, File] = {}  # The markers that `advance` has set, by suffix.
        try:
            os.mkdir(path)
            _sync_directory(os.path.dirname(path))
        except FileExistsError:
            pass
        self.fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)

    def lock(self) -> bool:
        """Locks the directory. Returns False if another program holds the lock.

        The lock is on a file, because NFS shares only such locks between machines. The holder may
        call this method again, to check that a file server has not taken the lock away."""
        try:
            if self._lock_fd < 0:
                self._lock_fd = self._open_lock_file()
            fcntl.flock(self._lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # The previous holder may have removed the file after we opened it.
            if os.path.samestat(os.fstat(self._lock_fd), os.stat(LOCK, dir_fd=self.fd)):
                return True
        except BlockingIOError:
            pass
        except FileNotFoundError:
            if os.fstat(self.fd).st_nlink == 0:
                raise
        self.unlock()
        return False

    def _open_lock_file(self) -> int:
        """NFS grants an exclusive lock only on a file that is open for writing. A local file system
        also accepts a read-only descriptor, which is all that we may get for another user's
        file."""
        with contextlib.suppress(FileExistsError):
            self.create_marker(LOCK)
        try:
            return os.open(LOCK, os.O_RDWR | os.O_NOFOLLOW, dir_fd=self.fd)
        except PermissionError:
            return os.open(LOCK, os.O_RDONLY | os.O_NOFOLLOW, dir_fd=self.fd)

    def was_replaced(self) -> bool:
        """Returns True if the path now leads to another directory."""
        return not os.path.samestat(os.fstat(self.fd), os.stat(self.path))

    def remove_lock(self) -> None:
        """Removes the lock file of a directory that was never used. This must be the last
        change."""
        os.unlink(LOCK, dir_fd=self.fd)

    def unlock(self) -> None:
        """Closing is not enough, because a forked child may have a copy of the descriptor."""
        lock_fd, self._lock_fd = self._lock_fd, -1
        if lock_fd >= 0:
            with contextlib.suppress(OSError):
                fcntl.flock(lock_fd, fcntl.LOCK_UN)
            os.close(lock_fd)

    def sync(self) -> None:
        """Also works if a signal handler closes the directory in the middle of an operation."""
        try:
            _sync(self.fd)
        except (OSError, ValueError):
            if self.fd >= 0:
                raise
            _sync_directory(self.path)

    def batches(self) -> list[File]:
        """Returns the committed files, sorted."""
        return self._list(is_final=True)

    def unfinished(self) -> list[File]:
        """Returns the files that have no final name yet, sorted."""
        return self._list(is_final=False)

    def _list(self, is_final: bool) -> list[File]:
        names = os.listdir(self.path)
        return sorted(filter(None, (parse(self.stage, name, is_final) for name in names)))

    def remove(self, files: list[File]) -> None:
        """Removes batches, which becomes durable with the next `sync`. The marker is advanced
        first, so that a crash cannot hide a removal."""
        if not files:
            return
        self.advance(REMOVED, max(files))
        for file in files:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self.final_path(file))

    def _markers(self, suffix: str) -> Iterator[tuple[File, str]]:
        """Yields the markers that have this suffix, with their paths."""
        for name in os.listdir(self.path):
            file = parse(self.stage, name[:-len(suffix)]) if name.endswith(suffix) else None
            if file is not None:
                yield file, os.path.join(self.path, name)

    def create_marker(self, path: str) -> None:
        fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=self.fd)
        try:
            self.set_owner(fd)
        finally:
            os.close(fd)

    def marker(self, suffix: str) -> File:
        """Returns the marker LATEST or REMOVED. Its epoch is 0 if there is none."""
        return max((file for file, _ in self._markers(suffix)), default=File(0, 0))

    def advance(self, suffix: str, file: File) -> None:
        """Advances the marker LATEST or REMOVED; the caller syncs the directory. A marker is only
        a lower bound, so a failure is not an error, and the next batch tries again."""
        path = self.path_of(file) + suffix
        known = self._advanced.pop(suffix, None)
        with contextlib.suppress(OSError):
            # The directory is locked, so it needs to be searched only if a marker was deleted.
            if known is not None and os.path.exists(known_path := self.path_of(known) + suffix):
                markers = [(known, known_path)]
            else:
                markers = list(self._markers(suffix))
            for old, old_path in markers:
                if old.epoch < file.epoch:
                    os.rename(old_path, path)
            if not markers:
                self.create_marker(path)
            if all(old.epoch < file.epoch for old, _ in markers):
                self._advanced[suffix] = file

    def check_gap(self, after: int) -> None:
        """Fails if a batch later than `after` has been removed."""
        removed = self.marker(REMOVED)
        if after < removed.epoch:
            raise WeftError(
                f"batches up to {removed.epoch} were already processed and removed, but the "
                f"program asks for those after {after}; if its database was restored, send the "
                f"missing records again, and to continue, delete {self.path_of(removed)}{REMOVED}")

    def find_run(self) -> Optional[Run]:
        """Returns the unfinished run, if there is one."""
        markers = list(self._markers(SINCE))
        if not markers:
            return None
        size = max(os.path.getsize(path) for _, path in markers)
        return Run(markers[0][0].epoch, size != 0, has_lost_source=size == ENDED_WITH_LOSS)

    def complete_run(self, has_lost_source: bool) -> None:
        """Records that the sources have ended, so that the next program only processes the
        remaining batches."""
        for _, path in self._markers(SINCE):
            with open(path, "r+b") as file:
                file.truncate(ENDED_WITH_LOSS if has_lost_source else ENDED)
                os.fsync(file.fileno())

    def begin_run(self, node: int, epoch: int) -> None:
        self.create_marker(self.path_of(File(epoch, node, secrets.randbits(64))) + SINCE)
        self.sync()

    def end_run(self) -> None:
        """Removes the run marker, so that the next program begins a new run. Does nothing once the
        directory is unlocked, because the marker may then belong to another program."""
        if self.fd < 0:
            return
        names = names_in(self.read_sources())
        if names and not self.has_commit():
            self.remember_sources(",".join(names))  # Nothing else shows that the job ran here.
        else:
            self._forget_sources()
        for _, path in self._markers(SINCE):
            self.sync()  # The next run must not find batches of this one.
            os.unlink(path)
            self.sync()

    def has_commit(self) -> bool:
        return self.marker(LATEST).epoch > 0 or bool(self.batches())

    def read_sources(self) -> str:
        try:
            with open(self._sources_path, encoding="ascii", errors="replace") as file:
                return file.read()
        except OSError:
            return ""

    def remember_sources(self, text: str) -> None:
        """Replaces the stored list. If that fails, the list is removed, because it could show a
        reopened name as finished. The job then relies on the cluster's table of names alone."""
        temporary = self._sources_path + ".new"
        try:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(temporary)
            with open(temporary, "xb") as file:
                self.set_owner(file.fileno())
                file.write(text.encode())
                file.flush()
                os.fsync(file.fileno())
            os.rename(temporary, self._sources_path)
            self.sync()
        except OSError:
            self._forget_sources()

    def _forget_sources(self) -> None:
        for path in (self._sources_path, self._sources_path + ".new"):
            with contextlib.suppress(OSError):
                os.unlink(path)
                self.sync()

    def set_owner(self, fd: int) -> None:
        """If this process runs as root, gives the file to the owner of the directory."""
        owner = os.fstat(self.fd)
        if os.geteuid() == 0 and owner.st_uid != 0:
            os.chown(fd, owner.st_uid, owner.st_gid)

    def path_of(self, file: File) -> str:
        return f"{self.path}/{file.name(self.stage)}"

    def final_path(self, file: File) -> str:
        return f"{self.path}/{file.final_name(self.stage)}"

    def close(self) -> None:
        fds, self._lock_fd, self.fd = (self._lock_fd, self.fd), -1, -1
        for fd in fds:
            if fd >= 0:
                os.close(fd)

    def __del__(self) -> None:
        self.close()


def _sync(fd: int) -> None:
    """Some file systems, such as CIFS, cannot sync a directory."""
    try:
        os.fsync(fd)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise


def _sync_directory(path: str) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        _sync(fd)
    finally:
        os.close(fd)


# --- the content of a file ---

def head_of(header: bytes) -> bytes:
    """Returns the bytes that precede the records in a file with this CSV header."""
    return MAGIC + LENGTH.pack(len(header)) + header


def _open(path: str) -> BinaryIO:
    try:
        return open(path, "rb")
    except FileNotFoundError:
        raise WeftError(f"{path} was already processed and removed") from None


def read_parts(path: str) -> Iterator[list[bytes]]:
    """Yields the contents of a batch file as lists, none of which is empty. The first list holds
    only the CSV header, and the others hold the records."""
    with _open(path) as file:
        if file.read(len(MAGIC)) != MAGIC:
            raise _damaged(path)
        yield [_read_record(file, path)]
        yield from read_records(file, path)


def read_records(file: BinaryIO, path: str) -> Iterator[list[bytes]]:
    """Yields the encoded records from the file's current position to its end, in blocks."""
    while block := file.read(_BLOCK_BYTES):
        records, size = decode(block)
        file.seek(size - len(block), os.SEEK_CUR)
        yield records or [_read_record(file, path)]


def _read_record(file: BinaryIO, path: str) -> bytes:
    head = file.read(LENGTH.size)
    size = int.from_bytes(head, "little")
    record = file.read(size) if size <= RECORD_BYTES else b""
    if len(head) != LENGTH.size or len(record) != size:
        raise _damaged(path)
    return record


def _damaged(path: str) -> WeftError:
    return WeftError(f"{path} is damaged or is not a batch file; move it away, or choose another "
                    "directory")
