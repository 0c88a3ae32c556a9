"""Use a Weft node from Python.

Call `connect()`, and then open [peers](#weftnodepeers), a [group](#weftnodegroup), a source or a
sink. A server that only sends records needs just a [`Producer`](#weftproducer).

## Timeouts

Every call that waits accepts a `timeout` in seconds, and raises `TimeoutError` when it expires. A
call that times out or is cancelled loses nothing, and you can repeat it. Only
[`Producer.send()`](#weftproducersend) differs, because a second call sends a second record.

By default, requests and producers wait for 30 seconds, and other calls wait indefinitely. The
`timeout` with which you open a source or a group limits only the wait for its sinks or members. To
limit its later calls, including the end of the `with` block, set `source.timeout` or
`group.timeout`.

If the end of a source's `with` block times out, the source fails, and its last records may or may
not have been delivered. To keep waiting instead, call `close()` inside the block, and repeat that
call after each `TimeoutError`.

## Threads and processes

Threads can share nodes, producers, sources and sinks, but only one thread may iterate over a given
`Batches`. After a fork, the child can keep using nodes and producers, and must open its own
sources, sinks and batches. [Peers](#weftpeers) and [groups](#weftgroup) have rules of their own for
threads and signals.

A `__del__` method may close Weft's objects while the program exits. If the exit has stopped one of
your daemon threads in the middle of a call, further calls of that source, sink or peer raise
`RuntimeError`. You can still close the sink or peer.

## Ctrl-C and other signals

A source remains usable after `KeyboardInterrupt`, or any other exception from a signal handler. If
you catch the exception inside the `with` block, the end of the block delivers exactly the first
`source.sent` records. If the exception leaves the block, the source fails.

A signal can interrupt `send_many()` after it has taken a record from your iterator, but before it
has sent that record. If a record may have been dropped, repeating the call raises an error.

A sink or watch (`Changes`) remains usable if a signal handler raises an exception during a wait. If
the exception interrupts the handling of received data, or a callback such as `on_mark`, the next
call raises an error that reports the interruption. You must then open a new sink, watch or source.

A signal handler may send records, and may call `close()` on a source, a sink, a watch or batches.
Closing a source delivers its records as usual. An interrupted `send()` either succeeds or raises
`WeftError`. Any later use of the closed object raises `WeftError`."""

import sys as _sys

from ._batches import Batches
from ._batches.batch import Batch
from ._client import Changes, Keys, Node, Sink, Source, connect
from ._exactly_once.partition import partition_of
from ._group import Group, GroupError
from ._peer_messages import (
           AbsentPeerError,
           Barrier,
           EndOfMessagesError,
           LostMessagesError,
           Message,
           NodeStoppingError,
           PausedSendersError,
           PeerError,
)
from ._peers import Peers
from ._protocol import (
           LeftOutError,
           Mark,
           NoNodeError,
           Outcome,
           SendTimeoutError,
           StreamError,
           WeftError,
)
from ._streams.producer import Producer

# This is the version of all of Weft: CMake and the wheels read it from here. The name "weft" on
# PyPI belongs to another project. PyPI rejects local versions such as "+cluster", so a requirement
# written by `pip freeze` can never install that project by mistake.
__version__ = "0.12.0+cluster"

__all__ = ["AbsentPeerError", "Barrier", "Batch", "Batches", "Changes", "EndOfMessagesError",
           "Group", "GroupError", "Keys", "LeftOutError", "LostMessagesError", "Mark", "Message",
           "NoNodeError", "Node", "NodeStoppingError", "Outcome", "PausedSendersError", "PeerError",
           "Peers", "Producer", "SendTimeoutError", "Sink", "Source", "StreamError", "WeftError",
           "connect", "partition_of"]

# Pickles from releases up to 0.10 refer to these modules by other names.
_sys.modules.update({f"{__name__}.{old}": _sys.modules[f"{__name__}.{new}"] for old, new in (
    ("_batch", "_batches.batch"),
    ("_committing", "_exactly_once.committing"),
    ("_partition", "_exactly_once.partition"),
    ("_producer", "_streams.producer"))})
