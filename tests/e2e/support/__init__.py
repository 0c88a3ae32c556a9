"""What the end-to-end tests share: clusters of processes, programs, hosts, proxies and servers."""

import os
import pathlib
import sys

ROOT = str(pathlib.Path(__file__).resolve().parents[3])
BUILD = os.environ.get("TESTED_BUILD", f"{ROOT}/build/release")  # It has the programs to test.
# The build directory has the Python library together with its extension. tests/install/with-python
# builds them elsewhere.
PYTHON_LIBRARY = os.environ.get("TESTED_PYTHON_LIBRARY", f"{BUILD}/python")

sys.path.insert(0, PYTHON_LIBRARY)
