"""What the end-to-end tests share: clusters of processes, programs, hosts, proxies and servers."""

import pathlib
import sys

ROOT = str(pathlib.Path(__file__).resolve().parents[3])
PYTHON_LIBRARY = f"{ROOT}/clients/python/src"

sys.path.insert(0, PYTHON_LIBRARY)
