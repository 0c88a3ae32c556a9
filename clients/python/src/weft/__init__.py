"""Use a Weft node from Python.

    import weft

    node = weft.connect()
    with node.source("words") as source:
        source.send("loom")
    for record in node.sink("words"):
        print(record)

A program runs beside a node and reaches it through the local socket. `weft.aio` has the
same for asyncio.
"""

from ._batches import Batch, Batches
from ._client import Changes, Keys, Node, Sink, Source, connect
from ._protocol import LeftOutError, Mark, NoNodeError, Outcome, StreamError, WeftError

__all__ = ["Batch", "Batches", "Changes", "Keys", "LeftOutError", "Mark", "NoNodeError", "Node",
           "Outcome", "Sink", "Source", "StreamError", "WeftError", "connect"]
