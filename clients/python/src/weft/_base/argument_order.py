"""Lets `Node.source` accept its positional arguments in either of two orders.

After `sinks`, the blocking client declares `timeout`, `on_mark` and `on_outcome`, whereas the
asyncio client declares `timeout` last. Programs rely on both orders. A timeout is never a function,
so the arguments themselves show which order a call uses."""

from __future__ import annotations

import functools
from typing import Any, Callable, Sequence, TypeVar, cast

_Method = TypeVar("_Method", bound=Callable[..., Any])

TIMEOUT_FIRST = ("timeout", "on_mark", "on_outcome", "name")
TIMEOUT_LAST = ("on_mark", "on_outcome", "timeout", "name")
_SHARED = 4  # The parameters `self`, `stage`, `key` and `sinks` precede both orders.


def _fits(order: Sequence[str], values: Sequence[object], keywords: dict[str, Any]) -> bool:
    return len(values) <= len(order) and all(
        name not in keywords and (value is None or callable(value) == name.startswith("on_"))
        for name, value in zip(order, values))


def either_order(declared: Sequence[str], other: Sequence[str]) -> Callable[[_Method], _Method]:
    """Applies the other order to a call whose arguments fit only that order."""

    def decorate(method: _Method) -> _Method:
        @functools.wraps(method)
        def call(*arguments: Any, **keywords: Any) -> Any:
            values = arguments[_SHARED:]
            if not _fits(declared, values, keywords) and _fits(other, values, keywords):
                return method(*arguments[:_SHARED], **dict(zip(other, values)), **keywords)
            return method(*arguments, **keywords)

        return cast(_Method, call)

    return decorate
