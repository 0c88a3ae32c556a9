"""Requests to the node."""

from typing import Callable, Optional, final

@final
class Node:
    """An empty path stands for the default. Failures raise `error_of(errno, text)`."""

    def __new__(cls, path: bytes, error_of: Callable[[int, str], Exception], /) -> Node: ...
    def path(self) -> str: ...
    def begin(self, request: str, is_endless: bool, /) -> bool:
        """Returns False if the node accepts no connection at the moment."""
    def answer(self) -> Optional[str]:
        """Returns the next answer, or None if it has not arrived yet."""
    def poll(self) -> tuple[int, int]: ...
    def close(self) -> None: ...
