"""The manual's SQLite example loses no order when its disks lose what was not synced."""

import contextlib
import fcntl
import os
import sqlite3
import struct
import subprocess
import sys
import unittest

from support import ROOT
from support.cluster import ClusterTest

NEEDS = ["e2fsprogs"]
EXT4_IOC_SHUTDOWN, WITHOUT_FLUSHING = 0x8004587D, struct.pack("I", 2)


@unittest.skipUnless(os.geteuid() == 0, "only root can mount a file system")
class SqliteExample(ClusterTest):
    def mount(self, path):
        if subprocess.run(["mount", "-o", "loop,commit=600", f"{path}.img", path]).returncode != 0:
            self.skipTest("loop devices are unavailable")

    def new_disk(self, name):
        path = self.path(name)
        os.mkdir(path)
        subprocess.run(["mkfs.ext4", "-q", f"{path}.img", "16M"], check=True, capture_output=True)
        self.mount(path)
        self.addCleanup(subprocess.run, ["umount", path])
        return path

    def cut_power(self, path):
        fd = os.open(path, os.O_RDONLY)
        fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, WITHOUT_FLUSHING)
        os.close(fd)
        subprocess.run(["umount", path], check=True)
        self.mount(path)

    def test_transaction_is_on_disk_when_its_batch_is_deleted(self):
        (node,) = self.cluster.start(1, **{"node.data_dir": self.path("data")})
        home = self.new_disk("home")
        os.mkdir(self.path("batches"))
        os.symlink(self.path("batches"), f"{home}/orders.batches")
        worker = subprocess.Popen(
            [sys.executable, "-B", os.path.join(ROOT, "docs/examples/totals.py")], cwd=home,
            env={**os.environ, "WEFT_NODE_SOCKET": node.socket,
                 "PYTHONPATH": os.path.join(ROOT, "clients/python/src")})
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        node.run("send", "orders", "--csv", "--key-field", "customer", "--name", "first",
                 input=b"customer,cents\nada,7\n").check_returncode()
        self.assertEqual(worker.wait(60), 0)

        self.cut_power(home)
        with contextlib.closing(sqlite3.connect(f"{home}/totals.db")) as db:
            self.assertEqual(db.execute("SELECT * FROM totals").fetchall(), [("ada", 7)])


if __name__ == "__main__":
    unittest.main()
