"""The command `keys`, which lists the keys that are held up, and releases one of them."""

from __future__ import annotations

import contextlib
import os
import uuid
from typing import Optional

from psycopg import errors

from .._protocol import WeftError
from ._database import Session, fetch_all
from ._inspection import reading, state_of
from ._record_key import show_key

_HEADINGS = ("KEY", "STATE", "WAITING", "AGE", "ATTEMPTS", "ERROR")
_STATES = {"ready": "waiting", "empty": "waiting", "picked": "running", "failed": "failing",
           "lost": "failing", "parked": "parked"}
# The keys that have been failing longest, and the keys of the oldest records.
_HELD_UP = """
    (SELECT key FROM weft_keys WHERE stage = %s AND failing_since IS NOT NULL
     ORDER BY failing_since LIMIT 50) UNION
    (SELECT key FROM (SELECT key, id FROM weft_queue WHERE stage = %s ORDER BY epoch LIMIT 100000) q
     GROUP BY key ORDER BY min(id) LIMIT 10)"""
_DESCRIBE = """
    SELECT key, name, state, waiting, extract(epoch FROM now() - oldest), attempts, error
    FROM weft_keys k, LATERAL (SELECT count(*) AS waiting, min(committed) AS oldest
                               FROM weft_queue WHERE key = k.key) q
    WHERE key IN ({}) AND waiting > 0 ORDER BY error IS NULL, oldest, name"""
_NAME_BYTES = 200  # weft_keys stores only this much of a key.


def _find(session: Session, stage: str, text: str) -> Optional[uuid.UUID]:
    """Accepts a key, the name of the unreadable key, or the id that `show` has printed."""
    names = [os.fsencode(text), *([None] if text == show_key(None) else [])]
    ids = [session.fetch("SELECT weft_key(%s, %b)", (stage, name))[0] for name in names]
    with contextlib.suppress(ValueError):
        ids.append(uuid.UUID(text))
    return next((key for key in ids if session.fetch(
        "SELECT 1 FROM weft_queue WHERE key = %s AND stage = %s LIMIT 1", (key, stage))), None)


def _label(key: uuid.UUID, name: Optional[bytes]) -> str:
    """A key that cannot be typed as it is shown is followed by its id."""
    text = show_key(name)
    is_exact = name is None or (text.encode() == name.strip() == name and len(name) < _NAME_BYTES)
    return text if is_exact else f"{text[:40]} (id {key})"


def show(stage: str, address: str, text: Optional[str]) -> str:
    with reading(address) as session:
        state_of(session, stage)
        rows = fetch_all(session.connection, _DESCRIBE.format(_HELD_UP if text is None else "%s"),
                         (stage, stage) if text is None else (_find(session, stage, text),))
    if not rows:
        return f"{'No key' if text is None else 'No such key'} of stage {stage} has queued records."
    table = [_HEADINGS, *((_label(key, name), _STATES[state], f"{waiting:,}", f"{age:,.0f} s",
                           str(attempts), show_key((error or "-").encode()))
                          for key, name, state, waiting, age, attempts, error in rows)]
    widths = [max(map(len, column)) for column in zip(*table)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in table)


def _lock(session: Session, stage: str, text: str) -> tuple[uuid.UUID, bool]:
    """Returns the key's id, and whether the key is readable. It waits for a running call."""
    state_of(session, stage)
    session.fetch("SET LOCAL lock_timeout = '30s'")
    try:
        row = session.fetch("SELECT key, name IS NOT NULL FROM weft_keys WHERE key = %s "
                            "AND (error IS NOT NULL OR name IS NULL) FOR NO KEY UPDATE",
                            (_find(session, stage, text),))
    except errors.LockNotAvailable:
        raise WeftError(f"a call for the key {text} is still running; restart its worker, or set a "
                        "batch_timeout") from None
    if not row:
        raise WeftError(f"stage {stage} has no failing key {text}")
    return row[0], row[1]


def retry(stage: str, address: str, text: str) -> str:
    with reading(address) as session, session.connection.transaction():
        key, _ = _lock(session, stage, text)
        session.fetch("UPDATE weft_keys SET due = now(), pick = NULL, losses = 0, state = CASE "
                      "losses WHEN 0 THEN 'failed' ELSE 'lost' END WHERE key = %s", (key,))
    return "The key is due now."


def set_aside(stage: str, address: str, text: str) -> str:
    """No record without a readable key can succeed, so all of those are moved at once."""
    with reading(address) as session, session.connection.transaction():
        key, is_readable = _lock(session, stage, text)
        moved = 0
        while not (moved and is_readable) and session.fetch("SELECT weft_set_aside(%s, NULL)",
                                                            (key,))[0]:
            moved += 1
    return f"Moved {moved:,} record{'' if moved == 1 else 's'} to weft_failed."
