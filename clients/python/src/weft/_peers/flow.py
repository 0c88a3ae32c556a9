"""Deadlock avoidance for a blocked call. clients/c/peers/peer_flow.h explains the rules and the
fields, and a test keeps the two versions equal. Times are monotonic seconds."""

from __future__ import annotations

import math
from typing import NamedTuple

from .inbox import INBOX_BYTES, WINDOW_BYTES

SHORT_S = 0.01
LONG_S = 1
STUCK_S = 10
RELAY_STUCK_S = 75


class Facts(NamedTuple):
    is_send: bool
    is_flush: bool
    may_sleep: bool
    has_receiver: bool
    has_options: bool
    is_working: bool
    holds_sender: bool
    awaits_sender: bool
    is_mutual: bool
    blocked_at: float
    lent_at: float
    moved_at: float
    stalled_at: float
    surplus_bytes: int
    burst_bytes: int
    backlog_bytes: int
    queued_bytes: int
    unsent_bytes: int = 0
    has_open_barrier: bool = False
    has_event: bool = False
    has_full_queue: bool = False
    holds_paused: bool = False
    are_all_paused: bool = False


class Plan(NamedTuple):
    loan_at: float
    mutual_loan_at: float
    overdraft_at: float
    give_up_at: float
    ignores_pace: bool
    advice: str


def _must_ignore_pace(facts: Facts) -> bool:
    if not (facts.is_send and facts.may_sleep and facts.holds_sender):
        return False
    return not facts.is_working or facts.awaits_sender or facts.surplus_bytes >= facts.backlog_bytes


def _patience(facts: Facts) -> float:
    only_forwards = (facts.is_send and not facts.is_mutual and facts.burst_bytes < WINDOW_BYTES
                     and facts.surplus_bytes < INBOX_BYTES)
    return RELAY_STUCK_S if only_forwards and not facts.has_options else STUCK_S


def _plan_loans(facts: Facts) -> tuple[float, float]:
    start = facts.blocked_at + (LONG_S if facts.has_receiver else 0)
    loan_at = facts.lent_at + LONG_S
    if facts.burst_bytes >= WINDOW_BYTES or (facts.may_sleep and not facts.is_send):
        loan_at = min(loan_at, start + SHORT_S)
    if facts.may_sleep and facts.surplus_bytes > facts.queued_bytes:
        loan_at = min(loan_at, start)
    if not facts.has_options:
        loan_at = min(loan_at, facts.stalled_at + LONG_S)
    return loan_at, min(loan_at, start + SHORT_S)


def _plan_overdraft(facts: Facts) -> float:
    if not (facts.may_sleep and facts.awaits_sender):
        return math.inf
    is_urgent = facts.has_event or facts.has_full_queue
    if facts.has_open_barrier and not facts.has_receiver and is_urgent:
        return 0
    return facts.moved_at + LONG_S if facts.has_event else math.inf


def _may_be_paused_forever(facts: Facts) -> bool:
    return facts.holds_paused and (
        facts.is_flush or (facts.awaits_sender and facts.are_all_paused and not facts.has_receiver))


def make_plan(facts: Facts) -> Plan:
    loans, overdraft_at = (math.inf, math.inf), _plan_overdraft(facts)
    give_up_at, advice = math.inf, ""
    if facts.queued_bytes < INBOX_BYTES:
        loans = _plan_loans(facts)
    else:
        give_up_at = facts.moved_at + _patience(facts)
        advice = "64 MiB of messages are waiting for this program, so receive them first; "
    if _may_be_paused_forever(facts):
        give_up_at = facts.moved_at + STUCK_S
        advice = "paused senders are waiting for this program, so resume them first; "
    if overdraft_at != math.inf and facts.unsent_bytes >= INBOX_BYTES:
        give_up_at = facts.moved_at + (LONG_S if overdraft_at == 0 else STUCK_S)
        overdraft_at = math.inf
        advice = "64 MiB are unsent, and other peers may be waiting, so receive first; "
    return Plan(*loans, overdraft_at, give_up_at, _must_ignore_pace(facts), advice)


def count_postponed_loans(debt_bytes: int, spare_s: float) -> int:
    wait_s = min(max(spare_s, LONG_S), STUCK_S)
    return min(debt_bytes // WINDOW_BYTES, int(wait_s / LONG_S) - 1)


def plan_visit_loan(blocked_at: float, lent_at: float, is_forwarding: bool,
                    postponed: int) -> float:
    if is_forwarding:
        return max(lent_at + LONG_S, blocked_at + STUCK_S)
    return lent_at + (1 + postponed) * LONG_S
