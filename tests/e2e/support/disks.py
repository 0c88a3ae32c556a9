"""Disks that are small, that are slow, or that lose what was not synced, as in a power cut."""

import contextlib
import fcntl
import functools
import os
import pathlib
import struct
import subprocess

from support.cluster import wait_until
from support.machine import isolate_mounts

EXT4_IOC_SHUTDOWN, WITHOUT_FLUSHING = 0x8004587D, struct.pack("I", 2)
# The journal is committed only for a sync, and a rename does not write the file's data.
OPTIONS = "commit=600,noauto_da_alloc"


@functools.cache
def reserve_loop_devices():
    """The kernel adds loop devices on demand, but they appear only in a devtmpfs. A container has
    a copy of /dev, usually with eight of them, so there the tests take turns until they exit."""
    with open("/proc/self/mounts", encoding="utf-8") as mounts:
        if not any(line.split()[1:3] == ["/dev", "devtmpfs"] for line in mounts):
            with contextlib.suppress(OSError):
                fcntl.flock(os.open("/dev/loop-control", os.O_RDONLY), fcntl.LOCK_EX)


def image_of(fd):
    """Returns the image of the loop device that holds the open file, or None for other devices."""
    device = os.fstat(fd).st_dev
    path = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
    return path.read_text(encoding="utf-8").rstrip("\n") if path.exists() else None


class Disk:
    """An ext4 file system on a loop device, which is mounted at `path` until the test ends.

    A sync of any file commits the whole journal of ext4, so each program needs its own disk.
    Otherwise, the syncs of one program would hide a missing sync of another.

    A loop device has no cache that it could lose, so a direct write survives without a sync. With
    sectors of 4096 bytes, a node has to write its log through the page cache instead."""

    def __init__(self, test, path, sector_bytes=4096):
        self.path = path
        self.sector_bytes = sector_bytes
        os.mkdir(path)
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", f"{path}.img", "64M"], check=True,
                       capture_output=True)
        reserve_loop_devices()
        # A namespace that another test creates would otherwise copy this mount, and keep the file
        # system alive after its power was cut.
        isolate_mounts()
        self.mount()
        test.addCleanup(self.unmount)

    def mount(self):
        command = ["losetup", "--find", "--show", "--sector-size", str(self.sector_bytes)]
        device = subprocess.check_output([*command, f"{self.path}.img"], text=True).strip()
        try:
            subprocess.run(["mount", "-o", OPTIONS, device, self.path], check=True)
        finally:
            # The kernel defers this until the file system is unmounted.
            subprocess.run(["losetup", "--detach", device], check=True)

    def unmount(self):
        """The children of a killed program may keep their files open a little longer."""
        wait_until(f"{self.path} is unmounted", quiet=True, condition=lambda: subprocess.run(
            ["umount", self.path], capture_output=True, check=False).returncode == 0)

    def cut_power(self):
        """Discards what was not synced, and mounts the rest. Kill the disk's programs first."""
        fd = os.open(self.path, os.O_RDONLY)
        try:
            # If the disk is not mounted, this directory belongs to the machine's own file system.
            if image_of(fd) != os.path.realpath(f"{self.path}.img"):
                raise AssertionError(f"{self.path} is not on the test's own loop device")
            fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, WITHOUT_FLUSHING)
        finally:
            os.close(fd)
        self.unmount()
        self.mount()


def on_small_disk(path, size):
    """Returns a launcher that gives its command a file system at `path` with `size` free bytes.
    Deleting the file `filler` there frees another mebibyte."""
    os.mkdir(path)
    return ["unshare", "--map-root-user", "--mount", "sh", "-ec",
            f'mount -t tmpfs -o size={size + 2**20} small "$0"; '
            f'head -c {2**20} /dev/zero > "$0/filler"; exec "$@"', path]


def slow_syncs(seconds):
    """A launcher that delays every sync. The leak checker does not work in a traced process."""
    options = os.environ.get("ASAN_OPTIONS", "") + ":detect_leaks=0"
    return ["env", f"ASAN_OPTIONS={options}", "strace", "-D", "-f", "--seccomp-bpf",
            "-o", "/dev/null", "-e", "trace=fsync,fdatasync",
            "-e", f"inject=fsync,fdatasync:delay_enter={int(seconds * 1e6)}"]
