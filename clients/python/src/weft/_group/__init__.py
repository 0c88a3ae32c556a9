"""Groups, whose fixed set of members exchanges records in rounds.

Stored pickles look for GroupError in this module."""

from .group import Group, GroupError

__all__ = ["Group", "GroupError"]
