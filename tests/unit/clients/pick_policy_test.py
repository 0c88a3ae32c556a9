"""Drives the scheduling policy of a PostgreSQL worker with `key`, without a database or a clock."""

import itertools
import pathlib
import sys
import unittest

# The module is imported without its package, which needs psycopg.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[3]
                    / "clients/python/src/weft/postgres"))

from _pace import KEYS_MAX, KeyPace
from _pick_policy import FAILURES_MAX, POLL_MAX_S, POLL_MIN_S, Phase, Picked, PickPolicy

NUMBERS = itertools.count(1)


def answer(policy, now, free, *states, took_s=0):
    """Answers the next pick with keys in these states, and returns their rows."""
    pick = policy.next_pick(now, free, True)
    rows = [Picked(f"key {n}", f"pick {n}", state, n) for state, n in zip(states, NUMBERS)]
    policy.picked(now, now + took_s, pick, rows, len(rows) < free)
    return rows


def throttled():
    policy = PickPolicy(4)
    for _ in range(FAILURES_MAX):
        policy.fail_first_attempt()
    return policy


class Picks(unittest.TestCase):
    def test_nothing_is_picked_without_a_free_thread_or_while_storing_waits(self):
        policy = PickPolicy(4)
        self.assertIsNone(policy.next_pick(1, 0, True))
        self.assertIsNone(policy.next_pick(1, 4, False))
        self.assertEqual(policy.next_pick(1, 3, True).keys, 3)

    def test_retries_get_half_of_the_threads_and_lost_keys_get_one(self):
        policy = PickPolicy(8)
        lost, *_ = answer(policy, 1, 8, "lost", "failed", "ready")
        self.assertEqual(policy.next_pick(2, 5, True)[:3], (5, 2, 0))
        policy.end_attempt(lost.pick, 1)
        self.assertEqual(policy.next_pick(2, 6, True)[:3], (6, 3, 1))

    def test_single_thread_alternates_between_retries_and_first_attempts(self):
        policy = PickPolicy(1)
        for state, retries in (("failed", 0), ("ready", 1)):
            policy.end_attempt(answer(policy, 1, 1, state)[0].pick, 1)
            self.assertEqual(policy.next_pick(1, 1, True).retries, retries)

    def test_hint_follows_the_ready_keys_and_a_slow_thorough_pick_is_repeated_later(self):
        policy = PickPolicy(4)
        ready, _ = answer(policy, 1, 4, "ready", "failed", took_s=0.1)
        self.assertEqual(policy.next_pick(2.9, 2, True)[3:], (ready.due, False, False))
        self.assertEqual(policy.next_pick(3.1, 2, True)[3:], (0, False, True))

    def test_hint_is_ignored_while_batches_are_moved_late(self):
        policy = PickPolicy(4)
        (ready,) = answer(policy, 1, 4, "ready")
        for age_s, hint in ((0.1, ready.due), (2, 0), (0, 0)):
            policy.note_oldest_batch(1.5, age_s)
            self.assertEqual(policy.next_pick(1.5, 3, True).hint, hint)

    def test_short_calls_share_the_next_pick_but_a_long_call_is_not_awaited(self):
        policy = PickPolicy(2)
        first, second = answer(policy, 1, 2, "ready", "ready")
        policy.end_attempt(first.pick, 1)
        self.assertIsNone(policy.next_pick(1.001, 1, True))
        self.assertIsNotNone(policy.next_pick(1.1, 1, True))
        policy.end_attempt(second.pick, 1)
        self.assertEqual(policy.next_pick(1.001, 2, True).keys, 2)

    def test_polls_slow_down_after_the_latest_activity(self):
        policy = PickPolicy(1)
        policy.note_activity(1)
        self.assertEqual((policy.pause_s(1), policy.is_active(1)), (POLL_MIN_S, True))
        self.assertEqual((policy.pause_s(9), policy.is_active(9)), (POLL_MAX_S, False))

    def test_failures_throttle_the_picks_until_a_call_succeeds(self):
        policy = throttled()
        self.assertEqual(policy.next_pick(1, 4, True).keys, 1)
        answer(policy, 1, 4, "ready")
        self.assertIsNone(policy.next_pick(1.01, 3, True))
        policy.succeed()
        self.assertEqual(policy.next_pick(1.01, 3, True).keys, 3)

    def test_throttled_worker_makes_more_first_attempts_than_retries(self):
        policy, states = throttled(), []
        for now in (1 + step / 1000 for step in range(990)):
            if pick := policy.next_pick(now, 4, True):
                states.append("failed" if pick.retries or pick.lost else "ready")
                policy.end_attempt(answer(policy, now, 4, states[-1])[0].pick, 1)
        self.assertEqual(states.count("failed"), 4)
        self.assertIn(states.count("ready"), range(30, 37))


class SizesOfCalls(unittest.TestCase):
    def test_second_failure_in_a_row_halves_the_calls_of_one_key_for_a_while(self):
        pace = KeyPace(100)
        for expected in (100, 50, 25):
            pace.fail(0, "a", 1, pace.records("a"))
            self.assertEqual((pace.records("a"), pace.records("b")), (expected, 100))
        for now, records, expected in ((5, 25, 25), (60, 3, 25), (60, 25, 50), (61, 50, 100)):
            pace.succeed(now, "a", records)
            self.assertEqual(pace.records("a"), expected)

    def test_occasional_failures_do_not_shrink_the_calls(self):
        pace = KeyPace(100)
        for now in range(10):
            pace.fail(now, "a", 1, 100)
            pace.succeed(now, "a", 100)
        self.assertEqual(pace.records("a"), 100)

    def test_oldest_limit_is_forgotten_when_too_many_keys_have_one(self):
        pace = KeyPace(100)
        for key in range(KEYS_MAX + 1):
            pace.fail(0, key, 1, 100)
            pace.fail(0, key, 1, 100)
        self.assertEqual((pace.records(0), pace.records(1)), (100, 50))


class Phases(unittest.TestCase):
    def test_finishing_ends_with_the_first_record_of_a_later_epoch(self):
        policy = PickPolicy(4)
        policy.stop(7)
        for row, epoch in zip(answer(policy, 1, 4, "ready", "ready"), (7, 8)):
            self.assertIs(policy.phase, Phase.FINISHING)
            self.assertIsNotNone(policy.next_pick(1, 2, False))
            policy.end_attempt(row.pick, epoch)
        policy.stop(9)
        self.assertIs(policy.phase, Phase.STOPPING)
        self.assertIsNone(policy.next_pick(2, 4, True))

    def test_database_error_pauses_serving_and_ends_finishing(self):
        policy = PickPolicy(1)
        policy.fail_pick(2)
        self.assertIsNone(policy.next_pick(1, 1, True))
        self.assertIsNotNone(policy.next_pick(2, 1, True))
        policy.stop(7)
        policy.fail_pick(3)
        self.assertIs(policy.phase, Phase.STOPPING)


if __name__ == "__main__":
    unittest.main()
