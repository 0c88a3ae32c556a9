"""Admission control: keeps the calls of a worker with `key` from filling a connection pool.

A pool such as PgBouncer does not reveal its size, and makes further transactions wait. If the calls
held all of its connections, the sink could store nothing, and the sources would wait.

A thread that has begun its transaction therefore calls the function only if the pool has recently
answered the picker beside that many transactions. Otherwise the thread asks the picker for this
proof. If none arrives, the pool is full, and the worker makes one call fewer for a while. The only
call of a stage is admitted even so, because the pool may have no second connection."""

from __future__ import annotations

import math
import threading
import time
from typing import Callable

ANSWER_S = 0.5  # A pool that does not answer within this time is full.
PROOF_S = 1.0  # A proof expires, because other programs share the pool.
LIMIT_MIN_S, LIMIT_MAX_S = 2.0, 16.0  # A limit lasts twice as long if the pool is still full.


class Pool:
    def __init__(self, threads: int, on_question: Callable[[], None]) -> None:
        self._limit = self._threads = threads
        self._on_question = on_question
        self._changed = threading.Condition()
        self._admitted: set[object] = set()
        self._asking: set[object] = set()
        self._proved = 0
        self._limit_s = LIMIT_MIN_S
        self._proved_until = self._limit_until = -math.inf

    def room(self, now: float) -> int:
        """Returns the number of calls that may run at once."""
        return self._limit if now < self._limit_until else self._threads

    def was_full(self, now: float) -> bool:
        """Returns True during a limit, and until the pool can have been found full again."""
        return now < self._limit_until + LIMIT_MIN_S

    # --- for the calling threads ---

    def admit(self, call: object, is_only_call: Callable[[], bool]) -> bool:
        """Returns False if the call must end its transaction at once. Otherwise, `release` must
        follow the end of the transaction. `is_only_call` looks for the calls of other workers."""
        with self._changed:
            now, others = time.monotonic(), len(self._admitted) + len(self._asking)
            if others >= self.room(now):
                return False
            if (others < self._proved and now < self._proved_until) or self._ask(call):
                return self._enter(call)
            if others := len(self._admitted) + len(self._asking):
                self._lower_limit(others)
                return len(self._admitted) < self._limit and self._enter(call)
        is_only = is_only_call()
        with self._changed:
            self._lower_limit(int(is_only))
            self._proved, self._proved_until = int(is_only), self._limit_until
            return is_only and self._enter(call)

    def _ask(self, call: object) -> bool:
        self._asking.add(call)
        self._on_question()
        is_answered = self._changed.wait_for(lambda: call in self._admitted, ANSWER_S)
        self._asking.discard(call)
        return is_answered

    def _enter(self, call: object) -> bool:
        self._admitted.add(call)
        return True

    def _lower_limit(self, calls: int) -> None:
        now = time.monotonic()
        self._limit = min(self.room(now), calls)
        if now >= self._limit_until:
            self._limit_s = min(2 * self._limit_s if self.was_full(now) else LIMIT_MIN_S,
                                LIMIT_MAX_S)
            self._limit_until = now + self._limit_s

    def release(self, call: object) -> None:
        with self._changed:
            self._admitted.discard(call)

    # --- for the picker ---

    def answer_questions(self, run_statement: Callable[[], object]) -> None:
        """A proof covers only the transactions that were open during the whole statement."""
        with self._changed:
            if not self._asking:
                return
            calls = self._admitted | self._asking
        run_statement()
        with self._changed:
            if calls.isdisjoint(self._asking):  # The answer has come too late.
                return
            self._admitted |= calls & self._asking
            self._asking -= calls
            self._proved = len(calls & self._admitted)
            self._proved_until = time.monotonic() + PROOF_S
            self._changed.notify_all()
