"""native/storage_posix.c."""

from typing import Optional

def skip_records(records: bytes, offset: int, limit: int, size: int, /) -> tuple[int, int]:
    """Skips at most `limit` encoded records, and none that begins `size` or more bytes after
    `offset`. Returns the new offset and their number. The last record may be incomplete."""

class Storage:
    """The functions weft_storage_* of the C library."""

    def __init__(self, path: bytes, stage: str, interval_ms: int, /) -> None: ...
    def run(self, sink: object, /) -> tuple[int, str]:
        """Calls the methods of an InboxSink. Raises their exception, or returns the errno and the
        message with which the library has stopped."""

    def ask(self, epoch: int, checkpoint: int, timeout_ms: int,
            /) -> Optional[tuple[str, bool, int, int]]: ...
    def report(self, name: bytes, worker: int, destination: int, batches: int, size: int,
               oldest_ms: int, fields: bytes, /) -> None:
        """`batches` is -1 if the backlog is unknown."""

    def records(self) -> int: ...
    def finish_batch(self) -> None: ...
    def add_failure(self, activity: int, message: bytes = ..., fault: str = ..., /) -> None: ...
    def end_failures(self, activity: int, delay_ms: int, /) -> None: ...
    def flush_failures(self) -> bool: ...
    def stop_reports(self, is_final: bool, /) -> None: ...
    def leave_to_parent(self) -> None:
        """Closes the descriptors. Only a forked child may call this."""
