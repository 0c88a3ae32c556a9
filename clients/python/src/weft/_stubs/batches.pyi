"""The batches of a stage, and their files."""

from typing import Optional

class Batches:
    """Wraps `weft_batches`. Any thread may call its methods. Those that return `Optional[str]`
    return the message of an error."""

    def __init__(self, path: bytes, stage: str, directory: bytes, sources: int,
                 names: Optional[str], partition: tuple[int, int], interval_ms: int, after: int,
                 asks_after: bool, max_bytes: int, /) -> None:
        """Raises ValueError, or OSError if the process lacks resources."""

    def next(self) -> tuple[int, bool, int, str]:
        """Returns the result, whether the batches have ended, a number and a message. The number is
        that of the batch, or else, at the end, the number of received records."""

    def file(self, index: int, /) -> str:
        """Returns "" after the last file of the current batch."""

    def finish(self, is_processed: bool, /) -> Optional[str]: ...
    def set_after(self, after: int, /) -> Optional[str]: ...
    def next_event(self) -> Optional[tuple[bool, str]]:
        """Returns True for a lost source or False for a wait, and the text."""

    def report_failure(self, message: bytes, /) -> None: ...
    def poll(self) -> tuple[int, int]: ...
    def stop(self) -> None:
        """Unlocks the directory, and leaves the descriptor open and readable."""

    def close(self) -> None:
        """Also closes the descriptor. Events and reports of failures remain available."""

class BatchFile:
    """Iterates over the records of a file in lists, none of which is empty."""

    def __init__(self, path: bytes, error_type: type[Exception], /) -> None: ...
    def header(self) -> bytes: ...
    def __iter__(self) -> BatchFile: ...
    def __next__(self) -> list[bytes]: ...

def split_records(data: bytes, /) -> list[bytes]:
    """Decodes records that are prefixed with their lengths, or raises ValueError."""

def headers_equal(a: bytes, b: bytes, /) -> bool:
    """Returns True if two CSV headers have the same columns."""
