#!/usr/bin/env python3
"""Takes the picture of the console that the README shows, docs/operate/console.png.

usage: screenshot.py WEFT

It needs Chromium and its driver, and the console's default port, and runs for over a minute to fill
the charts. It fails, and keeps the old picture, unless all six links between the three nodes have a
rate and no value is unknown.
"""

import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/e2e"))
from support import PYTHON_LIBRARY
from support.browser import Browser
from support.cluster import wait_until

CHART_S = 70
PEER = """
import itertools, random, time, weft
peers = weft.connect().peers("orders", align=True)
nodes = peers.list(wait=3)
print("connected", flush=True)
for checkpoint in itertools.count(1):
    for key in range(2000):
        peers.send_to(peers.owner(nodes, str(key)), bytes(200))
    time.sleep(random.uniform(0.2, 0.3))
    peers.fan_out_barrier(nodes, checkpoint)
    for _ in nodes:
        while peers.recv().kind != "barrier":
            pass
    peers.resume()
"""


def is_complete(page: Browser) -> bool:
    rates = page.run("return [...document.getElementById('flows').rows].slice(1)"
                     ".map((row) => parseFloat(row.cells[2].innerText) > 0)")
    text = page.text()
    return rates == [True] * 6 and "unknown" not in text and "measuring" not in text


def main(weft: str) -> None:
    with contextlib.ExitStack() as cleanups:
        directory = cleanups.enter_context(tempfile.TemporaryDirectory())
        cluster = cleanups.enter_context(subprocess.Popen(
            [os.path.abspath(weft), "dev", "-S", f"{directory}/weft.sock", "--",
             sys.executable, "-c", PEER], cwd=directory, stdout=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY}))
        cleanups.callback(cluster.terminate)
        if not cluster.stdout or not cluster.stdout.readline():
            sys.exit("the peers did not start")
        page = cleanups.enter_context(contextlib.closing(Browser(width=1200, height=865)))
        page.open("http://127.0.0.1:7743/#stage=orders")
        time.sleep(CHART_S)
        wait_until("every link has a rate, and no value is unknown", lambda: is_complete(page))
        page.screenshot(ROOT / "docs/operate/console.png")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
