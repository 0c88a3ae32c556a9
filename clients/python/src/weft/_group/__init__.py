"""Groups, whose fixed set of members exchanges records in rounds."""

from .group import Group, GroupError

__all__ = ["Group", "GroupError"]
