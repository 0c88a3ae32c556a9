"""Programs that run as another user. Their tests must be marked with `@needs("users")`."""

from __future__ import annotations

import os
import shutil

from support.cluster import WEFT, Cluster


def as_user(user: int, *groups: int, primary_group: int | None = None) -> list[str]:
    """Returns the words that make a command run as this user, with these additional groups."""
    membership = f"--groups={','.join(map(str, groups))}" if groups else "--clear-groups"
    return ["setpriv", f"--reuid={user}", f"--regid={primary_group or user}", membership]


def public_weft(cluster: Cluster) -> str:
    """Opens the cluster's directory to all users, and returns a copy of the program in it. The
    original may be below a directory that other users cannot enter, such as a home directory."""
    os.chmod(cluster.dir, 0o755)
    return shutil.copy(WEFT, cluster.dir)
