"""Makes the program exit with 1 if records may have been lost without its knowledge.

An exit function cannot set the exit code, and `os._exit` there would skip other exit functions and
leave files unflushed. Python clears the module `sys` after all others, so an object that only `sys`
refers to can end the process when the program has nothing left to do."""

from __future__ import annotations

import os
import sys


class _Losses:
    def __init__(self) -> None:
        # These are stored, because modules may have been cleared when they are needed.
        self._write, self._exit, self._streams = os.write, os._exit, (sys.stdout, sys.stderr)
        self._messages = losses

    def __del__(self) -> None:
        if self._messages:
            try:
                self._write(2, "".join(self._messages.values()).encode(errors="replace"))
                for stream in self._streams:
                    if stream is not None and not stream.closed:
                        stream.flush()
            finally:
                self._exit(1)


def exit_if_lost() -> None:
    """Ends the process at once if there is a loss."""
    _Losses()


# The lines to print at exit. A source removes its own if the program still closes it.
losses: dict[object, str] = {}
vars(sys)["_weft_losses"] = _Losses()
os.register_at_fork(after_in_child=losses.clear)
