"""Chooses the engine of the blocking `Peers`, and the implementation of `owner`."""

from __future__ import annotations

import os
import sys
from typing import Callable, Iterable, Union

from .._peer_messages import NodeId, node_ids, owner_of
from .engine import Engine
from .protocol import PeerCore
from .pure import PureEngine

# A node takes every variable that begins with WEFT_ for one of its settings.
_VARIABLE = "PYWEFT_ENGINE"


def _can_use_extension() -> bool:
    wanted = os.environ.get(_VARIABLE, "")
    if wanted not in ("", "extension", "pure"):
        raise ImportError(f'{_VARIABLE} is {wanted!r}, and must be "extension" or "pure"')
    if wanted == "pure":
        return False
    try:
        # A free-threaded Python has the flag "t".
        if sys.version_info < (3, 11) or "t" in getattr(sys, "abiflags", ""):
            raise ImportError("it needs Python 3.11 or later, with the interpreter lock")
        from .. import _native  # noqa: F401
    except ImportError as error:
        if wanted:
            raise ImportError(f"{_VARIABLE} asks for the extension, which cannot be loaded: "
                              f"{error}") from error
        return False
    return True


def _no_quick_owner(nodes: object, key: object, /) -> int:
    return 0


open_engine: Callable[[object, str, PeerCore, float], Engine]
if _can_use_extension():
    from .. import _native
    from .extension import ExtensionEngine

    ENGINE, open_engine, quick_owner = "extension", ExtensionEngine, _native.owner
else:
    ENGINE, open_engine, quick_owner = "pure", PureEngine, _no_quick_owner


def any_owner(nodes: Iterable[NodeId], key: Union[bytes, str]) -> int:
    """Finds the owner for the arguments to which `quick_owner` answers 0."""
    if ENGINE == "pure":
        return owner_of(nodes, key)
    ids = node_ids(nodes)
    return quick_owner(ids, key) or owner_of(ids, key)
