"""The batches in which a program reads committed records."""

from .batches import Batches as Batches  # Pickles of earlier releases look for it here.
