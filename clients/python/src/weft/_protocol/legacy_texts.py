"""Backward compatibility: derives reason codes from the refusals of releases 0.1 to 0.4.

Nodes of those releases send only a sentence, without a REASON frame. This is the only module that
examines the words of such a sentence. Its counterpart in C is shuffle/wire/legacy_texts.h."""

from __future__ import annotations

from .wire import FORMAT, PARTITION_COUNT, PARTITIONS_FULL, UNKNOWN, UNPARTITIONED_SINK

# Nodes report a full disk if the disk error of a sink contains these words.
DISK_FULL = "is full"
# Nodes report that a sink is at its size limit if its status contains these words.
AT_LIMIT = "have reached the limit of"

# The first match applies. The word "partition" alone would also match the name of a stage.
_REFUSALS = (
    (b"there is no record format", FORMAT),
    (b"takes records of another format", FORMAT),
    (b"weft forget stage STAGE", PARTITIONS_FULL),
    (b"weft forget stage", PARTITION_COUNT),
    (b"without --partition", UNPARTITIONED_SINK),
)


def refusal_code(text: bytes) -> int:
    return next((code for words, code in _REFUSALS if words in text), UNKNOWN)


def is_invalid_name(text: bytes) -> bool:
    """Releases 0.3 to 0.7 take the node id of a source for a name, and refuse it in these words."""
    return b"the name of a source" in text or b"a source is named as" in text
