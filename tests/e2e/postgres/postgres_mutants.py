"""Shows that the exactness tests find a wrong result if a rule of the library is broken.

    tests/e2e/run.py postgres.postgres_mutants[.CLASS.test_NAME]

Each test runs workers with one mutation of support/postgres_mutations.py, and repeats the faults
that expose it until the database contains a wrong result. A worker that crashes is replaced, so a
crash does not count. The whole run takes a few minutes, and is therefore not a part of CI."""

import time

from postgres import postgres_exact_keys_test, postgres_exact_test
from support.clicks import WrongResult
from support.postgres_mutations import MUTATIONS, QUEUE_MUTATIONS, SWITCH_MUTATIONS


class Mutated:
    seconds = postgres_exact_test.SECONDS or 180
    test_sessions_equal_those_of_an_independent_computation = None

    def __init_subclass__(cls):
        super().__init_subclass__()
        for name, mutation in cls.mutations.items():
            setattr(cls, f"test_{name}", lambda self, mutation=mutation: self.expose(mutation))

    def on_exit(self, worker):
        print(f"    a worker has exited: {worker.log().splitlines()[-1:]}", flush=True)
        self.replace(worker)

    def expose(self, mutation):
        self.faults, self.library = mutation.faults, self.path("library")
        mutation.write_library(self.library)
        with self.assertRaises(WrongResult) as caught:
            super().test_sessions_equal_those_of_an_independent_computation()
        print(f"    caught after {time.monotonic() - self.began:.0f} s: {caught.exception}")


class Mutants(Mutated, postgres_exact_test.Exactness):
    mutations = MUTATIONS


class QueueMutants(Mutated, postgres_exact_keys_test.KeysAndLostConnections):
    mutations = QUEUE_MUTATIONS


class SwitchMutants(Mutated, postgres_exact_keys_test.SwitchFromV0_16):
    mutations = SWITCH_MUTATIONS
