#!/usr/bin/env python3
"""The requests that `weft send --listen` confirms, compared with the manual's Gunicorn endpoint.

    tests/bench/listen_bench.py --weft build/release/weft [--rounds 9] [--json]

Each of 64 connections posts one event, waits for its confirmation, and posts the next. Both servers
run in turns on one of three nodes, and send the same records to one `weft recv --commit-to` on
another node. The baseline is the program and the command of docs/recipes/http-endpoint.md.
"""

import contextlib
import itertools
import os
import pathlib
import re
import select
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import rows
from commit_bench import VOTERS, start

CONNECTIONS = 64
WARM_UP_S, MEASURED_S = 1, 3
COMMIT_INTERVAL = "7ms"  # This is the default of the worker in the Gunicorn recipe.
PAGE = "docs/recipes/http-endpoint.md"
HEAD = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%s\r\n%s"
CONTENT_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


def record(number: int) -> bytes:
    return b'{"id": "%d", "page": "/page-%d"}' % (number, number % 50)


def listener_request(number: int) -> bytes:
    body = record(number)
    return HEAD % (len(body), b"Content-Type: application/json\r\n", body)


def gunicorn_request(number: int) -> bytes:
    body = b"page=/page-%d" % (number % 50)
    headers = b"Content-Type: application/x-www-form-urlencoded\r\nIdempotency-Key: %d\r\n"
    return HEAD % (len(body), headers % number, body)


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
    assert answer.startswith((b"HTTP/1.1 200", b"HTTP/1.1 204")), answer


def post_events(port: int, request: Callable[[int], bytes]) -> tuple[float, int]:
    """Returns the confirmations per second after the warm-up, and the number of all requests.
    The client uses bare sockets, because it shares the processors with the servers."""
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
def running(command: list[str], **options) -> Iterator[None]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield
        finally:
            process.terminate()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def bench_requests(cluster, rounds: int) -> None:
    from support import PYTHON_LIBRARY, ROOT
    from support.cluster import wait_until
    from support.pages import saved_file
    from support.ports import free_port

    node, sink_node, _ = start(cluster, VOTERS)
    out = pathlib.Path(cluster.dir, "out")
    pathlib.Path(cluster.dir, "endpoint.py").write_text(saved_file(PAGE, "endpoint.py"))
    flags = re.search("gunicorn (--.*) --bind", pathlib.Path(ROOT, PAGE).read_text("utf-8"))[1]
    environment = {**os.environ, "WEFT_NODE_SOCKET": node.socket,
                   "PYTHONPATH": f"{PYTHON_LIBRARY}:{ROOT}/build/flask"}

    def measure(command: list[str], request: Callable[[int], bytes]) -> float:
        port = free_port()
        with running([*command, f"127.0.0.1:{port}"], cwd=cluster.dir, env=environment):
            wait_until("the server listens", lambda: is_listening(port))
            rate, count = post_events(port, request)
            check_and_remove_files(out, count)
        return rate

    listener = node.command("send", "events", "--json", "page", "--quiet", "--listen")
    gunicorn = [sys.executable, "-B", "-m", "gunicorn", *flags.split(), "--log-level", "warning",
                "endpoint:app", "--bind"]
    with running(sink_node.command("recv", "events", "--commit-to", str(out), "--follow", "--quiet",
                                   "--commit-interval", COMMIT_INTERVAL)):
        assert node.run("send", "events", input=b"").returncode == 0  # The sink is now placed.
        pairs = [(measure(listener, listener_request), measure(gunicorn, gunicorn_request))
                 for _ in range(rounds)]
    rows.compare("confirmed requests on 64 connections", "/s", "Gunicorn", *zip(*pairs))


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0])
    rows.run([lambda cluster: bench_requests(cluster, arguments.rounds)])


if __name__ == "__main__":
    main()
