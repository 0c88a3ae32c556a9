"""Tells the node why a member fails. The reason travels on a second connection, because the node
does not read a member's connection while a receiver is behind."""

from __future__ import annotations

import contextlib
import traceback
from typing import Union

from .._protocol import WeftError
from .._streams.blocking import deadline_of, run
from .._streams.link import Link
from .._streams.steps import Steps, call

ABORT_S = 1.0  # How long an abort waits for the node.
DRAIN_S = 0.05  # How long an abort looks for the end of the member's connection.
REASON_CHARACTERS = 500


def _is_connected(link: Link) -> bool:
    """A member that the node has already failed must not abort, because another program may have
    opened the group since. The end of its connection can be hidden behind unread records."""
    def drain() -> Steps[None]:
        while link.receive() != b"":
            yield link

    link.output.clear()
    if link.receive() is None:
        return True
    try:
        run(drain(), deadline_of(DRAIN_S), str)
    except TimeoutError:
        return True
    return False


def send_abort(path: str, name: str, link: Link, reason: Union[str, BaseException]) -> None:
    """`link` belongs to a member that has joined the group `name`. Its input is discarded, and the
    caller must then close it, which fails the group even if the node has not got the reason."""
    if not isinstance(reason, str):
        reason = " ".join("".join(traceback.format_exception_only(type(reason), reason)).split())
    text = reason[:REASON_CHARACTERS].replace("\0", " ").encode(errors="replace").decode()
    if _is_connected(link):
        with contextlib.suppress(WeftError, OSError):
            steps = call(path, "abort_group", {"name": name, "reason": text})
            run(steps, deadline_of(ABORT_S), str)
