"""The two syncs of a batch worker's mark use a second thread only on a slow disk."""

import sys
import threading
import unittest

from support import PYTHON_LIBRARY

sys.path.insert(0, PYTHON_LIBRARY)
from weft._base.threads import OverlapIfSlow


class Overlap(unittest.TestCase):
    def setUp(self):
        self.now = 0.0
        self.pair = OverlapIfSlow(lambda: self.now)

    def overlaps(self, ms):
        threads = []

        def first():
            self.now += ms / 1000
            threads.append(threading.get_ident())

        self.pair.run(first, lambda: threads.append(threading.get_ident()))
        one, other = threads
        return one != other

    def test_quick_calls_need_no_thread_despite_short_delays(self):
        self.assertEqual([self.overlaps(ms) for ms in (0.5, 3, 3, 0.5)], [True] + [False] * 3)

    def test_calls_overlap_after_one_long_call(self):
        self.assertEqual([self.overlaps(ms) for ms in (0.5, 10, 10)], [True, False, True])

    def test_calls_overlap_when_no_recent_call_was_quick(self):
        self.assertTrue([self.overlaps(ms) for ms in [0.5] + [2] * 17][-1])
