"""PostgreSQL and PgBouncer for tests and benchmarks: Debian's programs, which `./dev test` unpacks.

psycopg is imported only when it is used, because CMake lists the tests before it is fetched."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time

from support import PYTHON_LIBRARY, ROOT
from support.machine import program
from support.ports import free_port

# tests/install/oldest-python replaces the pinned packages with older ones.
PACKAGES = os.environ.get("TESTED_PACKAGES", "build/psycopg:build/orms").split(":")
PYTHONPATH = [PYTHON_LIBRARY, *(os.path.join(ROOT, folder) for folder in PACKAGES)]
USER, PASSWORD, DATABASE = "weft", "s3cret-word", "shop"
START_S = 60
# Both servers refuse to run as root. They get another user id, but keep root's access to files,
# because the source tree and the test's directory may be closed to other users.
NOBODY = 65534
NOT_AS_ROOT = [] if os.geteuid() != 0 else [
    "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups",
    "--securebits=+no_setuid_fixup", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]

sys.path[:0] = PYTHONPATH


def empty_data_directory():
    """Returns a directory that initdb has made once for this user and this installation, because
    copying it is several times faster. Tests that start together may each run initdb."""
    installed_ns = os.stat(program("initdb")).st_mtime_ns
    parent = os.path.join(ROOT, "build", "empty-databases")
    path = os.path.join(parent, f"{os.geteuid()}-{installed_ns}")
    if os.path.exists(path):
        return path
    os.makedirs(parent, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=parent) as scratch:
        data = os.path.join(scratch, "data")
        subprocess.run([*NOT_AS_ROOT, program("initdb"), "--no-sync", "--username", USER,
                        "--encoding", "UTF8", "--locale", "C", data],
                       capture_output=True, check=True, timeout=4 * START_S)
        with open(os.path.join(data, "pg_hba.conf"), "w", encoding="ascii") as rules:
            rules.write("local all all trust\nlocal replication all trust\n"
                        "host all all all scram-sha-256\n")
        with contextlib.suppress(OSError):  # Another test has finished first.
            os.rename(data, path)
    return path


class Server:
    """A process that accepts connections at `port`. `launcher` starts it on another host."""

    def __init__(self, parent, host, launcher):
        self.dir = tempfile.mkdtemp(prefix=f"{type(self).__name__.lower()}-", dir=parent)
        self.host = host
        self.port = free_port()
        self.launcher = list(launcher)
        self.process = None

    def url(self, database=DATABASE, user=USER, password=PASSWORD, port=None):
        return f"postgresql://{user}:{password}@{self.host}:{port or self.port}/{database}"

    def connect(self, database=DATABASE, **options):
        """Returns a connection in autocommit mode. It uses the Unix socket, so it works from any
        network namespace."""
        import psycopg
        return psycopg.connect(host=self.dir, port=self.port, dbname=database, user=USER,
                               password=PASSWORD, **{"autocommit": True, **options})

    def query(self, statement, values=None, database=DATABASE):
        """Runs a statement on a new connection, and returns its rows if it has any."""
        with self.connect(database) as connection:
            cursor = connection.execute(statement, values)
            return cursor.fetchall() if cursor.description else None

    def value(self, statement, values=None):
        return self.query(statement, values)[0][0]

    def log(self):
        with open(os.path.join(self.dir, "log"), encoding="utf-8", errors="replace") as log:
            return log.read()

    def _start(self, *command):
        import psycopg
        with open(os.path.join(self.dir, "log"), "ab") as log:
            self.process = subprocess.Popen([*self.launcher, *NOT_AS_ROOT, *command], cwd=self.dir,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until = time.monotonic() + START_S
        while True:
            try:
                self.query("SELECT", database="postgres")
                return self
            except psycopg.OperationalError:
                if self.process.poll() is not None or time.monotonic() > until:
                    raise AssertionError(f"{command[0]} has not started:\n{self.log()}") from None
                time.sleep(0.05)

    def _end(self, number):
        if self.process is not None:
            self.process.send_signal(number)
            self.process.wait(START_S)


class Postgres(Server):
    """A server with its data in a new directory below `parent`. Its superuser USER needs PASSWORD
    over TCP. The server is started by `start`."""

    def __init__(self, parent, host="127.0.0.1", launcher=(), **settings):
        super().__init__(parent, host, launcher)
        self.data = os.path.join(self.dir, "data")
        self.settings = {"listen_addresses": host, "unix_socket_directories": self.dir,
                         "port": self.port, **settings}

    def start(self):
        """Creates the data directory and DATABASE if they do not exist yet."""
        is_new = not os.path.exists(self.data)
        if is_new:
            subprocess.run(["cp", "--archive", empty_data_directory(), self.data], check=True)
        elif NOT_AS_ROOT:  # The test may have copied the directory.
            os.chown(self.data, NOBODY, NOBODY)
        self._start(program("postgres"), "-D", self.data,
                    *(f"--{name}={value}" for name, value in self.settings.items()))
        if is_new:
            self.query(f"ALTER USER {USER} PASSWORD '{PASSWORD}'", database="postgres")
            self.query(f"CREATE DATABASE {DATABASE}", database="postgres")
        return self

    def stop(self):
        """Shuts the server down in the mode `fast`."""
        self._end(signal.SIGINT)

    def crash(self):
        """Ends all of the server's processes at once. Whatever they have not written is lost."""
        self._end(signal.SIGQUIT)

    close = crash


class PgBouncer(Server):
    """A pool in transaction mode in front of a running Postgres."""

    def __init__(self, parent, postgres, host="127.0.0.1", launcher=(), **settings):
        super().__init__(parent, host, launcher)
        settings = {"listen_addr": host, "listen_port": self.port, "unix_socket_dir": self.dir,
                    "pool_mode": "transaction", "auth_type": "scram-sha-256", "auth_file": "users",
                    "server_round_robin": 1, "server_login_retry": 1, **settings}
        with open(os.path.join(self.dir, "users"), "w", encoding="ascii") as users:
            users.write(f'"{USER}" "{PASSWORD}"\n')
        with open(os.path.join(self.dir, "pgbouncer.ini"), "w", encoding="utf-8") as file:
            file.write(f"[databases]\n* = host={postgres.dir} port={postgres.port}\n[pgbouncer]\n")
            file.writelines(f"{name} = {value}\n" for name, value in settings.items())

    def start(self):
        return self._start(program("pgbouncer"), "pgbouncer.ini")

    def close(self):
        self._end(signal.SIGKILL)
