"""Peers, which send messages and barriers directly to each other."""

from .peers import Peers

__all__ = ["Peers"]
