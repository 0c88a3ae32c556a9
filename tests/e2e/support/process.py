"""Child processes, and signals that fail a test if they come too late."""

import os
import pathlib
import signal
import subprocess

EXIT_S = 60


class AlreadyExited(AssertionError):
    """A fault was aimed at a process that was no longer running."""


class Process(subprocess.Popen):
    """Use `kill` to inject a crash, and `end` to clean up."""

    def kill(self):
        """Sends SIGKILL, and fails unless the process dies of it."""
        was_running = self.poll() is None
        self.end()
        if not was_running or self.returncode != -signal.SIGKILL:
            raise AlreadyExited(f"{self.args} exited with {self.returncode} before it was killed")

    def end(self):
        super().kill()
        self.wait(EXIT_S)


def is_running(pid):
    """Returns whether any thread of a process is left. A process is shown as a zombie once its
    main thread has exited, although its other threads may still hold its sockets and locks."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return False
    state, threads = fields[0], int(fields[17])
    return state != b"Z" or threads > 1


def children(pid: int) -> list[int]:
    """Returns the children of a process's main thread, the oldest first."""
    return list(map(int, pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_bytes().split()))


def mappings(pid: int, name: str) -> int:
    """Returns how many ranges of a process's memory belong to a file with `name` in its path."""
    return pathlib.Path(f"/proc/{pid}/maps").read_text(encoding="utf-8").count(name)


def areas(pid: int) -> int:
    """Returns how many areas of shared memory a node or its program has mapped."""
    return mappings(pid, "weft-area")


def freeze(process):
    """Sends SIGSTOP to a child process, and waits until all of its threads have stopped. They keep
    running until one thread has handled the signal, which a busy processor or disk can delay."""
    process.send_signal(signal.SIGSTOP)
    if process.returncode is None:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    if process.poll() is not None:
        raise AlreadyExited(f"{process.args} exited with {process.returncode} before it was frozen")
