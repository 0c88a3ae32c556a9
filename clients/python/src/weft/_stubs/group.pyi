"""native/group_posix.c."""

from typing import Callable, Optional, Union

class Group:
    """The methods that return an int call the C function of the same name, and return OK, END,
    AGAIN or a negated errno. EBUSY means that the group is closed, or that a callback is running.
    An exception in a callback aborts the group, and is raised by the call that has run it."""

    def __init__(self, path: bytes, name: str, size: int, arguments: bytes,
                 on_record: Optional[Callable[[int, bytes], object]],
                 on_wait: Callable[[str, int], object], check_result: Callable[[object], None],
                 describe: Callable[[BaseException], bytes], /) -> None:
        """`on_wait` also learns whether members of another launch are waiting. `check_result` may
        reject the type of a result of `on_record`, and `describe` returns the reason for an abort.
        A group that cannot be opened has no descriptor, and its calls return the error."""

    def send(self, record: object, key: object, /) -> int:
        """The result is EINVAL unless records and keys are exactly bytes or str."""

    def send_to(self, rank: object, record: object, /) -> int: ...
    def send_many(self, records: tuple[bytes, ...], to: Union[int, tuple[bytes, ...]], /) -> int:
        """`to` is a rank, or has a key for each record."""

    def exchange(self, buffers: list[memoryview], /) -> int:
        """After OK, the list contains the received bytearrays."""

    def allreduce(self, values: object, result: object, type: int, operation: int,
                  refuses_overflow: bool, /) -> int:
        """The result has the shape. Unless it is `values`, the caller must keep it until an
        allreduce has succeeded or the group is closed."""

    def barrier(self, id: int, /) -> int: ...
    def join(self) -> int: ...
    def finish(self) -> int: ...
    def advance(self) -> int: ...
    def members(self) -> tuple[int, bytes]:
        """Returns the rank, and an array of uint64_t with each member's node."""

    def busy_thread(self) -> int:
        """Returns the id of the thread that is running a callback, or 0."""

    def error(self) -> str: ...
    def poll(self) -> tuple[int, int]: ...
    def abort(self, reason: bytes, /) -> None: ...
    def close(self) -> None: ...
