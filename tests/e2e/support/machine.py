"""The probe that decides which tests this machine can run.

A test or its class declares what it needs, as in `@needs("hosts", "postgresql")`. `./dev test`
fetches the tools for those needs, and the runner skips a test if one of them is still unmet. A
probe tries the operation itself, because being root proves little in a container.
"""

import ctypes
import dataclasses
import functools
import glob
import os
import pathlib
import shlex
import shutil
import subprocess
import sys

from support import ROOT
from support.released import V0_16

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x20000, 0x10000000, 0x40000000
PYTHON = shlex.quote(sys.executable)
# The folders below build/ into which `./dev test` unpacks programs.
UNPACKED = ["*/usr/*bin", "postgresql-*/usr/lib/postgresql/*/bin", "duckdb/duckdb_cli", "flask/bin"]


@dataclasses.dataclass
class Need:
    what: str  # Completes the sentence "The test needs ...".
    probe: str  # A shell command that succeeds if the need is met. It runs in the source tree.
    tool: str = ""  # The argument for `need_tool` in ./dev, if anything has to be fetched.


NEEDS = {
    "namespaces": Need(
        "permission to create user namespaces",
        "unshare --map-root-user --net --mount --pid --fork --mount-proc "
        "sh -c 'ip link set lo up && mount -t tmpfs none /run'"),
    "mounts": Need("root with permission to mount file systems",
                   "unshare --mount mount -t tmpfs none /run"),
    "network": Need("root with permission to create networks", "unshare --net ip link set lo up"),
    "hosts": Need(
        "root with permission to create networks with bridges and firewalls",
        "unshare --net --mount sh -c 'ip link add type bridge && ip link add type veth && "
        "nft add table inet probe'"),
    "disks": Need("root with permission to mount loop devices",
                  "unshare --mount test -w /dev/loop-control && command -v mkfs.ext4", "e2fsprogs"),
    "users": Need("root, to become another user",
                  "setpriv --reuid 45671 --regid 45671 --clear-groups true"),
    "ptrace": Need("root with permission to inspect any process",
                   "setpriv --inh-caps +sys_ptrace --ambient-caps +sys_ptrace "
                   "grep -q '^CapAmb:.*[1-9a-f]' /proc/self/status"),
    "xattrs": Need("extended attributes in the directory for temporary files",
                   f"{PYTHON} -c \"import os, tempfile; file = tempfile.TemporaryFile(); "
                   "os.setxattr(file.fileno(), 'user.probe', b'')\""),
    "leases": Need("temporary files on a local file system, whose leases reveal all writers",
                   "stat -f -c %T \"${TMPDIR:-/tmp}\" | "
                   "grep -qE '^(ext|xfs|btrfs|zfs|f2fs|tmpfs|overlay)'"),
    V0_16: Need("the git history, to build release 0.16", f"git cat-file -e {V0_16}", "weft-0.16"),
    "aegis": Need("a libsodium with AEGIS, and a processor with AES instructions",
                  "test -e build/aegis/libsodium.so && grep -qw aes /proc/cpuinfo", "aegis"),
    "strace": Need("strace, and permission to use it", "strace -o /dev/null true", "strace"),
    "postgresql": Need("PostgreSQL, PgBouncer and psycopg",
                       "command -v initdb && command -v pgbouncer && test -d build/psycopg",
                       "postgresql"),
    "prometheus": Need("Prometheus", "command -v prometheus && command -v promtool", "prometheus"),
    "browser": Need("Chromium and its driver", "command -v chromedriver", "chromium-driver"),
    "asyncio": Need("uvloop, FastAPI and uvicorn", "test -d build/asyncio", "asyncio"),
    "pytest": Need("pytest", "test -d build/pytest", "pytest"),
    "flask": Need("Flask and Gunicorn", "test -d build/flask", "flask"),
    "http_clients": Need("requests and httpx", "test -d build/http-clients", "http-clients"),
    "python_servers": Need("gevent, eventlet and uWSGI", "test -d build/python-servers",
                           "python-servers"),
    "orms": Need("SQLAlchemy, Alembic and Django", "test -d build/orms", "orms"),
    "readers": Need("polars, pyarrow, pandas and DuckDB", "test -d build/readers", "readers"),
    "nodejs": Need("Node.js 18 or newer", "node --eval fetch", "nodejs"),
    "locales": Need("the sources of locales", "test -e /usr/share/i18n/locales/de_DE", "locales"),
    "libsqlite3": Need("the headers of SQLite", "pkg-config --exists sqlite3"),
    **{name: Need(f"the program {name}", f"command -v {name}", name)
       for name in ("curl", "duckdb", "g++", "logrotate", "nginx", "pv", "sqlite3")},
}


def needs(*names):
    """Decorates a test, or a class together with its subclasses, with keys of NEEDS."""
    assert set(names) <= set(NEEDS), names

    def decorate(test):
        test.declared_needs = {*names, *vars(test).get("declared_needs", ())}
        return test
    return decorate


def release_check(method):
    """Decorates a variant of another test, which then runs only before a release (listing.py)."""
    method.is_release_check = True
    return method


def method_of(test):
    return getattr(test, test.id().rpartition(".")[2])


def needs_of(test):
    """Returns the needs of a TestCase: those of its method, its class and all base classes,
    and the release in its attribute `release`."""
    declared = {name for owner in (method_of(test), *type(test).__mro__)
                for name in getattr(owner, "declared_needs", ())}
    return declared | ({getattr(test, "release", None)} & {V0_16})


def search_path():
    """Returns a value for PATH that includes the unpacked programs."""
    build = glob.escape(f"{ROOT}/build")
    unpacked = [folder for pattern in UNPACKED for folder in glob.glob(f"{build}/{pattern}")]
    return os.pathsep.join([*unpacked, os.environ["PATH"], "/usr/sbin", "/sbin"])


def program(name):
    found = shutil.which(name, path=search_path())
    if found is None:
        raise AssertionError(f"there is no {name}; ./dev test fetches it for a test that needs it")
    return found


@functools.cache
def has(name):
    return subprocess.run(NEEDS[name].probe, shell=True, cwd=ROOT, capture_output=True,
                          env={**os.environ, "PATH": search_path()}, check=False).returncode == 0


def can_run(names):
    """Returns whether all these needs are met. Otherwise reports a skipped test."""
    for name in sorted(names):
        if not has(name):
            report_skip(f"the test needs {NEEDS[name].what}")
            return False
    return True


def report_skip(reason):
    """tests/summary.awk counts these lines."""
    print(f"\nskipped because {reason}", flush=True)


def unshare(flag):
    if ctypes.CDLL(None, use_errno=True).unshare(flag) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a namespace")


def isolate_user():
    """Makes this process root in a user namespace of its own."""
    maps = {"setgroups": "deny", "uid_map": f"0 {os.geteuid()} 1", "gid_map": f"0 {os.getegid()} 1"}
    unshare(CLONE_NEWUSER)
    for name, text in maps.items():
        pathlib.Path("/proc/self", name).write_text(text, encoding="ascii")


def isolate_network():
    """Gives this process and its future children a loopback interface of their own."""
    unshare(CLONE_NEWNET)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


@functools.cache
def isolate_mounts():
    """Hides all later mounts of this process and its children from the rest of the machine."""
    unshare(CLONE_NEWNS)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
