"""Members of groups, in Python and in C."""

import concurrent.futures
import os
import struct
import subprocess
import types

import weft

from support import BUILD
from support.cluster import check_growth, memory_kib

WAIT_S = 60
# The test itself and the programs that it starts have different arguments, but are one launch.
os.environ["WEFT_JOB"] = "test"


def opened(node, name, size, on_record=None, **options):
    """Returns a member, which by default collects (sender, record) in its attribute `received`."""
    received = []
    group = weft.connect(node.socket).group(
        name, size, on_record or (lambda *arguments: received.append(arguments)),
        **{"timeout": WAIT_S, **options})
    group.timeout, group.received = WAIT_S, received
    return group


def joined(nodes, name):
    groups = [opened(node, name, len(nodes)) for node in nodes]
    for group in groups:
        group.join()
    return groups


def together(function, groups):
    """Calls the function for each member in a thread of its own, and returns the results."""
    with concurrent.futures.ThreadPoolExecutor(len(groups)) as threads:
        return list(threads.map(function, groups))


def staying_level(test, turns):
    """Yields the numbers of the turns. After the first fifth of them, the memory and descriptors of
    this process must not grow."""
    def measure():
        return memory_kib(types.SimpleNamespace(pid=os.getpid())), len(os.listdir("/proc/self/fd"))

    yield from range(turns // 5)
    kib, descriptors = measure()
    yield from range(turns // 5, turns)
    check_growth(measure()[0] - kib, 4096)
    test.assertLessEqual(measure()[1], descriptors + 1)  # A request may keep its connection.


class CMember:
    """Runs collective_member.c, and has the methods of weft.Group. Results are plain bytes."""

    def __init__(self, test, node, name, size, is_polling=False):
        self.timeout = WAIT_S
        self.rank = None
        self._is_polling = is_polling
        self._received = None
        self._process = test.start_process(
            [os.path.join(BUILD, "tests/collective_member"), node.socket, name,
             "poll" if is_polling else "wait"],
            env={"WEFT_GROUP_SIZE": str(size)}, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def _read_number(self):
        return struct.unpack("q", self._process.stdout.read(8))[0]

    def _read_buffer(self):
        return self._process.stdout.read(self._read_number())

    def call(self, name, *arguments, may_poll=False):
        pipe = self._process.stdin
        timeout_ms = 0 if may_poll and self._is_polling else int(self.timeout * 1000)
        for argument in (name.encode(), timeout_ms, *arguments):
            if isinstance(argument, int):
                pipe.write(struct.pack("q", argument))
            else:
                view = memoryview(argument)
                pipe.write(struct.pack("q", view.nbytes))
                pipe.write(view if view.c_contiguous else bytes(view))
        pipe.flush()
        if result := self._read_number():
            error = weft.GroupError if result < 0 else TimeoutError
            raise error(self._read_buffer().decode(errors="replace"))

    def join(self):
        self.call("join")
        self.rank = self._read_number()

    def exchange(self, buffers):
        """Given its previous result, the program passes the library's own buffers back."""
        if buffers is self._received:
            self.call("pass back", may_poll=True)
        else:
            self.call("exchange", *buffers, may_poll=True)
        self._received = [self._read_buffer() for _ in buffers]
        return self._received

    def allreduce(self, values, op="sum"):
        self.call("allreduce", {"q": 1, "l": 1, "f": 2, "d": 3}[memoryview(values).format],
                  {"sum": 16, "min": 17, "max": 18}[op], len(values), values, may_poll=True)
        return self._read_buffer()

    def send_to(self, rank, record):
        self.call("send_to", record, rank)

    def barrier(self, number):
        self.call("barrier", number)

    def finish(self):
        self.call("finish")

    def abort(self, reason):
        self.call("abort", reason.encode())

    def close(self):
        """The exit code reveals a leak if the program is built with sanitizers."""
        self._process.stdin.close()
        assert self._process.wait(WAIT_S) == 0
