"""The messages and errors of peers, their encoding, and the checks of a program's arguments."""

from __future__ import annotations

import operator
import struct
import warnings
from itertools import repeat
from typing import Any, Iterable, Literal, NamedTuple, Optional, SupportsIndex, Union

from ._base.buffers import Buffer, check_size, view_of
from ._base.xxh3 import fastest_xxh3
from ._protocol import WeftError, wire

NodeId = Union[SupportsIndex, str]  # Requests such as members() return ids as decimal strings.

PREFIX = b"\xffWEFT\xfe\x00"
_ESCAPE, _BARRIER, LOST_ENVELOPE = PREFIX + b"\0", PREFIX + b"\1", PREFIX + b"\2"
_NUMBERS = struct.Struct("<QQQ")
_PAIR = struct.Struct("<QQ")
_new_tuple: Any = tuple.__new__  # This is twice as fast as the constructor of a named tuple.


class PeerError(WeftError):
    """A message [may not have reached some peers](peers.md#errors). `failed` maps their node ids to
    the reasons. `timed_out` lists any other nodes for which the call timed out."""

    def __init__(self, text: str, failed: dict[int, str]) -> None:
        super().__init__(text)
        self.failed = failed
        self.timed_out: list[int] = []


class AbsentPeerError(PeerError):
    """The peer is unknown, has left, or cannot be reached."""


class LostMessagesError(PeerError):
    """`flush()` has found that messages may have been lost."""


class NodeStoppingError(PeerError):
    """The local node refuses sends because it is shutting down."""


class PausedSendersError(PeerError):
    """You have called `leave()`, and all remaining messages are from senders that a barrier has
    paused. Call `resume()` to receive them."""


class EndOfMessagesError(WeftError, EOFError):
    """You have called `leave()`, and no messages remain for `recv()` or `drain()`."""


class Barrier(NamedTuple):
    """A named tuple of the numbers `checkpoint`, `epoch` and `flags` from `fan_out_barrier()`."""

    checkpoint: int
    epoch: int
    flags: int


class Message(NamedTuple):
    """A named tuple with a [message](peers.md#messages) that `Peers` has received.

    - `kind` is "record", "barrier", "lost", "reset", "joined" or "left".
    - `sender` is the id of the other node.
    - `record` is bytes. For "lost" and "reset", it is the reason in UTF-8.
    - `barrier` is a [`Barrier`](#weftbarrier), or None for the other kinds."""

    kind: Literal["record", "barrier", "lost", "reset", "joined", "left"]
    sender: int
    record: bytes
    barrier: Optional[Barrier] = None


def name_nodes(nodes: list[int]) -> str:
    return ("node " if len(nodes) == 1 else "nodes ") + ", ".join(map(str, nodes))


def loss_error(losses: dict[int, str], text: str = "") -> LostMessagesError:
    """`losses` maps peers to reasons. Without any, the error needs a text."""
    return LostMessagesError(text or f"messages to {name_nodes(list(losses))} may have been lost: "
                                     f"{next(iter(losses.values()))}", losses)


def warn_unflushed(stage: str, nodes: list[int]) -> None:
    if nodes:
        # Python hides a ResourceWarning by default.
        warnings.warn(f"a peer of stage {stage} ended without a flush, so its last messages to "
                      f"{name_nodes(nodes)} may have been dropped; call flush() first",
                      RuntimeWarning, stacklevel=1)


def to_u64(name: str, value: SupportsIndex, least: int = 0) -> int:
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{name} is {value!r}, and must be an integer") from None
    if not least <= number < 1 << 64:
        raise ValueError(f"{name} is {number}, and must be between {least} and 2**64 - 1")
    return number


def node_id(node: NodeId, least: int = 1) -> int:
    if type(node) is int and least <= node < 1 << 64:
        return node
    if not isinstance(node, str):
        return to_u64("node", node, least)
    if not (node.isascii() and node.isdigit()):
        raise TypeError(f"node is {node!r}, and must be the numeric id of a node")
    return to_u64("node", int(node), least)


def node_ids(nodes: Iterable[NodeId]) -> list[int]:
    if isinstance(nodes, str):
        raise TypeError(f"nodes is {nodes!r}, and must be a list of ids")
    return list(dict.fromkeys(map(node_id, nodes)))


def owner_of(nodes: Iterable[NodeId], key: Union[bytes, str]) -> int:
    """Rendezvous hashing, exactly as in weft_peers_owner. The larger id wins a tie."""
    ids, key_hash, xxh3 = node_ids(nodes), wire.hash_key(key), fastest_xxh3()
    if not ids:
        raise ValueError("nodes is empty, so no node can own the key")
    return max([(xxh3(_PAIR.pack(key_hash, node)), node) for node in ids])[1]


def view_record(record: object) -> Buffer:
    """Returns the record's bytes, if possible without a copy. A record that looks like an envelope
    (a barrier or loss notice) is escaped."""
    body: Buffer
    if type(record) is bytes or type(record) is bytearray:
        body = record
    elif type(record) is str and len(record) <= wire.RECORD_BYTES:
        body = record.encode()
    else:
        body = view_of(record, "the record", wire.RECORD_BYTES)
    check_size(len(body), "the record", wire.RECORD_BYTES)
    return _ESCAPE + body if len(body) > len(PREFIX) and body[:len(PREFIX)] == PREFIX else body


def encode_record(record: object) -> bytes:
    return bytes(view_record(record))


def to_barrier(*numbers: SupportsIndex) -> Barrier:
    barrier: Barrier = _new_tuple(Barrier, map(to_u64, Barrier._fields, numbers))
    return barrier


def encode_barrier(*numbers: SupportsIndex) -> bytes:
    return _BARRIER + _NUMBERS.pack(*to_barrier(*numbers))


def decode(records: list[bytes], sender: int, has_envelopes: bool) -> tuple[list[Message], int]:
    """Returns the messages in a frame's records, and the index after the last message that is not
    a record. Envelopes of unknown kinds are skipped."""
    if len(records) > 4 and not any(map(bytes.startswith, records, repeat(PREFIX))):
        # Fast path: build all messages with built-in iterators, which avoids a Python loop.
        fields = zip(repeat("record"), repeat(sender), records, repeat(None))
        return [*map(_new_tuple, repeat(Message), fields)], 0
    messages, events_end = [], 0
    for body in records:
        if not (has_envelopes and body.startswith(PREFIX)) or body == PREFIX:
            messages.append(_new_tuple(Message, ("record", sender, body, None)))
        elif body.startswith(_ESCAPE):
            messages.append(Message("record", sender, body[len(_ESCAPE):]))
        elif body.startswith(LOST_ENVELOPE):
            messages.append(Message("lost", sender, body[len(LOST_ENVELOPE):]))
            events_end = len(messages)
        elif body.startswith(_BARRIER) and len(body) >= len(_BARRIER) + _NUMBERS.size:
            barrier = Barrier(*_NUMBERS.unpack_from(body, len(_BARRIER)))
            messages.append(Message("barrier", sender, b"", barrier))
            events_end = len(messages)
    return messages, events_end
