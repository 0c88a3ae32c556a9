"""Only the members of one launch form a group, in C and Python, and together with release 0.15."""

import pathlib
import sys

from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.machine import needs
from support.released import V0_16, released_libweft, released_python, released_weft

# Each member prints the sum of all members' $VALUE.
IN_PYTHON = """
import os, sys, weft
del sys.argv[1:]  # A program may consume its arguments.
with weft.connect().group("sum") as group:
    print("sum", group.allreduce(int(os.environ["VALUE"])))
    group.finish()
"""
IN_C = r"""
#include <stdio.h>
#include <stdlib.h>
#include <weft.h>

int main(void)
{
    struct weft_group *group = weft_group_open(NULL, "sum", 0, NULL, NULL);
    int64_t sum = atoi(getenv("VALUE"));
    int rc = weft_group_allreduce(group, &sum, 1, WEFT_INT64, WEFT_SUM);

    printf("sum %d\n", (int)sum);
    rc = rc == WEFT_OK ? weft_group_finish(group) : rc;
    weft_group_close(group);
    return rc;
}
"""
BROADCAST = r"""
#include <stdio.h>
#include <weft.h>

_Static_assert(WEFT_ALL == UINT32_MAX, "this is the header of release 0.15");

static int print(void *context, uint32_t from, const struct weft_record *record)
{
    (void)context, (void)from, (void)record;
    return puts("received") < 0;
}

int main(void)
{
    struct weft_group *group = weft_group_open(NULL, "all", 0, print, NULL);
    int rc = weft_group_send_to(group, WEFT_ALL, "x", 1) || weft_group_finish(group);

    weft_group_close(group);
    return rc;
}
"""


class Launches(ClusterTest):
    def setUp(self):
        super().setUp()
        self.python = [sys.executable, "-B", self.path("member.py", IN_PYTHON)]
        self.c = [compile_sources(self.path("member"), self.path("member.c", IN_C))]

    def start(self, node, command, value, size=2, **environment):
        path = pathlib.Path(node.dir, f"member-{value}")
        with path.open("wb") as out:
            member = self.start_process(
                command, {"WEFT_NODE_SOCKET": node.socket, "WEFT_GROUP_SIZE": str(size),
                          "WEFT_JOB": "", "VALUE": str(value), **environment},
                stdout=out, stderr=out)
        member.said = path.read_text
        return member

    def assert_sum(self, members, total):
        for member in members:
            self.assertEqual(member.wait(LIMIT_S), 0, member.said())
            self.assertIn(f"sum {total}\n", member.said())

    def test_members_with_other_arguments_form_their_own_group(self):
        nodes = self.start_nodes(4)
        first, second = ["a", "", b"\xff" * 3000], ["", "a", b"\xff" * 3000]
        ones = [self.start(nodes[0], self.python + first, 1)]
        twos = [self.start(nodes[1], self.c + second, 10)]
        wait_until("the member explains its wait", lambda: "same WEFT_JOB" in ones[0].said())
        wait_until("the node explains the wait", lambda: "same WEFT_JOB" in nodes[1].log())
        ones.append(self.start(nodes[2], self.c + first, 2))
        twos.append(self.start(nodes[3], self.python + second, 20))
        self.assert_sum(ones, 3)
        self.assert_sum(twos, 30)

    def test_variable_replaces_the_arguments(self):
        nodes = self.start_nodes(3)
        other = self.start(nodes[0], [*self.python, "a"], 10, WEFT_JOB="tuesday")
        members = [self.start(nodes[1], [*self.c, "a"], 1, WEFT_JOB="monday")]
        wait_until("the member explains its wait", lambda: "same WEFT_JOB" in other.said())
        members.append(self.start(nodes[2], [*self.python, "b"], 2, WEFT_JOB="monday"))
        self.assert_sum(members, 3)
        self.assertIsNone(other.poll())

    @needs(V0_16)
    def test_nodes_and_libraries_of_0_15_match_any_launch(self):
        old_python = released_python(V0_16, self.path("old-python"))
        old_c = released_libweft(V0_16, self.path("old-c"))
        nodes = [self.cluster.node(1, weft=released_weft(V0_16)).start()]
        nodes += [self.cluster.node(number).start() for number in (2, 3, 4)]
        self.assert_sum([
            self.start(nodes[0], [*self.python, "new"], 1, size=4),
            self.start(nodes[1], [*self.c, "new"], 2, size=4),
            self.start(nodes[2], [*self.python, "old"], 4, size=4, PYTHONPATH=old_python),
            self.start(nodes[3], [*self.c, "old"], 8, size=4, LD_LIBRARY_PATH=old_c)], 15)

    @needs(V0_16)
    def test_program_that_was_compiled_with_0_15_can_broadcast(self):
        code = self.path("broadcast.c", BROADCAST)
        program = compile_sources(self.path("broadcast"), code,
                                  "-I", released_libweft(V0_16, self.path("old-c")))
        member = self.start(self.start_node(1), [program], 0, size=1)
        self.assertEqual((member.wait(LIMIT_S), member.said()), (0, "received\n"))
