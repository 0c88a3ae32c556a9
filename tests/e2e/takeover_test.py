"""One owner for a directory: locks, takeovers by a standby, and workers that were replaced."""

import fcntl
import os
import select
import subprocess
import sys
import unittest

from support import ROOT
from support.cluster import ClusterTest, agree, wait_until

sys.path.insert(0, os.path.join(ROOT, "clients", "python", "src"))
import weft  # noqa: E402


def is_locked(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(fd)
    return False


class Locks(ClusterTest):
    """A worker on another machine holds only the lock file, as far as this machine can see. A
    worker of release 0.4 holds only the directory."""

    def setUp(self):
        super().setUp()
        self.node = self.cluster.node(1, **{"node.data_dir": self.path("data")}).start()
        agree([self.node], (1,))

    def hold(self, path):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        fd = os.open(path, os.O_RDONLY | (0 if os.path.isdir(path) else os.O_CREAT))
        self.addCleanup(os.close, fd)
        fcntl.flock(fd, fcntl.LOCK_EX)
        return fd

    def check_takeover(self, fd, directory, lock):
        marker = os.path.join(os.path.dirname(lock), ".s.0-of-1.partition")
        self.assertFalse(os.path.exists(marker))
        fcntl.flock(fd, fcntl.LOCK_UN)
        wait_until("the standby has taken over", lambda: os.path.exists(marker))
        self.assertEqual((is_locked(directory), is_locked(lock)), (True, True))

    def test_python_waits_for_either_lock_and_takes_both(self):
        for name, held in (("a", ".lock"), ("b", "")):
            directory = self.path(name)
            fd = self.hold(os.path.join(directory, held))
            with weft.connect(self.node.socket).batches("s", directory, None, 0, 0.2,
                                                        partition=(0, 1)) as batches:
                wait_until("it waits", lambda: b"a standby" in self.node.run("info").stdout)
                self.assertRaisesRegex(TimeoutError, "a standby", next, batches)
                self.check_takeover(fd, directory, os.path.join(directory, ".lock"))
            wait_until("it has gone", lambda: b"a standby" not in self.node.run("info").stdout)

    def test_recv_waits_for_either_lock_and_takes_both(self):
        for name, held in (("a", ".weft/.lock"), ("b", "")):
            directory = self.path(name)
            fd = self.hold(os.path.join(directory, held))
            with self.node.spawn("recv", "s", "--commit-to", directory, "--partition", "0/1",
                                 stderr=subprocess.PIPE) as recv:
                try:
                    self.assertTrue(select.select([recv.stderr], [], [], 30)[0])
                    self.assertIn(b"waiting for the worker that is using", recv.stderr.readline())
                    self.check_takeover(fd, directory, os.path.join(directory, ".weft/.lock"))
                finally:
                    recv.kill()


if __name__ == "__main__":
    unittest.main()
