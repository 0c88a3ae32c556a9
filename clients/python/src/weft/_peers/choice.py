"""Chooses the engine of the blocking `Peers`, and the implementation of `owner`."""

from __future__ import annotations

import importlib
import os
import sys
from typing import Callable, Iterable, Optional, Union

from .._peer_messages import NodeId, node_ids, owner_of
from .engine import Engine
from .protocol import PeerCore
from .pure import PureEngine

# A node takes every variable that begins with WEFT_ for one of its settings.
_VARIABLE = "PYWEFT_ENGINE"
# An editable installation keeps its old extension after an update (native/module_posix.c).
_INTERFACE = 4
_HOW_TO_BUILD = (
    "To build it, install a C compiler and the headers of Python and xxHash (on Debian: `sudo "
    "apt-get install gcc libc6-dev python3-dev libxxhash-dev`). Then run `pip install "
    "--force-reinstall --no-cache-dir ./clients/python` in a clone of Weft. If pip has also "
    "installed the weft program, write `.` instead of `./clients/python`.")


def _load_extension() -> Optional[str]:
    """Returns the reason why the extension cannot be loaded, or None if it has been loaded."""
    # A free-threaded Python has the flag "t".
    if (sys.implementation.name != "cpython" or sys.version_info < (3, 11)
            or "t" in getattr(sys, "abiflags", "")):
        return "it needs CPython 3.11 or later, with the interpreter lock."
    try:
        # `from .. import _native` would blame a circular import for a missing module.
        native = importlib.import_module(".._native", __package__)
    except ModuleNotFoundError:
        return f"it is not installed. {_HOW_TO_BUILD}"
    except ImportError as error:
        return f"{error}. {_HOW_TO_BUILD}"
    if getattr(native, "INTERFACE", 1) != _INTERFACE:
        return f"it belongs to another release of the library. {_HOW_TO_BUILD}"
    return None


def _can_use_extension() -> bool:
    wanted = os.environ.get(_VARIABLE, "")
    if wanted not in ("", "extension", "pure"):
        raise ImportError(f'{_VARIABLE} is {wanted!r}, and must be "extension" or "pure"')
    if wanted == "pure":
        return False
    reason = _load_extension()
    if reason is not None and wanted == "extension":
        raise ImportError(f"{_VARIABLE} asks for the extension, which cannot be loaded: {reason}")
    return reason is None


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
