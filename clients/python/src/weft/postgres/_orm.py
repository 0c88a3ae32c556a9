"""Adapts an object-relational mapper (ORM) to the arguments of weft.postgres.

The ORM opens each connection, and the worker runs its own statements on the psycopg connection
inside it. The worker therefore begins and ends all transactions, as it does without an ORM."""

from __future__ import annotations

from typing import Callable, Generic, TypeVar

import psycopg

from .._batches.batch import Batch
from ._database import Connection, causes, has_state
from ._transaction import ENDED, Function, Misuse

_Wrapper = TypeVar("_Wrapper")  # The ORM's object for one connection.
_Function = TypeVar("_Function")
_NO_SAVEPOINT_STATE = "3B001"


class Adaptor(Generic[_Wrapper]):
    """All threads of a worker share this object."""

    def __init__(self, connect: Callable[[], tuple[Connection, _Wrapper]]) -> None:
        self._connect = connect
        self._wrappers: dict[Connection, _Wrapper] = {}

    def connect(self) -> Connection:
        """Serves as the argument `database`. It raises psycopg's errors instead of the ORM's."""
        for known in self._wrappers.copy():
            if known.closed:
                self._wrappers.pop(known, None)
        try:
            db, wrapper = self._connect()
        except Exception as error:
            for cause in causes(error.__cause__):
                if isinstance(cause, psycopg.Error):
                    raise cause from None
            raise
        self._wrappers[db] = wrapper
        return db

    def adapt(self, function: _Function,
              call: Callable[[_Function, Batch, Connection, _Wrapper], object]) -> Function:
        """Returns the argument `function`. `call` runs the user's function in the ORM."""
        if not callable(function):
            raise TypeError(f"function is {function!r}, and must be callable")

        def adapted(batch: Batch, db: Connection) -> object:
            try:
                return call(function, batch, db, self._wrappers[db])
            except KeyboardInterrupt:
                db.close()  # The batch_timeout may have interrupted the ORM's own bookkeeping.
                raise
            except Exception as error:
                if db.broken and isinstance(error, Misuse):
                    raise psycopg.OperationalError("the connection was lost") from None
                if has_state(error, _NO_SAVEPOINT_STATE):
                    raise Misuse(ENDED, error) from error
                raise

        return adapted
