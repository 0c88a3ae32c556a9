"""Connects to the user's database, creates the tables, and classifies its errors."""

from __future__ import annotations

import contextlib
import hashlib
import importlib.resources
import itertools
import logging
import math
import os
import re
import socket
import time
import weakref
from typing import TYPE_CHECKING, Any, Callable, Iterator, Optional, Sequence, TypeVar, Union

import psycopg
from psycopg import conninfo, errors, pq
from psycopg.rows import tuple_row

from .._protocol import WeftError, text_of
from .._streams.processes import left_to_parent

if TYPE_CHECKING:
    from typing_extensions import TypeAlias

FORMAT = 1  # The version of the tables in the folder schema.
# The revision of the script in that folder. Workers of the previous release may share the tables,
# so a revision must keep the signatures of the functions that they call.
REVISION = 3
REVISION_MIN = 2  # A worker that cannot upgrade the tables can work with this revision.
_SCRIPTS = ("tables", "storing", "batches", "queues", "keys", "operators", "plans")
SERVER_VERSION_MIN = 140000
ERROR_CHARACTERS = 2000  # A longer error is truncated in reports and in the table weft_failed.
PASSWORD_S = 20.0  # A password that is rejected for this long ends the worker.
# These parameters make a connection fail within about ten seconds if the server's machine vanishes.
DEFAULTS = {"connect_timeout": "5", "keepalives_idle": "5", "keepalives_interval": "1",
            "keepalives_count": "4", "tcp_user_timeout": "9000",
            "fallback_application_name": "weft"}
# A lost connection, a deadlock or serialization failure, a lack of resources, a shutdown, and the
# timeouts for a transaction, a lock and a statement.
_TEMPORARY_STATES = ("08", "40", "53", "57P", "25P03", "25P04", "55P03", "57014")
# A replica rejects a write with the first state, and SET TRANSACTION READ WRITE with the second.
_REPLICA_STATES = ("25006", "0A000")
# libpq reports no SQLSTATE for a rejected connection, so its cause is known only by its text.
_FULL_OR_STANDBY = ("too many", "connection slots", "no more connections", "read-only", "standby")
_WRONG_PASSWORD = ("authentication failed", "no password supplied")
# A copy that was made with pg_dump or from a template has the same id, but other OIDs.
_IDENTIFY = """
    SELECT hashtextextended(min(id::text) || min(tableoid) || ' ' ||
        (SELECT oid FROM pg_database WHERE datname = current_database()), 0),
        (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = 'weft_format'::regclass),
        left(min(id::text), 18)
    FROM weft_format"""
_REVISION = """
    SELECT coalesce(max(coalesce((to_jsonb(u) ->> 'revision')::integer, 1)), 0)
    FROM weft_upgrade u WHERE batches = 'weft_batches'::regclass"""
_HOW_TO_UPGRADE = ("have their owner run "
                   '`python3 -m weft.postgres | psql -v ON_ERROR_STOP=1 "$DATABASE_URL"`')
# libpq would take a password with an unescaped "@" or "/" for a part of the name of the host or
# the database, which appear in messages and reports.
_AMBIGUOUS_URL = re.compile(r"postgres(ql)?://[^@/]*[@/][^?]*@")

Connection: TypeAlias = psycopg.Connection[Any]
Address = Union[str, Callable[[], Connection]]
_Result = TypeVar("_Result")

_log = logging.getLogger("weft")


def read_schema() -> str:
    folder = importlib.resources.files(__package__) / "schema"
    return "\n".join((folder / f"{name}.sql").read_text(encoding="utf-8") for name in _SCRIPTS)


def causes(error: Optional[BaseException]) -> Iterator[BaseException]:
    """Yields the error, and the errors that it wraps. Functions and libraries often raise their own
    exception while they handle an error of the database or a socket, without naming a cause."""
    found = [] if error is None else [error]
    for each in itertools.islice(found, 1000):
        yield each
        members = getattr(each, "exceptions", ())  # An exception group has a tuple of them.
        inner = [each.__cause__, each.__context__, *(members if type(members) is tuple else ())]
        found += {id(one): one for one in inner if isinstance(one, BaseException)}.values()


def has_state(error: BaseException, prefixes: Union[str, tuple[str, ...]]) -> bool:
    return any(isinstance(cause, psycopg.Error) and (cause.sqlstate or "").startswith(prefixes)
               for cause in causes(error))


def is_temporary_in_call(error: BaseException, kinds: tuple[type[Exception], ...]) -> bool:
    return has_state(error, _TEMPORARY_STATES) or any(
        isinstance(cause, kinds) for cause in causes(error))


def is_temporary(error: psycopg.Error) -> bool:
    """Classifies an error of one of the library's own statements. These statements may also meet a
    server that has become a read-only replica."""
    return (isinstance(error, psycopg.OperationalError)
            or has_state(error, _TEMPORARY_STATES + _REPLICA_STATES))


def check_isolation(level: str) -> None:
    """Calls run in READ COMMITTED, where a function that relies on more would lose updates."""
    level = level.upper().replace("_", " ")
    if level in ("REPEATABLE READ", "SERIALIZABLE"):
        raise WeftError(f"the connection has the isolation level {level}, but Weft's calls need "
                        "READ COMMITTED; give the worker a connection, engine or alias whose "
                        "isolation_level is READ COMMITTED, and let the function lock the rows "
                        "that it reads before it changes them")


def _parse(address: str) -> dict[str, Any]:
    address = re.sub(r"^postgresql\+psycopg://", "postgresql://", address)
    if scheme := re.match(r"(?!postgres(ql)?:)([\w+]+)://", address):
        raise ValueError(f"database begins with {scheme[0]}, but Weft needs PostgreSQL and psycopg "
                         "3; use postgresql:// or postgresql+psycopg://")
    try:
        if not _AMBIGUOUS_URL.match(address):
            return dict(conninfo.conninfo_to_dict(address))
    except psycopg.Error as error:  # The rest of the error's text may quote the password.
        if option := re.search(r'invalid (?:URI query parameter:|connection option) "([\w.-]+)"',
                               str(error)):
            raise ValueError(f"database has the option {option[1]}, which libpq does not know; "
                             "remove it") from None
    raise ValueError("database is not a valid connection string, such as "
                     "postgresql://user:password@host/name; in the parts of a URL, write @ as %40, "
                     "/ as %2F and % as %25")


class Database:
    """The user's database. All threads of a worker share this object."""

    def __init__(self, address: Address, may_alter: bool = True) -> None:
        self._parameters: dict[str, Any] = {}
        if isinstance(address, str):
            self._parameters = {**DEFAULTS, **_parse(address)}
            if "," in self._parameters.get("host", ""):
                self._parameters.setdefault("target_session_attrs", "read-write")
        elif not callable(address):
            raise TypeError("database must be a connection string, or a function that returns a "
                            f"new connection, and not {type(address).__name__}")
        self._address = address
        self._password = self._parameters.get("password", "")
        self._may_alter = may_alter
        self.tables_id = 0  # This is 0 until the worker has connected to the tables.
        self.location = 0  # A hash of the tables' host, port, database and schema.
        self._lineage = ""  # All copies of the tables share this text.
        self._has_tried_upgrade = False
        self._password_deadline = math.inf
        self._has_connected = False
        self._returned: weakref.WeakSet[Connection] = weakref.WeakSet()
        self._set_name(*(self._parameters.get(key, "") for key in ("host", "port", "dbname")))

    def _set_name(self, host: str, port: object, name: str) -> None:
        self._host = host
        self.name = f"postgresql://{host}{f':{port}' if port else ''}/{name}"

    @property
    def identity(self) -> str:
        return f"{self.location}/{self._lineage}"

    def succeeds(self, identity: str) -> bool:
        """Returns True if these tables are in the place of the identified ones, or are a copy."""
        location, _, lineage = identity.partition("/")
        return location == str(self.location) or lineage == self._lineage

    def describe(self, error: BaseException) -> str:
        """Returns the text of an error on one line, without the password."""
        text = error.diag.message_primary if isinstance(error, psycopg.Error) else None
        text = text or text_of(error)
        if isinstance(error, psycopg.OperationalError):  # libpq indents its general advice.
            text = " ".join(line for line in text.split("\n") if not line.startswith("\t"))
            # Early versions of psycopg 3.2 pass on the resolver's error without the host.
            if text.startswith("[Errno -") and self._host:
                text = f"failed to resolve host {self._host!r}: {text}"
        text = text.replace(self._password, "***") if self._password else text
        return " ".join(text[:ERROR_CHARACTERS].split())

    def _explain(self, error: psycopg.Error) -> str:
        hint = f" ({error.diag.message_hint})" if error.diag.message_hint else ""
        return self.describe(error) + hint

    def failure(self, error: psycopg.Error) -> WeftError:
        return WeftError(f"cannot use {self.name}: {self._explain(error)}")

    def connect(self) -> Connection:
        """Returns a new connection, which must be passed to `prepare`."""
        try:
            connection = self._connect() if self._has_connected else self._connect_first()
        except psycopg.OperationalError as error:
            # A restart may bring a new password. A worker outlasts any other refusal, such as
            # that of a database that is being restored.
            is_wrong = any(text in str(error) for text in _WRONG_PASSWORD)
            deadline = min(self._password_deadline, time.monotonic() + PASSWORD_S)
            self._password_deadline = deadline if is_wrong else math.inf
            if is_wrong and time.monotonic() >= deadline:
                raise self.failure(error) from error
            raise
        self._password_deadline = math.inf
        return connection

    def prepare(self, connection: Connection) -> None:
        """Puts a new connection into autocommit mode, and makes sure that the tables exist."""
        info = connection.info
        self._password = info.password or self._password
        self._set_name(info.host, info.port, info.dbname)
        self._has_connected = True
        if info.parameter_status("client_encoding") == "SQL_ASCII":  # Texts would arrive as bytes.
            raise WeftError(f"the connection to {self.name} has the encoding SQL_ASCII; add "
                            "client_encoding=UTF8 to its parameters")
        connection.commit()  # The user's function may have left a transaction open.
        connection.autocommit = True
        connection.prepare_threshold = None  # PgBouncer may not support prepared statements.
        if self._may_alter:
            chosen = connection.isolation_level
            check_isolation(chosen.name if chosen else
                            fetch(connection, "SHOW default_transaction_isolation")[0])
        self._check_tables(connection)

    def _connect(self) -> Connection:
        if isinstance(self._address, str):
            return psycopg.connect(**self._parameters)
        connection = self._address()
        if not isinstance(connection, psycopg.Connection):
            raise TypeError("the database function must return a psycopg.Connection, and not "
                            f"{type(connection).__name__}")
        if connection in self._returned:
            raise WeftError("the database function has returned the same connection twice; it must "
                            "open a new connection for each call")
        self._returned.add(connection)
        return connection

    def _connect_first(self) -> Connection:
        """A server that is running and rejects the first connection will not change its mind. The
        second attempt rules out that the server has only just finished starting."""
        for _ in range(2):
            try:
                return self._connect()
            except psycopg.OperationalError as error:
                if not _is_rejected(error):
                    raise
                rejection = error
        raise self.failure(rejection) from rejection

    def _check_tables(self, connection: Connection) -> None:
        if connection.info.server_version < SERVER_VERSION_MIN:
            raise WeftError(f"{self.name} runs PostgreSQL {connection.info.server_version // 10000}"
                            f", but Weft needs version {SERVER_VERSION_MIN // 10000} or later")
        # A copy that was made with pg_dump --schema-only has the table, but not its row.
        if (fetch(connection, "SELECT to_regclass('weft_format')::text")[0] is None
                or not fetch(connection, "SELECT 1 FROM weft_format")):
            self._create_tables(connection)
        self._upgrade_tables(connection)
        tables_id, schema, self._lineage = fetch(connection, _IDENTIFY)
        self.location = _location_of(connection.info, schema)
        self.tables_id = tables_id % (1 << 52) or 1

    def _read_revision(self, connection: Connection) -> int:
        """Returns 0 for the tables of release 0.6 or earlier, even restored ones."""
        version, has_revision = fetch(
            connection, "SELECT max(version), to_regclass('weft_upgrade') IS NOT NULL "
                        "FROM weft_format")
        if version != FORMAT:
            raise WeftError(f"Weft's tables in {self.name} have format {version}, but this library "
                            f"supports only format {FORMAT}; upgrade the library")
        return int(fetch(connection, _REVISION)[0]) if has_revision else 0

    def _upgrade_tables(self, connection: Connection) -> None:
        """Raises a temporary error if the tables remain too old, so that a worker waits for their
        owner. An attempt can hold up other workers, so it is repeated only in that case."""
        needed = REVISION if self._may_alter and not self._has_tried_upgrade else REVISION_MIN
        if self._read_revision(connection) >= needed:
            return
        self._has_tried_upgrade = True
        problem = f"Weft's tables need an upgrade; {_HOW_TO_UPGRADE}"
        if not self._may_alter:
            raise psycopg.OperationalError(problem)
        try:
            fetch(connection, read_schema())
        except psycopg.Error as error:
            connection.rollback()
            revision = self._read_revision(connection)  # Another worker may have succeeded.
            if revision < REVISION_MIN:
                raise psycopg.OperationalError(
                    f"{problem}, because this worker has failed: {self._explain(error)}") from None
            if revision < REVISION:
                _log.warning("cannot upgrade Weft's tables in %s: %s; the worker continues with "
                             "them as they are; to upgrade them, %s",
                             self.name, self._explain(error), _HOW_TO_UPGRADE)

    def _create_tables(self, connection: Connection) -> None:
        if not self._may_alter:
            raise WeftError(f"{self.name} does not know any stage, because it has none of Weft's "
                            "tables; check its name and the search_path")
        try:
            fetch(connection, read_schema())
        except (errors.UniqueViolation, errors.DuplicateTable, errors.DuplicateObject,
                errors.DeadlockDetected):
            connection.rollback()  # Another worker was faster.
        except (errors.InsufficientPrivilege, errors.InvalidSchemaName) as error:
            raise WeftError(f"cannot create Weft's tables in {self.name}: {self.describe(error)}; "
                            "have an administrator run the SQL that `python3 -m weft.postgres` "
                            "prints, and grant this user access to the tables") from error


def _location_of(info: psycopg.ConnectionInfo, schema: str) -> int:
    """A loopback address or a Unix socket leads to a different server on each machine."""
    is_local = info.host.startswith(("/", "@", "127.")) or info.host in ("localhost", "::1")
    parts = socket.gethostname() if is_local else "", info.host, info.port, info.dbname, schema
    return int.from_bytes(hashlib.sha256(ascii(parts).encode()).digest()[:8], "big")


def _is_rejected(error: psycopg.OperationalError) -> bool:
    """Returns True if the server that has refused a connection is accepting connections."""
    failed = error.pgconn
    if failed is None or any(text in str(error) for text in _FULL_OR_STANDBY):
        return False
    address = conninfo.make_conninfo(
        host=os.fsdecode(failed.host), port=os.fsdecode(failed.port), user=os.fsdecode(failed.user),
        dbname=os.fsdecode(failed.db), connect_timeout=2)
    return bool(pq.PGconn.ping(os.fsencode(address)) == pq.Ping.OK)


def fetch_all(connection: Connection, statement: Any, values: Optional[Sequence[object]] = None,
              is_binary: bool = False) -> list[tuple[Any, ...]]:
    """Returns the rows of the last result. Without `values`, the text may consist of several
    statements. The user's row and cursor factories are not applied."""
    cursor = psycopg.Cursor(connection, row_factory=tuple_row)
    cursor.execute(statement, values, prepare=False, binary=is_binary)
    while cursor.nextset():
        pass
    has_rows = cursor.pgresult is not None and cursor.pgresult.ntuples > 0
    return list(cursor.fetchall()) if has_rows else []


def fetch(connection: Connection, statement: Any, values: Optional[Sequence[object]] = None,
          is_binary: bool = False) -> tuple[Any, ...]:
    """Like `fetch_all`, but returns the first row, or an empty tuple."""
    return next(iter(fetch_all(connection, statement, values, is_binary)), ())


class Session:
    """One thread's connection, which is opened on demand, and must be closed after any error.
    Any thread may call `abort`."""

    def __init__(self, database: Database, configure: Callable[[Connection], None]) -> None:
        self.database = database
        self.busy_since: Optional[float] = None  # When the running statement was sent.
        self._configure = configure
        self._is_aborted = False
        self._connection: Optional[Connection] = None
        self._socket: Optional[socket.socket] = None  # A copy of the connection's descriptor.
        left_to_parent.add(self)

    @property
    def connection(self) -> Connection:
        if self._connection is None:
            connection = self._connection = self.database.connect()
            self._socket = socket.socket(fileno=os.dup(connection.fileno()))
            self.database.prepare(connection)
            connection.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
            self._configure(connection)
        return self._connection

    def fetch(self, statement: Any, values: Optional[Sequence[object]] = None,
              is_binary: bool = False) -> tuple[Any, ...]:
        return fetch(self.connection, statement, values, is_binary)

    def start(self, first: Callable[[], _Result]) -> _Result:
        """Runs the first statement of a transaction. If the server has closed the connection while
        it was idle, the statement is repeated on a new connection."""
        idle = self._connection
        try:
            return first()
        except psycopg.Error as error:
            if idle is None or self._is_aborted or not (idle.broken or has_state(error, "57P")):
                raise
        self.close()
        return first()

    def require_queue_access(self) -> None:
        """Opens the connection if it is closed, and then checks the grant that `key` needs."""
        if self._connection is not None:
            return
        (may_write,) = self.fetch("SELECT has_table_privilege('weft_keys', 'UPDATE')")
        self.connection.rollback()
        if not may_write:
            raise WeftError("the argument key needs access to three more tables; have their "
                            "owner run: GRANT SELECT, INSERT, UPDATE, DELETE ON weft_queue, "
                            f"weft_keys, weft_queue_sizes TO {self.connection.info.user}")

    @contextlib.contextmanager
    def timed(self) -> Iterator[Connection]:
        self.busy_since = time.monotonic()
        try:
            yield self.connection
        finally:
            self.busy_since = None

    def roll_back(self) -> None:
        """Ends a transaction, in whatever state the user's function has left the connection."""
        if self.connection.pgconn.transaction_status != pq.TransactionStatus.ACTIVE:
            with contextlib.suppress(psycopg.Error):
                self.connection.rollback()
                return
        self.close()

    def abort(self) -> None:
        """Makes the running statement and all later statements fail."""
        copy, self._is_aborted = self._socket, True
        if copy is not None:
            with contextlib.suppress(OSError):
                copy.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Closes the connection, which rolls back its transaction."""
        connection, copy, self._connection, self._socket = (
            self._connection, self._socket, None, None)
        if connection is not None:
            connection.close()
        if copy is not None:
            copy.close()

    def leave_to_parent(self) -> None:
        """A forked child must not keep the connection and its locks alive. libpq would send a
        farewell through a descriptor that it closes, so the descriptor is replaced instead."""
        if self._connection is not None and self._socket is not None:
            self._socket.close()
            with contextlib.suppress(psycopg.Error), open(os.devnull, "rb") as null:
                os.dup2(null.fileno(), self._connection.fileno(), inheritable=False)
