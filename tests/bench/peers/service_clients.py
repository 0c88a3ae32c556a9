"""The clients of service.py, each of which sends a request as soon as it has checked an answer.

usage: service_clients.py CLIENTS PORTS PIDS

The ports and the process ids are separated by commas. The program prints the requests a second, the
99th percentile of their latency in ms, and the processes' microseconds for a request."""

import collections
import itertools
import json
import random
import select
import socket
import sys
import time

CLIENTS = int(sys.argv[1])
PORTS, PIDS = ([int(number) for number in numbers.split(",")] for numbers in sys.argv[2:])
WARM_UP_S, MEASURED_S, TIMEOUT_S = 0.4, 2, 30
KEYS = 100


def connect(port):
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            return socket.create_connection(("127.0.0.1", port))
        except ConnectionRefusedError:
            time.sleep(0.05)
    sys.exit(f"no copy listens on port {port}")


class Client:
    """A connection with keys of its own, so it knows what each total must be."""

    def __init__(self, number, port):
        self.socket, self.chance = connect(port), random.Random(number)
        self.keys = [f"key-{number}-{each}" for each in range(KEYS)]
        self.totals, self.owners = collections.Counter(), {}

    def ask(self):
        self.key, amount = self.chance.choice(self.keys), self.chance.randrange(1, 1000)
        self.totals[self.key] += amount
        self.response, self.asked_at = b"", time.monotonic()
        self.socket.sendall(f"POST /{self.key}/{amount} HTTP/1.1\r\nHost: a\r\n\r\n".encode())

    def receive(self):
        """Returns whether the answer is complete."""
        received = self.socket.recv(4096)
        assert received, f"a copy has closed its connection after {self.response}"
        self.response += received
        if not received.endswith(b"}"):
            return False
        answer = json.loads(self.response.partition(b"\r\n\r\n")[2])
        owner = self.owners.setdefault(self.key, answer["owner"])
        assert answer == {"key": self.key, "total": self.totals[self.key], "owner": owner}, answer
        return True


def run(clients, seconds):
    """Returns the latency of each request."""
    busy = {client.socket.fileno(): client for client in clients}
    latencies, end = [], time.monotonic() + seconds
    with select.epoll() as poll:
        for descriptor, client in busy.items():
            poll.register(descriptor, select.EPOLLIN)
            client.ask()
        while busy:
            events = poll.poll(TIMEOUT_S)
            assert events, f"{len(busy)} requests get no answer"
            for descriptor, _ in events:
                client = busy[descriptor]
                if not client.receive():
                    continue
                now = time.monotonic()
                latencies.append(now - client.asked_at)
                if now < end:
                    client.ask()
                else:
                    del busy[descriptor]
    return latencies


def read_clocks():
    """Returns the time and the processor time."""
    clocks = ((~pid << 3) | 2 for pid in PIDS)  # This is what clock_getcpuclockid returns on Linux.
    return time.monotonic(), sum(map(time.clock_gettime, clocks))


def main():
    clients = list(map(Client, range(CLIENTS), itertools.cycle(PORTS)))
    run(clients, WARM_UP_S)
    before = read_clocks()
    latencies = run(clients, MEASURED_S)
    after, count = read_clocks(), len(latencies)
    owners = {owner for client in clients for owner in client.owners.values()}
    assert len(owners) == len(PORTS), f"only the copies {owners} have owned keys"
    print(count / (after[0] - before[0]), sorted(latencies)[count * 99 // 100] * 1e3,
          (after[1] - before[1]) / count * 1e6)


main()
