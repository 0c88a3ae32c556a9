"""What the end-to-end tests share: clusters of processes, programs, hosts, proxies and servers."""

import pathlib

ROOT = str(pathlib.Path(__file__).resolve().parents[3])
