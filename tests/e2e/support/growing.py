"""An input that cannot end before the last fault, for named sources that are killed."""

import contextlib
import threading
import time

from support.cluster import agree
from support.programs import joined

FEED_EVERY_S = 0.02


class GrowingInput:
    """Grows by `rate` lines in each second until it is closed. `line` returns the line with a
    given number."""

    def __init__(self, line, rate=2000):
        self.line, self.rate = line, rate
        self.began, self.ended = time.monotonic(), None
        self.lock = threading.Lock()

    def count(self):
        with self.lock:
            return int(((self.ended or time.monotonic()) - self.began) * self.rate)

    def close(self):
        """Ends the input, and returns all of its lines."""
        with self.lock:
            self.ended = time.monotonic()
        return [self.line(number) for number in range(self.count())]

    def feed(self, source):
        """Writes the input to a Program in the background, from the first line."""
        threading.Thread(target=self.write_all, args=(source.stdin,), daemon=True).start()
        return source

    def write_all(self, pipe):
        written, is_complete = 0, False
        with contextlib.suppress(BrokenPipeError, ValueError), pipe:
            while not is_complete:
                time.sleep(FEED_EVERY_S)
                is_complete, count = self.ended is not None, self.count()
                pipe.write(joined(map(self.line, range(written, count))))
                pipe.flush()
                written = count


class MovingSource:
    """A `weft send` of a GrowingInput, which starts again on a random node after each crash."""

    def __init__(self, test, log, chance, *flags, stage=None):
        self.test, self.log, self.chance = test, log, chance
        self.flags, self.stage = flags, stage
        self.start()

    def start(self):
        self.node = self.chance.choice(self.test.nodes)
        self.program = self.log.feed(self.test.source(self.node, *self.flags, stage=self.stage))

    def kill_and_move(self):
        self.program.kill()
        self.start()

    def restart_node(self, node):
        """Kills and restarts any node. The source moves if that node was its own."""
        self.test.assertIsNone(self.program.process.poll(), self.program.said())
        node.restart()
        agree(self.test.nodes, [each.number for each in self.test.nodes])
        if node is self.node:
            self.program.end()
            self.start()

    def finish(self):
        """Ends the input, waits until it is committed, and returns its lines."""
        lines = self.log.close()
        self.test.end_well(self.program)
        return lines
