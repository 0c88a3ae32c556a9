"""Gives a Python program the kind of node that tests/e2e/embedded/embed.c gives a program in C."""

import os

import weft


def local_node():
    """Starts a node in this process if $EMBED_1 has its settings, and otherwise connects to one."""
    if settings := os.environ.get("EMBED_1"):
        return weft.start(settings=dict(setting.split("=", 1) for setting in settings.split()))
    return weft.connect()
