"""The batches in which a program reads committed records."""

from .batches import Batches
from .reader import partition_of

__all__ = ["Batches", "partition_of"]
