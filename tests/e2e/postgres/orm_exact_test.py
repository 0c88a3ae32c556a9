"""The test of postgres_exact_test.py through SQLAlchemy and Django, with and without `key`. It
injects the faults that an ORM could handle differently from psycopg."""

from postgres import postgres_exact_test
from postgres.postgres_exact_keys_test import WithKeys
from support.machine import needs


class WithOrm:
    is_release_check = True  # CI has the same faults with psycopg, and orm_test.py.
    usual_seconds = 30
    faults = ["kill_worker", "kill_worker_in_batch", "pause_worker_in_batch", "crash_database",
              "crash_database_in_call", "time_out", "deadlock", "break_commit before",
              "break_commit after"]

    def crash_database_in_call(self):
        worker = self.choose()
        self.hold(worker)
        self.crash_database()
        self.release(worker)


@needs("orms")
class SqlAlchemy(WithOrm, postgres_exact_test.Exactness):
    clicks_per_s = 30
    driver = "sqlalchemy"


@needs("orms")
class SqlAlchemyWithKeys(WithOrm, WithKeys, postgres_exact_test.Exactness):
    driver = "sqlalchemy"


@needs("orms")
class Django(WithOrm, postgres_exact_test.Exactness):
    clicks_per_s = 30
    driver = "django"


@needs("orms")
class DjangoWithKeys(WithOrm, WithKeys, postgres_exact_test.Exactness):
    driver = "django"
