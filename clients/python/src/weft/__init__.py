"""Use a Weft node from Python.

    import weft

    node = weft.connect()
    with node.source("words") as source:
        source.send("loom")
    for record in node.sink("words"):
        print(record)

Your program talks to the node on its own machine through a Unix socket. `weft.aio` offers the
same interface for asyncio.
"""

from ._batch import Batch
from ._batches import Batches
from ._client import Changes, Keys, Node, Sink, Source, connect
from ._partition import partition_of
from ._protocol import LeftOutError, Mark, NoNodeError, Outcome, StreamError, WeftError

# This is the version of all of Weft: CMake and the wheels read it from here. The name "weft" on
# PyPI belongs to another project. PyPI rejects local versions such as "+cluster", so a requirement
# written by `pip freeze` can never install that project by mistake.
__version__ = "0.5.0+cluster"

__all__ = ["Batch", "Batches", "Changes", "Keys", "LeftOutError", "Mark", "NoNodeError", "Node",
           "Outcome", "Sink", "Source", "StreamError", "WeftError", "connect", "partition_of"]
