"""A worker of the job on Weft.

usage: on_weft.py SOCKET STAGE SOURCES NAME [timed]
"""

import sys

import weft
from totals import Totals


def main(socket: str, stage: str, sources: str, name: str, mode: str = "") -> None:
    # Weft deletes a batch once it has been processed, so each transaction must be on disk.
    totals = Totals(name, "FULL", mode == "timed")
    with weft.connect(socket).batches(stage, f"{name}.batches", sources=int(sources),
                                      after=lambda: totals.last_batch) as batches:
        print("ready", flush=True)
        for batch in batches:
            totals.add(batch.number, batch.csv(header=False))
    totals.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
