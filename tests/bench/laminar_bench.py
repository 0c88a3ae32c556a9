#!/usr/bin/env python3
"""Frames from one process to another, beside LaminarDB's own shuffle.

    tests/bench/laminar_bench.py --weft build/release/weft [--rounds 9] [--json]

Both carry frames of the same payload in the same rounds: LaminarDB's sender and
receiver (tests/interop/laminar/src/bin/flood.rs), and frames_bench. LaminarDB's
time includes encoding and decoding each batch, which its interface does not leave
out.
"""

import json
import pathlib
import subprocess
import sys

import rows

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "interop"))
import peers  # noqa: E402

SIZES = {"1 KiB": 1024, "24 KiB": 24 * 1024, "64 KiB": 64 * 1024}
MS = "300"
LIMIT_S = 30


def laminar(flood, size):
    """Frames a second that arrive, and their payload."""
    with subprocess.Popen([flood, "receive"], stdout=subprocess.PIPE, text=True) as receiver:
        address = receiver.stdout.readline().strip()
        try:
            sent = json.loads(subprocess.check_output(
                [flood, "send", address, str(size), MS], timeout=LIMIT_S))
            arrived = json.loads(receiver.communicate(timeout=LIMIT_S)[0])
        finally:
            receiver.kill()
    assert arrived["frames"] == sent["frames"] > 0, (sent, arrived)
    return arrived["frames"] / arrived["seconds"], sent["payload"]


def weft(program, payload):
    """Frames a second that arrive."""
    output = subprocess.check_output(
        [program, "--json", "--rounds", "1", "--ms", MS, str(payload)], text=True)
    for row in map(json.loads, output.splitlines()):
        if row.get("beside") == "raw":
            return row["value"] * 1e3
    raise AssertionError(output)


def main():
    arguments = rows.begin(__doc__.splitlines()[0])
    flood = peers.build_fast("interop-laminar", "flood")
    program = pathlib.Path(arguments.weft).parent / "tests/frames_bench"
    for name, size in SIZES.items():
        ours, theirs = [], []
        for _ in range(arguments.rounds):
            rate, payload = laminar(flood, size)
            theirs.append(rate)
            ours.append(weft(program, payload))
        rows.compare(f"frames of {name}, LaminarDB", "k/s", "LaminarDB",
                     [rate / 1e3 for rate in ours], [rate / 1e3 for rate in theirs])


if __name__ == "__main__":
    main()
