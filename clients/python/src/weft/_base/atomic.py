"""Changes of state that a signal handler cannot interrupt.

Python runs a signal handler between any two bytecodes of the main thread. The handler may raise an
exception, as it does for Ctrl-C, or call the object that it has interrupted, for example to close
it. A lock protects against neither. Iterators such as `map` call built-in functions without running
any bytecode, so a handler runs either before all of those calls or after all of them."""

from __future__ import annotations

import itertools
from functools import partial
from typing import Any, Callable, Iterator

Changes = list["partial[Any]"]  # The calls for one step.

_CALL = partial.__call__

# `assigning(target, name, value)` returns the change `partial(setattr, target, name, value)`. A
# lambda cannot serve as a change, because a handler could interrupt it.
assigning: Callable[[object, str, object], partial[None]] = partial(partial, setattr)


def at_once(*calls: partial[Any]) -> None:
    """Makes all calls as one step. Each must be a `partial` of a built-in function."""
    list(map(_CALL, calls))


def sending_steps(send: Callable[[bytearray, int], int], output: bytearray,
                  flags: int) -> Iterator[None]:
    """Returns an endless iterator, whose steps stand for `del output[:send(output, flags)]`.

    With that plain statement, a signal after the send would cause the bytes to be sent twice. The
    test InterruptedSource in tests/e2e/libraries/python_signals_test.py shows this."""
    sizes = map(send, itertools.repeat(output), itertools.repeat(flags))
    return map(output.__delitem__, map(slice, sizes))


def append_next(buffer: bytearray, chunks: Iterator[bytes]) -> bool:
    """Stands for `buffer.extend(next(chunks))`, and returns False if there is no further chunk.

    With that plain statement, a signal after the read would lose the chunk. The test
    InterruptedSource shows this too."""
    return bool(list(map(buffer.extend, itertools.islice(chunks, 1))))


class Transactions:
    """Optimistic concurrency control between a call and the signal handlers that interrupt it.

    A caller begins a transaction, reads the state, and commits the changes that it has computed. If
    a handler has begun another transaction in between, the commit does nothing, and the caller
    starts again. Threads still need a lock."""

    def __init__(self) -> None:
        self._ticket: list[bool] = []

    def begin(self) -> list[bool]:
        """Returns a ticket, which is true until the next transaction begins."""
        self._ticket.clear()
        self._ticket = ticket = [True]
        return ticket


def commit(ticket: list[bool], *calls: partial[Any]) -> bool:
    """Works like `at_once` if the ticket is still true. Returns False if it is not."""
    return bool(list(map(_CALL, itertools.compress(calls, itertools.cycle(ticket)))))
