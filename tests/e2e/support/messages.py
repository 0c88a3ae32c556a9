"""Recognizes the errors of `weft send`, which it must not print if it succeeds.

Errors and notices look alike on standard error, and a slow machine causes additional notices. The
errors are therefore taken from the calls of error_set in the sources."""

from __future__ import annotations

import functools
import pathlib
import re
from collections.abc import Sequence

from support import ROOT

FOLDERS = ("base/text", "connectors/formats", "connectors/input", "connectors/spool",
           "connectors/send")
CALL = re.compile(r'error_set\(\s*err,\s*ERR_\w+,\s*((?:"(?:[^"\\]|\\.)*"\s*)+)')
DIRECTIVE = re.compile(r"%[-.*\d]*[hlz]*[a-z]?|\\.")
PHRASE_MIN = 16  # A shorter phrase could also be a part of a notice.
# With these arguments, a command reports bad input and carries on.
TOLERANT = {"--skip-bad", "--listen"}


@functools.cache
def error_phrases() -> frozenset[str]:
    """Returns the longest fixed phrase of each error."""
    phrases = set()
    for path in (path for folder in FOLDERS for path in pathlib.Path(ROOT, folder).glob("*.c")):
        for literals in CALL.findall(path.read_text(encoding="utf-8")):
            text = re.sub(r'"\s+"', "", literals.strip())[1:-1]
            phrases.add(max(DIRECTIVE.split(text), key=len))
    assert len(phrases) > 20, "the errors cannot be found in the sources"
    return frozenset(phrase for phrase in phrases if len(phrase) >= PHRASE_MIN)


def check_no_error(command: Sequence[object], said: str | bytes) -> None:
    """Fails if a command that has exited with 0 has printed an error of its own. A sink may
    quote the error of a source, so it is not checked."""
    if not said or "send" not in command or not TOLERANT.isdisjoint(command):
        return
    text = said if isinstance(said, str) else said.decode(errors="replace")
    if any(phrase in text for phrase in error_phrases()):
        raise AssertionError(f"{command} succeeds, but prints an error:\n{text}")
