"""What the end-to-end tests share: clusters of processes, programs, hosts, proxies and servers."""

import os
import pathlib
import sys

ROOT = str(pathlib.Path(__file__).resolve().parents[3])
BUILD = os.environ.get("TESTED_BUILD", f"{ROOT}/build/release")  # It has the programs to test.
PYTHON_LIBRARY = f"{ROOT}/clients/python/src"

sys.path.insert(0, PYTHON_LIBRARY)
