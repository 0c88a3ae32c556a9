"""What the end-to-end tests share: clusters of processes, programs, hosts, proxies and servers."""

import os
import pathlib
import sys

ROOT = str(pathlib.Path(__file__).resolve().parents[3])
BUILD = os.environ.get("TESTED_BUILD", f"{ROOT}/build/release")  # It has the programs to test.
# The build directory has the Python library together with its extension. To test the pure engine,
# set PYWEFT_ENGINE.
HAS_EXTENSION = os.path.exists(f"{BUILD}/python/weft/_native.abi3.so")
PYTHON_LIBRARY = f"{BUILD}/python" if HAS_EXTENSION else f"{ROOT}/clients/python/src"

sys.path.insert(0, PYTHON_LIBRARY)
