"""Only the members of one launch form a group, in C and Python, and together with release 0.16."""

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


def slurm_step(job, tasks):
    return {"SLURM_JOB_ID": str(job), "SLURM_STEP_ID": "0", "SLURM_STEP_NUM_TASKS": str(tasks)}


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
        wait_until("C explains it too", lambda: "same WEFT_JOB" in twos[0].said())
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

    def test_jobs_of_a_scheduler_stay_apart_whatever_their_arguments(self):
        nodes = self.start_nodes(4)
        ones = [self.start(nodes[0], [*self.python, "a"], 1, **slurm_step(7, tasks=2))]
        twos = [self.start(nodes[1], [*self.c, "a"], 10, **slurm_step(8, tasks=2))]
        wait_until("the jobs overlap", lambda: "same WEFT_JOB" in twos[0].said())
        ones.append(self.start(nodes[2], [*self.c, "b"], 2, **slurm_step(7, tasks=2)))
        twos.append(self.start(nodes[3], [*self.python, "b"], 20, **slurm_step(8, tasks=2)))
        self.assert_sum(ones, 3)
        self.assert_sum(twos, 30)

    def test_tasks_of_a_job_array_form_one_group(self):
        self.assert_sum([self.start(node, self.c, job, **slurm_step(job, tasks=1))
                         for job, node in enumerate(self.start_nodes(2), 1)], 3)

    @needs(V0_16)
    def test_nodes_and_libraries_of_0_16_compute_the_same_launch(self):
        old_python = {"PYTHONPATH": released_python(V0_16, self.path("old-python"))}
        old_c = {"LD_LIBRARY_PATH": released_libweft(V0_16, self.path("old-c"))}
        nodes = [self.cluster.node(1, weft=released_weft(V0_16)).start()]
        nodes += [self.cluster.node(number).start() for number in (2, 3, 4)]
        programs = [(self.python, {}), (self.c, {}), (self.python, old_python), (self.c, old_c)]
        for launch in ({}, {"WEFT_JOB": "monday", **slurm_step(7, tasks=4)}):
            self.assert_sum([
                self.start(nodes[i], [*program, "input"], 2 ** i, size=4, **library, **launch)
                for i, (program, library) in enumerate(programs)], 15)
