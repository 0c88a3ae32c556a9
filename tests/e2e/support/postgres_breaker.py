"""A proxy between one worker and PostgreSQL that breaks a connection at a chosen statement.

It uses Unix sockets, so it works from any network namespace. The worker cannot tell the three
moments of a break apart:

    before   The server never receives the statement.
    after    The server commits the statement's transaction, and its answer is lost.
    late     The server receives the statement only when the worker is about to commit its next
             batch, or after LATE_S. A pool or a congested network can cause this."""

import contextlib
import os
import select
import socket
import tempfile
import threading
import time

INSERT, COMMIT = b"weft_store(", b"weft_finish("
IDLE = b"Z\0\0\0\5I"  # The message ReadyForQuery, outside a transaction.
LATE_S = 2.0
HEAD_START_S = 0.05  # How long a late statement precedes the commit that has released it.
PIECE_BYTES = 1 << 20


class Breaker:
    def __init__(self, parent, postgres):
        name = f".s.PGSQL.{postgres.port}"
        directory = tempfile.mkdtemp(prefix="breaker-", dir=parent)
        self.url = f"{postgres.url()}?host={directory}"
        self.has_broken = False
        self._target = os.path.join(postgres.dir, name)
        self._plan = None
        self._release = None  # A late statement is waiting for this event.
        self._listener = socket.create_server(os.path.join(directory, name), family=socket.AF_UNIX)
        threading.Thread(target=self._accept, daemon=True).start()

    def break_at(self, statement, moment):
        """Breaks the next connection that carries the statement, and then sets `has_broken`."""
        self.has_broken = False
        self._plan = statement, moment

    def close(self):
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client):
        with contextlib.suppress(OSError), client, socket.socket(socket.AF_UNIX) as server:
            server.connect(self._target)
            if self._relay(client, server):
                self.has_broken = True

    def _relay(self, client, server):
        """Returns True if it has broken the connection, and False if either side has closed it."""
        moment = None
        while True:
            source = select.select([client, server], [], [])[0][0]
            data = source.recv(PIECE_BYTES)
            if not data:
                return False
            if source is server:
                if moment == "after" and data.endswith(IDLE):
                    return True
                client.sendall(data)
                continue
            plan, release = self._plan, self._release
            if plan is not None and plan[0] in data:
                moment, self._plan = plan[1], None
            if moment == "late":
                self._deliver_late(client, server, data)
            if moment in ("before", "late"):
                return True
            if release is not None and COMMIT in data:
                release.set()
                time.sleep(HEAD_START_S)
            server.sendall(data)

    def _deliver_late(self, client, server, data):
        self._release = threading.Event()
        client.shutdown(socket.SHUT_RDWR)
        self._release.wait(LATE_S)
        self._release = None
        server.sendall(data)
        server.recv(PIECE_BYTES)
