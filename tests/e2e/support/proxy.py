"""Faults between two nodes, in the connections and datagrams themselves.

A node advertises a proxy's address in place of its own, so that its peers come
through here. What goes `forward` (from the peers to the node) and what comes
`back` each has its own way, whose qualities can be changed at any time:

    proxy = TcpProxy(port, seed)
    proxy.forward.delay = 0.05      # s, that everything takes
    proxy.forward.jitter = 0.02     # and up to so much more
    proxy.forward.rate = 20000      # bytes a second are read, no more    (TCP)
    proxy.back.length = 10000       # further bytes pass, before a reset  (TCP)
    proxy.forward.loss = 0.3        # chance that one never arrives       (UDP)
    proxy.forward.doubles = 0.2     # that it arrives twice               (UDP)
    proxy.forward.overtaken = 0.3   # that later ones come before it      (UDP)

TCP keeps its order whatever the jitter. `hold` keeps what the connecting side
sends; `break_all` resets every connection on both sides; `refuse` ends
listening. The chance of a way is its own, from the seed. Each way counts in `hits`
what it has done to the traffic, so that a test can prove its fault.
"""

import collections
import contextlib
import heapq
import itertools
import queue
import random
import select
import selectors
import socket
import struct
import threading
import time

RESET = struct.pack("ii", 1, 0)
PIECE_BYTES = 65536
SLOW_STEPS = 20  # in which a slow way reads, each second
SLOW_BUFFER = 16384  # what the system may keep of it unread
UNDERWAY_PIECES = 256  # of one connection and direction
OVERTAKEN_S = 0.05


class Way:
    """The qualities of one direction."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.delay = self.jitter = 0.0
        self.rate = self.length = None
        self.loss = self.doubles = self.overtaken = 0.0
        self.hits = collections.Counter()

    def due(self):
        """When what comes now is to arrive."""
        self.hits.update(quality for quality in ("delay", "jitter") if getattr(self, quality))
        return time.monotonic() + self.delay + self.jitter * self.chance.random()

    def happens(self, quality):
        is_hit = self.chance.random() < getattr(self, quality)
        self.hits[quality] += is_hit
        return is_hit

    def arrivals(self):
        """When a datagram that comes now is to arrive; not at all, or twice."""
        if self.happens("loss"):
            return []
        late = OVERTAKEN_S if self.happens("overtaken") else 0
        return [self.due() + late for _ in range(2 if self.happens("doubles") else 1)]


class FrameTracker:
    """Follows the frames of an unencrypted connection. Each begins with its length and its tag."""

    HEADER = struct.Struct(">IB")

    def __init__(self):
        self.header = b""
        self.tag, self.missing = None, 0

    def advance(self, data):
        while len(data) > self.missing:
            end = self.missing + self.HEADER.size - len(self.header)
            self.header += data[self.missing:end]
            data, self.missing = data[end:], 0
            if len(self.header) == self.HEADER.size:
                length, self.tag = self.HEADER.unpack(self.header)
                self.header, self.missing = b"", max(0, length - 1)
        self.missing -= len(data)


class Pipe:
    """One direction of one connection: a thread reads, another writes when the
    time has come."""

    def __init__(self, pair, source, sink, way, opened):
        self.pair, self.source, self.sink = pair, source, sink
        self.way, self.opened = way, opened
        self.underway = queue.Queue(UNDERWAY_PIECES)
        self.passed = 0  # These bytes have passed while the way had a length.
        self.frames = FrameTracker()
        for work in (self.read, self.write):
            threading.Thread(target=work, daemon=True).start()

    def read(self):
        latest = 0
        try:
            while True:
                data = self.next_piece()
                latest = max(latest, self.way.due())
                self.underway.put((latest, data))
                if not data:
                    return
        except (OSError, ValueError):
            self.pair.reset()
            self.underway.put((0, b""))  # the other thread is not to wait for ever

    def next_piece(self):
        if self.opened is not None:
            select.select([self.source], [], [])
            self.opened.wait()
        rate = self.way.rate
        if rate is None:
            return self.source.recv(PIECE_BYTES)
        self.source.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SLOW_BUFFER)
        time.sleep(1 / SLOW_STEPS)
        return self.source.recv(max(1, rate // SLOW_STEPS))

    def write(self):
        try:
            while True:
                due, data = self.underway.get()
                time.sleep(max(0, due - time.monotonic()))
                if not data:
                    self.pair.is_open = False
                    self.sink.shutdown(socket.SHUT_WR)
                    return
                self.pass_on(data)
        except OSError:
            self.pair.reset()

    def pass_on(self, data):
        """All of it, or what the way still lets through, and then the reset."""
        length = self.way.length
        allowed = data if length is None else data[:max(0, length - self.passed)]
        self.passed = 0 if length is None else self.passed + len(allowed)
        self.sink.sendall(allowed)
        self.frames.advance(allowed)
        if len(allowed) < len(data):
            self.way.hits["length"] += 1
            if self.frames.missing:
                self.way.hits["split", self.frames.tag] += 1
            raise ConnectionResetError


class Pair:
    """The two connections that are one to those outside. Either side hears of a
    reset as a reset."""

    def __init__(self, near, far):
        self.sockets = (near, far)
        self.is_open = True

    def reset(self):
        self.is_open = False
        for s in self.sockets:
            reset(s)


class TcpProxy:
    def __init__(self, target_port, seed=0):
        self.target = ("127.0.0.1", target_port)
        self.forward, self.back = Way(f"{seed} forward"), Way(f"{seed} back")
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.addr = f"127.0.0.1:{self.port}"
        self.lock = threading.Lock()
        self.pairs = []
        self.accepted = 0
        self.opened = threading.Event()  # cleared: nothing passes forward
        self.opened.set()
        self.closing = False
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        listener = self.listener
        while not self.closing:
            try:
                near, _ = listener.accept()
            except OSError:
                return
            try:
                far = socket.create_connection(self.target, timeout=5)
            except OSError:
                reset(near)
                continue
            far.settimeout(None)
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            pair = Pair(near, far)
            with self.lock:
                self.pairs.append(pair)
                self.accepted += 1
            Pipe(pair, near, far, self.forward, self.opened)
            Pipe(pair, far, near, self.back, None)

    def hold(self):
        self.opened.clear()

    def release(self):
        self.opened.set()

    def break_all(self):
        """Returns the number of connections that were still open."""
        with self.lock:
            pairs, self.pairs = self.pairs, []
        count = sum(pair.is_open for pair in pairs)
        for pair in pairs:
            pair.reset()
        return count

    def refuse(self):
        """No new connection from now on: they are refused."""
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def close(self):
        self.closing = True
        self.refuse()
        self.break_all()
        self.release()


class UdpProxy:
    """Each peer has a socket of its own here, towards the node, whose answers to
    it go back as if they came from the proxy's address. What the node sends by
    itself does not pass here, but by the proxies of those it is for."""

    def __init__(self, target_port, seed=0):
        self.target = ("127.0.0.1", target_port)
        self.forward, self.back = Way(f"{seed} forward"), Way(f"{seed} back")
        self.front = self.socket()
        self.front.bind(("127.0.0.1", 0))
        self.addr = f"127.0.0.1:{self.front.getsockname()[1]}"
        self.behind = {}  # by peer: its socket towards the node
        self.underway = []  # (due, order, socket, address, datagram), a heap
        self.order = itertools.count()
        self.closing = False
        self.selector = selectors.DefaultSelector()
        self.selector.register(self.front, selectors.EVENT_READ)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    @staticmethod
    def socket():
        s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        s.setblocking(False)
        return s

    def run(self):
        while not self.closing:
            wait = self.underway[0][0] - time.monotonic() if self.underway else 0.1
            for key, _ in self.selector.select(min(max(0, wait), 0.1)):
                self.read(key.fileobj, key.data)
            self.deliver()

    def read(self, source, peer):
        """From a peer if it has come in front, else from the node to `peer`."""
        with contextlib.suppress(BlockingIOError, ConnectionRefusedError):
            while True:
                data, sender = source.recvfrom(PIECE_BYTES)
                if peer is None:
                    self.take(self.forward, self.behind_of(sender), self.target, data)
                else:
                    self.take(self.back, self.front, peer, data)

    def behind_of(self, peer):
        if peer not in self.behind:
            self.behind[peer] = self.socket()
            self.behind[peer].bind(("127.0.0.1", 0))
            self.selector.register(self.behind[peer], selectors.EVENT_READ, peer)
        return self.behind[peer]

    def take(self, way, out, to, data):
        for due in way.arrivals():
            heapq.heappush(self.underway, (due, next(self.order), out, to, data))

    def deliver(self):
        while self.underway and self.underway[0][0] <= time.monotonic():
            _, _, out, to, data = heapq.heappop(self.underway)
            with contextlib.suppress(OSError):
                out.sendto(data, to)

    def close(self):
        self.closing = True
        self.thread.join(5)
        self.selector.close()
        for s in (self.front, *self.behind.values()):
            s.close()


def reset(s):
    """Ends a connection at once and rudely."""
    with contextlib.suppress(OSError):
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
    with contextlib.suppress(OSError):
        s.shutdown(socket.SHUT_RDWR)
    s.close()
