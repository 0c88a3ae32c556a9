"""Groups the requests in a web server's access log into sessions. Usage: sessions.py I/N"""

import os
import re
import sqlite3
import sys
from datetime import datetime

import weft

GAP = 30 * 60  # A longer pause between two requests, in seconds, begins a new session.
LINE = re.compile(r'(\S+) \S+ .*? \[([^]]+)\] "')  # The common and the combined log format.
NEARBY = "FROM sessions WHERE client = ? AND ended >= ? AND started <= ?"

i, n = map(int, sys.argv[1].split("/"))
home = f"{i}-of-{n}"  # The database and the batches belong together.
os.makedirs(home, exist_ok=True)
db = sqlite3.connect(f"{home}/sessions.db")
db.execute("PRAGMA synchronous = EXTRA")  # Transactions must survive a power cut.
db.executescript("""
    CREATE TABLE IF NOT EXISTS sessions (client TEXT, started INT, ended INT, requests INT);
    CREATE INDEX IF NOT EXISTS by_client ON sessions (client, ended);
    CREATE TABLE IF NOT EXISTS malformed (line BLOB);
    CREATE TABLE IF NOT EXISTS done (batch INTEGER PRIMARY KEY)""")


def last_batch() -> int:
    return int(db.execute("SELECT coalesce(max(batch), 0) FROM done").fetchone()[0])


def parse(line: bytes) -> tuple[str, int]:
    match = LINE.match(line.decode("utf-8-sig", "backslashreplace"))
    if match is None:
        raise ValueError("not a line of an access log")
    return match[1], int(datetime.strptime(match[2], "%d/%b/%Y:%H:%M:%S %z").timestamp())


def add(client: str, time: int) -> None:
    """Merges a request with the sessions around it. A line that arrives late may join two."""
    nearby = (client, time - GAP, time + GAP)
    rows = [(time, time, 1), *db.execute(f"SELECT started, ended, requests {NEARBY}", nearby)]
    started, ended, requests = zip(*rows)
    db.execute(f"DELETE {NEARBY}", nearby)
    db.execute("INSERT INTO sessions VALUES (?, ?, ?, ?)",
               (client, min(started), max(ended), sum(requests)))


for batch in weft.connect().batches("access", f"{home}/batches", last_batch, partition=(i, n)):
    with db:  # one transaction: the sessions, and the number of the batch
        for line in batch:
            try:
                add(*parse(line))
            except ValueError:
                db.execute("INSERT INTO malformed VALUES (?)", (line,))
        db.execute("INSERT INTO done VALUES (?)", (batch.number,))
