#!/usr/bin/env python3
"""The requests that `weft send --listen` confirms.

    tests/bench/listen_bench.py --weft build/release/weft [--rounds 9] [--json]

Each of 64 connections posts one event, waits for its confirmation, and posts the next. The listener
runs on one of three nodes, and sends the records to `weft recv --commit-to` on another node.
"""

import contextlib
import itertools
import pathlib
import re
import select
import socket
import statistics
import subprocess
import time
from collections.abc import Iterator

import rows
from commit_bench import VOTERS, start

CONNECTIONS = 64
WARM_UP_S, MEASURED_S = 1, 3
COMMIT_INTERVAL = "7ms"  # This is the default of a PostgreSQL worker.
HEAD = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%s\r\n%s"
CONTENT_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


def record(number: int) -> bytes:
    return b'{"id": "%d", "page": "/page-%d"}' % (number, number % 50)


def request(number: int) -> bytes:
    body = record(number)
    return HEAD % (len(body), b"Content-Type: application/json\r\n", body)


def read_confirmation(connection: socket.socket) -> None:
    answer = b""
    while True:
        data = connection.recv(4096)
        assert data, "the server has closed a connection"
        answer += data
        head, end, body = answer.partition(b"\r\n\r\n")
        length = CONTENT_LENGTH.search(head)
        if end and (length is None or len(body) == int(length[1])):
            break
    assert answer.startswith(b"HTTP/1.1 200"), answer


def post_events(port: int) -> tuple[float, int]:
    """Returns the confirmations per second after the warm-up, and the number of all requests.
    The client uses bare sockets, because it shares the processors with the server."""
    numbers, measured = itertools.count(), 0
    with contextlib.ExitStack() as stack, select.epoll() as poll:
        waiting = {}
        for _ in range(CONNECTIONS):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            waiting[connection.fileno()] = connection
            poll.register(connection, select.EPOLLIN)
            connection.sendall(request(next(numbers)))
        begin = time.monotonic() + WARM_UP_S
        while waiting:
            ready = poll.poll(30)
            assert ready, "no request was answered for 30 seconds"
            for descriptor, _ in ready:
                read_confirmation(waiting[descriptor])
                elapsed = time.monotonic() - begin
                if elapsed < MEASURED_S:
                    measured += elapsed >= 0
                    waiting[descriptor].sendall(request(next(numbers)))
                else:
                    waiting.pop(descriptor).close()
    return measured / MEASURED_S, next(numbers)


def check_and_remove_files(out: pathlib.Path, count: int) -> None:
    """Checks that the sink has stored each confirmed record once."""
    from support.cluster import wait_until  # It reads WEFT, which rows.begin sets.

    lines = []

    def have_arrived() -> bool:
        for file in out.glob("events-*"):
            lines.extend(file.read_bytes().splitlines())
            file.unlink()
        return len(lines) >= count

    wait_until("all confirmed records are in files", have_arrived)
    assert sorted(lines) == sorted(map(record, range(count))), "the files contain other records"


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def bench_requests(cluster, rounds: int) -> None:
    from support.cluster import wait_until
    from support.ports import free_port

    node, sink_node, _ = start(cluster, VOTERS)
    out = pathlib.Path(cluster.dir, "out")

    def measure(command: list[str]) -> float:
        port = free_port()
        with running([*command, f"127.0.0.1:{port}"]):
            wait_until("the server listens", lambda: is_listening(port))
            rate, count = post_events(port)
            check_and_remove_files(out, count)
        return rate

    listener = node.command("send", "events", "--json", "page", "--quiet", "--listen")
    with running(sink_node.command("recv", "events", "--commit-to", str(out), "--follow", "--quiet",
                                   "--commit-interval", COMMIT_INTERVAL)):
        assert node.run("send", "events", input=b"").returncode == 0  # The sink is now placed.
        rates = [measure(listener) for _ in range(rounds)]
    rows.tell("confirmed requests on 64 connections", statistics.median(rates), "/s")


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0])
    rows.run([lambda cluster: bench_requests(cluster, arguments.rounds)])


if __name__ == "__main__":
    main()
