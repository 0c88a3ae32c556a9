"""The batches in which a program reads committed records."""

from .batches import Batches

__all__ = ["Batches"]
