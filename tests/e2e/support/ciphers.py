"""Nodes that load the libsodium of the static executable. A test declares `@needs("aegis")`."""

import os

from support import ROOT

WITH_AEGIS = {"launcher": ["env", "LD_PRELOAD=" + os.path.join(ROOT, "build/aegis/libsodium.so")]}
