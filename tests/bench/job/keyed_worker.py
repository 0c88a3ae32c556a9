"""The worker of keys_bench.py.

usage: keyed_worker.py DATABASE [SOCKET]

It is a Weft worker if it gets the socket of a node, and otherwise a Procrastinate worker."""

import json
import logging
import os
import pathlib
import sys
import threading
import time
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / "build/procrastinate"))

STAGE, THREADS, FAILING_KEY = "calls", 4, "failing"
START_FILE = "started"  # Calls wait for this file, so that a backlog can build up.


def call(db: Any, number: int, key: str, seconds: float) -> None:
    while not os.path.exists(START_FILE):
        time.sleep(0.02)
    began = time.monotonic()
    time.sleep(seconds)
    if key == FAILING_KEY:
        raise ConnectionError("the remote service rejects this key")
    db.execute("INSERT INTO calls VALUES (%s, %s, %s)", (number, began, time.monotonic()))


def run_weft(database: str, socket: str) -> None:
    import weft.postgres

    def function(batch: Any, db: Any) -> None:
        for record in batch:
            call(db, **json.loads(record))

    print("ready", flush=True)
    weft.postgres.process(STAGE, database, function, key="key", threads=THREADS, on_error="retry",
                          node=weft.connect(socket))


def run_procrastinate(database: str) -> None:
    import procrastinate
    import psycopg

    app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=database))
    connections: dict[int, Any] = {}

    @app.task(name=STAGE, retry=procrastinate.RetryStrategy(wait=1))
    def task(**record: Any) -> None:
        thread = threading.get_ident()
        if thread not in connections:
            connections[thread] = psycopg.connect(database, autocommit=True)
        call(connections[thread], **record)

    print("ready", flush=True)
    app.run_worker(concurrency=THREADS, fetch_job_polling_interval=0.1, delete_jobs="successful")


if __name__ == "__main__":
    logging.basicConfig(filename="log")
    (run_weft if len(sys.argv) > 2 else run_procrastinate)(*sys.argv[1:])
