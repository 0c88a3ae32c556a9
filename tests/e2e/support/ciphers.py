"""Nodes that load the libsodium of the static executable. A test declares `@needs("aegis")`."""

import os

from support import ROOT

LIBSODIUM = os.path.join(ROOT, "build/aegis/libsodium.so")
WITH_AEGIS = {"launcher": ["env", f"LD_PRELOAD={LIBSODIUM}"]}
