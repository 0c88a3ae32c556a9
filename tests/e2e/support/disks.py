"""File systems that lose everything that was not synced, as a disk does in a power cut."""

import fcntl
import os
import struct
import subprocess
import unittest

from support.cluster import wait_until

NEEDS = ["e2fsprogs"]
EXT4_IOC_SHUTDOWN, WITHOUT_FLUSHING = 0x8004587D, struct.pack("I", 2)
# The journal is committed only for a sync, and a rename does not write the file's data.
OPTIONS = "loop,commit=600,noauto_da_alloc"

needs_root = unittest.skipUnless(os.geteuid() == 0, "only root can mount a file system")


class Disk:
    """An ext4 file system on a loop device, which is mounted at `path` until the test ends.

    A sync of any file commits the whole journal of ext4, so each program needs its own disk.
    Otherwise, the syncs of one program would hide a missing sync of another."""

    def __init__(self, test, path):
        self.path = path
        os.mkdir(path)
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", f"{path}.img", "64M"], check=True,
                       capture_output=True)
        if not self.mount():
            test.skipTest("loop devices are unavailable")
        test.addCleanup(self.unmount)

    def mount(self):
        command = ["mount", "-o", OPTIONS, f"{self.path}.img", self.path]
        return subprocess.run(command, check=False).returncode == 0

    def unmount(self):
        """The children of a killed program may keep their files open a little longer."""
        wait_until(f"{self.path} is unmounted", quiet=True, condition=lambda: subprocess.run(
            ["umount", self.path], capture_output=True, check=False).returncode == 0)

    def cut_power(self):
        """Discards what was not synced, and mounts the rest. Kill the disk's programs first."""
        fd = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, WITHOUT_FLUSHING)
        os.close(fd)
        self.unmount()
        if not self.mount():
            raise AssertionError(f"cannot mount {self.path} again")
