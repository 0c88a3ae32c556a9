"""A PostgreSQL worker of the job on Weft. After SIGUSR1, it hangs in its next transaction.

usage: on_postgres.py SOCKET DATABASE NAME MODE
"""

import signal
import sys
import threading
from typing import Any

import postgres_totals
import weft.postgres


def main(socket: str, url: str, name: str, mode: str) -> None:
    must_hang = threading.Event()

    def add(batch: weft.Batch, db: Any) -> None:
        if must_hang.is_set():
            print("hanging", flush=True)
            signal.pause()
        postgres_totals.add(db, batch.csv(header=False), mode)

    signal.signal(signal.SIGUSR1, lambda *_: must_hang.set())
    print("ready", flush=True)
    weft.postgres.process("orders", lambda: postgres_totals.connect(url, name), add,
                          node=weft.connect(socket))


if __name__ == "__main__":
    main(*sys.argv[1:])
