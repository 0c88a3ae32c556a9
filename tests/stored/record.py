#!/usr/bin/env python3
"""Runs earlier releases, and stores the directories that they leave behind.

usage: record.py [PATTERN...]

Records the archives that match a pattern, such as 'pipes/*-0.15', or else all missing archives.
"""

import fnmatch
import json
import os
import pathlib
import sys
import tarfile

import releases  # This makes the package `support` available.

# isort: split
import scenarios
from support import machine
from support.recordings import ATTRIBUTE, FACTS, FOLDER, MODIFIED_NS

CLUSTERS = "0.1 0.2 0.3 0.4 0.5 0.6 0.7 0.8 0.9 0.15 0.16"
# Each row has a name, a scenario with its arguments, and the releases that changed such data.
TABLE = [
    ("nodes/killed", scenarios.cluster, {}, CLUSTERS),
    ("nodes/stopped", scenarios.cluster, {"is_stopped": True}, CLUSTERS),
    ("nodes/expect", scenarios.cluster, {"expect": 3}, "0.1 0.2 0.3 0.4 0.15 0.16"),
    ("nodes/keys", scenarios.rotated_key, {}, "0.2 0.15 0.16"),
    ("nodes/destination", scenarios.destination, {}, "0.6 0.7 0.15"),
    ("nodes/archive", scenarios.full_archive, {}, "0.16"),
    ("output/finished", scenarios.finished_output, {}, "0.2 0.3 0.4 0.15 0.16"),
    ("output/committed", scenarios.unsettled_output, {"commits": True}, "0.2 0.3 0.4 0.15 0.16"),
    ("output/undecided", scenarios.unsettled_output, {"commits": False}, "0.2 0.3 0.4 0.15 0.16"),
    ("output/partitions", scenarios.partitions, {}, "0.4 0.15 0.16"),
    ("output/listed", scenarios.listed_job, {}, "0.8 0.15 0.16"),
    ("batches/c", scenarios.batches, {"language": "c"}, "0.3 0.4 0.15 0.16"),
    ("batches/python", scenarios.batches, {"language": "python"}, "0.3 0.4 0.15 0.16"),
    ("batches/partition", scenarios.batches, {"language": "python", "partition": [0, 1]},
     "0.4 0.15 0.16"),
    ("pipes/blocked", scenarios.blocked_pipe, {}, "0.3 0.4 0.15 0.16"),
    ("pipes/begun", scenarios.failing_pipe, {"is_finished": False}, "0.8 0.9 0.15 0.16"),
    ("pipes/failed", scenarios.failing_pipe, {"is_finished": True}, "0.9 0.15 0.16"),
    ("spools/taken", scenarios.taken_spool, {}, "0.3 0.4 0.15 0.16"),
    ("spools/malformed", scenarios.malformed_spool, {}, "0.4 0.15 0.16"),
    ("followers/reading", scenarios.follower, {"is_rotated": False}, "0.5 0.6 0.11 0.15 0.16"),
    ("followers/rotated", scenarios.follower, {"is_rotated": True}, "0.5 0.6 0.11 0.15 0.16"),
    ("auctions/killed", scenarios.auctions, {}, "0.12 0.13 0.15 0.16"),
    ("auctions/converting", scenarios.converting_auctions, {}, "0.13"),
    ("pickles/public", scenarios.pickles, {}, "0.10 0.15 0.16"),
]
# The archives contain these entries of the cluster's directory, and none of its logs or sockets.
KEPT = ["data[0-9]", "out", "other", "batches", "pipe", "spool", "logs", "auctions/store",
        "weft.key", "pickle", FACTS]


def describe(path, name):
    """Returns a header without an owner, so that the same files always give the same archive."""
    status = path.stat()
    header = tarfile.TarInfo(name)
    header.mode = status.st_mode & 0o777
    header.type = tarfile.DIRTYPE if path.is_dir() else tarfile.REGTYPE
    header.size = 0 if path.is_dir() else status.st_size
    header.pax_headers = {MODIFIED_NS: str(status.st_mtime_ns)}
    for attribute in sorted(os.listxattr(path)):
        if attribute.startswith("user."):
            header.pax_headers[ATTRIBUTE + attribute] = os.getxattr(path, attribute).decode()
    return header


def pack(directory, archive):
    tops = [top for pattern in KEPT for top in directory.glob(pattern)]
    archive.parent.mkdir(exist_ok=True)
    with tarfile.open(archive, "w:xz", format=tarfile.PAX_FORMAT) as tar:
        for path in sorted(path for top in tops for path in (top, *top.rglob("*"))):
            header = describe(path, str(path.relative_to(directory)))
            if header.isdir():
                tar.addfile(header)
            else:
                with path.open("rb") as content:
                    tar.addfile(header, content)


def record(archive, scenario, arguments, release):
    print(f"recording {archive.relative_to(FOLDER)}", end="")
    run = scenarios.Run(release, releases.RELEASES[release])
    run.setUp()
    try:
        facts = scenario(run, **arguments) or {}
        run.kill_nodes()
        run.path(FACTS, json.dumps({"release": run.version, **facts}, sort_keys=True))
        pack(pathlib.Path(run.cluster.dir), archive)
    finally:
        run.doCleanups()


def main(patterns):
    if machine.has("network"):
        machine.isolate_network()
    for prefix, scenario, arguments, versions in TABLE:
        for release in versions.split():
            name = f"{prefix}-{release}"
            archive = FOLDER / f"{name}.tar.xz"
            is_named = any(fnmatch.fnmatch(name, pattern) for pattern in patterns)
            if is_named or not (patterns or archive.exists()):
                record(archive, scenario, arguments, release)


if __name__ == "__main__":
    main(sys.argv[1:])
