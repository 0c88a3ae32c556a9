"""Directories that earlier releases have written. tests/stored/README.md describes them."""

import contextlib
import functools
import json
import os
import pathlib
import re
import tarfile

from support import ROOT
from support.cluster import ClusterTest, wait_until
from support.files import count_lines, hidden_names, lines_in
from support.programs import Stories

FOLDER = pathlib.Path(ROOT, "tests", "stored")
FACTS = "facts.json"  # What the recorder has observed, such as the latest epoch.
STAGE = "s"
# An archive keeps these in the extended headers of each file, because tarfile would lose them.
MODIFIED_NS, ATTRIBUTE = "WEFT.mtime_ns", "SCHILY.xattr."


def records(begin, end):
    """The records that the recorded sources have sent, and that the tests continue."""
    return [b"record-%d" % number for number in range(begin, end)]


def restore(archive, directory):
    """Unpacks a recording with its modification times and attributes, and returns its facts."""
    with tarfile.open(archive) as tar:
        for member in tar:
            path = pathlib.Path(directory, member.name)
            if member.isdir():
                path.mkdir(exist_ok=True)
            else:
                path.write_bytes(tar.extractfile(member).read())
            path.chmod(member.mode)
            modified_ns = int(member.pax_headers[MODIFIED_NS])
            os.utime(path, ns=(modified_ns, modified_ns))
            for name, value in member.pax_headers.items():
                if name.startswith(ATTRIBUTE):
                    with contextlib.suppress(OSError):  # Weft does without attributes, too.
                        os.setxattr(path, name.removeprefix(ATTRIBUTE), value.encode())
    return json.loads(pathlib.Path(directory, FACTS).read_bytes())


def recorded(*patterns):
    """Decorates a method `check_X` of a Recordings class. It then runs as the test `test_X_NAME`
    for each recording that matches a pattern, with that recording's facts as its argument. CI runs
    the oldest and the newest recording of each scenario, and the release checks run the others."""
    def decorate(check):
        check.archives = []
        for pattern in patterns:
            found = sorted(FOLDER.glob(f"{pattern}.tar.xz"))
            assert found, f"no recording matches {pattern}"
            check.archives += found
        return check
    return decorate


def is_between_others(archive, archives):
    """Returns whether `archives` has both an older and a newer recording of the same scenario."""
    def parse(path):
        scenario, _, release = path.name.removesuffix(".tar.xz").rpartition("-")
        return scenario, [int(number) for number in release.split(".")]

    scenario, release = parse(archive)
    releases = [other for name, other in map(parse, archives) if name == scenario]
    return min(releases) < release < max(releases)


def with_recording(check, archive):
    @functools.wraps(check)
    def test(self):
        check(self, restore(archive, self.cluster.dir))
    return test


class Recordings:
    """A mixin for a ClusterTest, which turns the methods that are `recorded` into tests."""

    def __init_subclass__(cls):
        super().__init_subclass__()
        for name, check in list(vars(cls).items()):
            for archive in getattr(check, "archives", ()):
                suffix = re.sub(r"\W", "_", archive.name.removesuffix(".tar.xz"))
                test = with_recording(check, archive)
                test.__name__ = f"test_{name.removeprefix('check_')}_{suffix}"
                test.is_release_check = is_between_others(archive, check.archives)
                setattr(cls, test.__name__, test)


class StoredTest(Recordings, ClusterTest, Stories):
    """Nodes that start on recorded data directories, and sinks that write to `out`."""

    def setUp(self):
        super().setUp()
        self.out = self.path("out")

    def stage(self):
        return STAGE

    def await_lines(self, count, *directories):
        wait_until(f"{count} records are committed",
                   lambda: count_lines(*directories or [self.out]) >= count)

    def assert_settled(self, lines, *directories):
        """The directories contain each of the lines once, and nothing that is unfinished."""
        directories = directories or [self.out]
        self.assertCountEqual([line for path in directories for line in lines_in(path)], lines)
        self.assertEqual([name for path in directories for name in hidden_names(path)], [])
