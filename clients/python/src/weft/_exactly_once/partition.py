"""Ties a batch directory to one fixed partition of its stage (docs/internals/storage.md).

The empty file `.STAGE.I-of-N.partition` records which partition a directory belongs to. The
cluster records the last epoch that committed records to each partition. Together they ensure that
all records of a key reach the same directory, whichever node its worker runs on."""

from __future__ import annotations

import contextlib
import operator
import os
import re
from typing import NamedTuple, Optional, Union

from .._protocol import WeftError
from .._protocol.wire import hash_key
from .files import LATEST, REMOVED, Directory

PARTITIONS_MAX = 256


class Partition(NamedTuple):
    """Partition `number` of `total`, counted from 0."""

    number: int
    total: int

    def __str__(self) -> str:
        return f"{self.number}/{self.total}"


def partition_of(key: Union[bytes, str], partitions: int) -> int:
    """Computes a key's [fixed partition](sinks.md#fixed-partitions) without contacting a node."""
    if not 0 < operator.index(partitions) <= PARTITIONS_MAX:
        raise ValueError(f"partitions is {partitions}, and must be between 1 and {PARTITIONS_MAX}")
    return hash_key(key) % partitions


def parse(value: object) -> Optional[Partition]:
    """Validates the argument `partition` of `batches`."""
    if value is None:
        return None
    if not isinstance(value, (tuple, list)) or list(map(type, value)) != [int, int]:
        raise TypeError(f"partition is {value!r}, and must be a pair of ints, such as (2, 3)")
    if not 0 <= value[0] < value[1] <= PARTITIONS_MAX:
        raise ValueError(f"partition is {value!r}, and must be (I, N) with N between 1 and "
                         f"{PARTITIONS_MAX}, and I between 0 and N - 1")
    return Partition(*value)


def _marker_path(directory: Directory, partition: Partition) -> str:
    name = f".{directory.stage}.{partition.number}-of-{partition.total}.partition"
    return os.path.join(directory.path, name)


def _marked(directory: Directory) -> list[Partition]:
    pattern = re.compile(rf"\.{re.escape(directory.stage)}\.(\d+)-of-(\d+)\.partition", re.ASCII)
    matches = map(pattern.fullmatch, os.listdir(directory.path))
    return [Partition(int(match[1]), int(match[2])) for match in matches if match]


def latest_epoch(directory: Directory) -> int:
    """Returns the latest epoch that added a batch to the directory, or 0."""
    files = directory.batches() + [directory.marker(LATEST), directory.marker(REMOVED)]
    return max(files).epoch


def is_used(directory: Directory) -> bool:
    """Returns True if the directory has received a commit, or may have."""
    return latest_epoch(directory) > 0 or any(file.epoch for file in directory.unfinished())


def check(directory: Directory, partition: Optional[Partition]) -> None:
    """Raises WeftError unless a worker of this partition, or of none, may use the directory."""
    marked = _marked(directory)
    for other in marked:
        if other != partition:
            raise WeftError(
                f"{directory.path} belongs to partition {other} of stage {directory.stage}; pass "
                f"partition={tuple(other)}, or use another directory")
    if partition is not None and not marked and is_used(directory):
        raise WeftError(
            f"{directory.path} has received batches of stage {directory.stage} without a "
            f"partition; use a new directory for partition {partition}")


def mark(directory: Directory, partition: Partition) -> None:
    path = _marker_path(directory, partition)
    if not os.path.lexists(path):
        directory.create_marker(path)
    directory.sync()


def unmark(directory: Directory, partition: Partition) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(_marker_path(directory, partition))
        directory.sync()


def outdated(directory: Directory, partition: Partition, epoch: int) -> str:
    """Returns the message for a directory that lacks the partition's commit of `epoch`."""
    return (f"{directory.path} is at epoch {latest_epoch(directory)}, but partition {partition} "
            f"last received records in epoch {epoch}; use the directory that received them, or "
            f"accept its loss with: weft forget partition {directory.stage} {partition.number}")
