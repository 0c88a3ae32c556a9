"""Random faults that are certain to hit work in progress.

    deck = FaultDeck(chance, ["sink", "node"])
    for kind in deck:
        deck.aim(done=count_committed, is_pending=lambda: count_committed() < flow.written)
        ...  # Inject a fault of this kind, and restart whatever it has ended.

The loop ends only when every kind has hit, whatever the seed and the speed of the machine.
"""

import collections
import time

from support.cluster import REPEAT, wait_until

MISSES_MAX = 5  # The test fails if one fault misses this many times in a row.


class FaultDeck:
    """Deals each kind of fault once in each round, in a random order. After `rounds` rounds, it
    begins further rounds until `seconds` have passed."""

    def __init__(self, chance, kinds, rounds=2 * REPEAT, seconds=0):
        self.chance, self.kinds = chance, list(kinds)
        self.rounds, self.seconds = rounds, seconds
        self.round = 0
        self.hits = collections.Counter()
        self.is_on_target = False

    def __iter__(self):
        until = time.monotonic() + self.seconds
        while self.round < self.rounds or time.monotonic() < until:
            for kind in self.chance.sample(self.kinds, len(self.kinds)):
                yield from self.deal_until_hit(kind)
            self.round += 1
        print(f"    faults that hit: {dict(self.hits)}", flush=True)

    def deal_until_hit(self, kind):
        name = getattr(kind, "__name__", kind)
        for _ in range(MISSES_MAX):
            print(f"    fault: {name}", flush=True)
            self.is_on_target = False
            yield kind
            if self.is_on_target:
                self.hits[name] += 1
                return
        raise AssertionError(f'the fault "{name}" did not hit work in progress')

    def aim(self, done, is_pending, pause_max_s=0.5):
        """Returns at a random moment at which some work is done, and more is pending. A fault at
        that moment can cause both a repetition and a loss. `done` returns a number that grows with
        the completed work. In the first round and in every second round after it, that number must
        grow before each fault. In the other rounds, a fault may interrupt a recovery."""
        before = 0 if self.round % 2 else done()
        wait_until("the work advances", lambda: done() > before, quiet=True)
        due = time.monotonic() + self.chance.uniform(0, pause_max_s)
        wait_until("work is pending", lambda: is_pending() and time.monotonic() >= due, quiet=True)
        self.is_on_target = True

    def judge(self, has_hit):
        """Records evidence that is available only after the fault. A miss is dealt again."""
        self.is_on_target = has_hit
