"""A named source whose program sends its input again, without asking what is committed."""

import asyncio
import subprocess

import weft
import weft.aio
from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.files import count_lines, lines_in
from support.programs import NO, Stories, joined

ORDERS = [b"order %d" % number for number in range(200)]
REFUSAL = "repeats the first of the 200 records"

# This sends ORDERS in one call, so that no flush can divide their beginning.
IMPORTER = r"""
#include <stdio.h>
#include <weft.h>

int main(int argc, char **argv)
{
    struct weft_source *source = weft_source_open_named(argv[argc - 2], argv[argc - 1], 1, "march");
    static char texts[200][32];
    struct weft_record records[200];
    size_t sent;
    int rc;

    for (int i = 0; i < 200; i++) {
        records[i] = (struct weft_record){texts[i], (size_t)sprintf(texts[i], "order %d", i)};
    }
    rc = weft_source_send_many(source, records, 200, &sent);
    if (rc != WEFT_OK || weft_source_finish(source) != WEFT_OK) {
        fputs(weft_source_error(source), stderr);
        rc = WEFT_ERROR;
    }
    weft_source_close(source);
    return rc != WEFT_OK;
}
"""


class RepeatedInput(ClusterTest, Stories):
    def setUp(self):
        super().setUp()
        (self.node,) = self.start_nodes(1)
        self.out = self.path("out")
        self.recv(self.node, "--commit-to", self.out, "--commit-interval", "10ms", "--follow")

    def open(self):
        return weft.connect(self.node.socket).source(self.stage(), name="march", timeout=LIMIT_S)

    def send_all(self, records):
        with self.open() as source:
            source.send_many(records)

    def assert_committed(self, records):
        """A last record shows that nothing else is under way."""
        self.send_well(self.node, b"last\n", "--name", "last")
        wait_until("the records are published", lambda: count_lines(self.out) > len(records))
        self.assertCountEqual(lines_in(self.out), [*records, b"last"])

    def test_python_is_refused_until_it_skips(self):
        async def send_in_task():
            node = await weft.aio.connect(self.node.socket)
            async with node.source(self.stage(), name="march") as source:
                await source.send_many(ORDERS)
                await source.wait_for_commit()

        self.send_all(ORDERS)
        with self.assertRaisesRegex(weft.StreamError, REFUSAL):
            self.send_all(ORDERS)
        with self.assertRaisesRegex(weft.StreamError, REFUSAL):
            asyncio.run(send_in_task())
        with self.open() as source:
            source.send_many([*ORDERS, b"more"][source.committed:])
        self.assert_committed([*ORDERS, b"more"])

    def test_c_is_refused_after_the_command_has_sent_the_input(self):
        program = compile_sources(self.path("importer"), self.path("importer.c", IMPORTER))
        for _ in range(2):
            self.send_well(self.node, joined(ORDERS), "--name", "march")
        rerun = subprocess.run([program, self.node.socket, self.stage()], capture_output=True,
                               text=True, timeout=LIMIT_S, check=False)
        self.assertEqual(rerun.returncode, NO)
        self.assertIn(REFUSAL, rerun.stderr)
        self.assert_committed(ORDERS)

    def test_slow_source_is_refused_at_its_sixteenth_record(self):
        self.send_all(ORDERS)
        with self.assertRaisesRegex(weft.StreamError, "has sent 15 of them again"):
            with self.open() as source:
                for order in ORDERS:
                    source.send(order)
                    source.wait_for_commit()
        self.assert_committed(ORDERS + ORDERS[:15])

    def test_service_may_use_its_name_as_a_lock(self):
        greeting = [b"started", b"version 1"]
        for orders in ([], [], ORDERS[:100], ORDERS[100:]):
            with self.open() as source:
                source.send_many(greeting)
                source.flush()
                source.send_many(orders)
        self.assert_committed(greeting * 4 + ORDERS)
