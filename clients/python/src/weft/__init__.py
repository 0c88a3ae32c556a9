"""Use a Weft node from Python.

    import weft

    words = weft.Producer("words")
    words.send("loom")

A server needs only a [`Producer`](#weftproducer). Other programs get a `Node` from `connect()`, and
sources, sinks, batches and groups from that node.

## Timeouts

Every call that waits accepts a `timeout` in seconds, and raises `TimeoutError` when that time has
passed. A call that times out or is cancelled loses nothing, and you can repeat it. The exception
is [`Producer.send()`](#weftproducersend), where a second call sends a second record.

| This timeout | Limits | Default |
|---|---|---|
| `connect(timeout=…)` | each request, such as `node.info()` | 30 seconds |
| `node.source(timeout=…)` | the wait for sinks when the source opens | no limit |
| `source.timeout = …` | each later call, and the end of the `with` block | no limit |
| `Producer(timeout=…)` | each `send()`, and `close()` | 30 seconds |
| `node.batches(timeout=…)` | the wait for each batch | no limit |
| `node.sink(timeout=…)` | the wait for each record | no limit |
| `node.group(timeout=…)` | the wait for the other members to join | no limit |
| `group.timeout = …` | each later call | no limit |

The end of a source's `with` block cannot be repeated. If it times out, the source fails, and its
last records may or may not have been delivered. To be able to keep waiting, call `close()` inside
the block:

    with node.source("orders") as source:
        source.send("loom")
        while True:
            try:
                source.close(timeout=30)
                break
            except TimeoutError:
                print("still waiting for the workers")

## Threads and processes

Threads can share nodes, producers, sources and sinks, but only one thread may iterate over a given
`Batches`. After a fork, the child can keep using nodes and producers, and must open its own
sources, sinks and batches. [Groups](#weftgroup) have rules of their own for threads and signals.

## Ctrl-C and other signals

A source remains usable after `KeyboardInterrupt`, or any other exception from a signal handler. If
you catch the exception inside the `with` block, the end of the block delivers exactly the first
`source.sent` records. If the exception leaves the block, the source fails.

Repeating a `send_many()` that a signal has interrupted raises an error if the first call may have
taken a record from your iterator without sending it.

A sink or a watch remains usable if the exception arrives while it waits. If the exception
interrupts the handling of received data, or a callback such as `on_mark`, the next call raises an
error that reports the interruption. You must then open a new sink, watch or source.

A signal handler may send records, and may call `close()` on a source, a sink, a watch or batches.
Closing a source delivers its records as usual, and a `send()` that the handler has interrupted
either succeeds or raises `WeftError`. The program's next attempt to use the closed object raises
`WeftError`."""

from ._batch import Batch
from ._batches import Batches
from ._client import Changes, Keys, Node, Sink, Source, connect
from ._group import Group, GroupError
from ._partition import partition_of
from ._producer import Producer
from ._protocol import LeftOutError, Mark, NoNodeError, Outcome, StreamError, WeftError

# This is the version of all of Weft: CMake and the wheels read it from here. The name "weft" on
# PyPI belongs to another project. PyPI rejects local versions such as "+cluster", so a requirement
# written by `pip freeze` can never install that project by mistake.
__version__ = "0.8.0+cluster"

__all__ = ["Batch", "Batches", "Changes", "Group", "GroupError", "Keys", "LeftOutError", "Mark",
           "NoNodeError", "Node", "Outcome", "Producer", "Sink", "Source", "StreamError",
           "WeftError", "connect", "partition_of"]
