"""How the waits and failures of groups appear in errors, logs, metrics and the console."""

import contextlib
import subprocess

import weft
from libraries.groups_test import Member
from monitoring import console_test
from support.admin import ask, port_of
from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest, wait_until

HTTP = {"admin.bind": "127.0.0.1:0"}

# Forks a child that lives until its input ends, and then sends until it is killed.
FORKING_MEMBER = """
#include <unistd.h>
#include <weft.h>

static int ignore(void *context, uint32_t from, const struct weft_record *record)
{
    (void)context, (void)from, (void)record;
    return 0;
}

int main(int count, char **arguments)
{
    static char record[65536];
    struct weft_group *group = weft_group_open(arguments[1], arguments[count - 1], 2, ignore, NULL);

    if (weft_group_join(group) != WEFT_OK || fork() == 0) {
        return (int)read(0, record, 1);
    }
    while (weft_group_send_to(group, 0, record, sizeof(record)) == WEFT_OK) {
    }
    return 1;
}
"""


def metrics(node):
    return ask(node, "GET", "/metrics").text


def start_stuck_pair(test, nodes):
    """Returns a member that waits at barrier 8, and the member that it awaits."""
    members = [Member(test, node, 2, "join", "barrier=0", *steps, "barrier=8", "finish")
               for node, steps in zip(nodes, ([], ["compute"]), strict=True)]
    members[0].await_line("to reach barrier 8; node 2 is named n2")
    return members


class Faults(ClusterTest):
    def test_reason_of_an_abort_is_escaped_cut_logged_and_counted(self):
        nodes = self.cluster.start(2, **HTTP)
        # One of the two lengths puts the limit in the middle of a character.
        for runs, padding in enumerate(("", "x"), 1):
            waiting, late = start_stuck_pair(self, nodes)
            self.assertIn('weft_groups{state="waiting"} 1', metrics(nodes[0]))
            self.assertIn('weft_groups{state="running"} 1', metrics(nodes[1]))
            reason = f"bad\n\x1b[2J{padding}{'é' * 5000}"
            self.assertEqual(nodes[1].call("abort_group", name="other", reason=reason)[0], 1)
            self.assertEqual(nodes[1].call("abort_group", name=late.group, reason=reason)[0], 0)
            error = waiting.wait(1)[-1].removeprefix("error: ")
            self.assertRegex(error, rf"^member 1 \(node 2\) of group {late.group} failed: "
                                    rf"bad\\x0a\\x1b\[2J{padding}é+; node 2 is named n2$")
            for node in nodes:
                wait_until("the failure is logged", lambda n=node, text=error: text in n.log())
                self.assertIn(f"weft_group_failures_total {runs}\n", metrics(node))

    def test_forming_group_lists_its_nodes_and_outlives_an_abort(self):
        nodes = self.cluster.start(2, **HTTP)
        members = [Member(self, node, 3, "join") for node in nodes]
        for member in members:
            member.await_line("waiting for 1 more")
        self.assertRegex(nodes[1].run("stages").stdout.decode(),
                         r"1 \(n1\) +joining +- +-\n2 \(n2\) +joining")
        nodes[1].call("abort_group", name=members[1].group)
        self.assertIn("gave no readable reason", members[1].wait(1)[-1])
        members[0].await_line("waiting for 2 more")
        self.assertIn('weft_groups{state="joining"} 1', metrics(nodes[0]))
        self.assertIn("weft_group_failures_total 0", metrics(nodes[1]))

    def test_paused_member_ends_although_its_child_holds_the_socket(self):
        nodes = self.cluster.start(2, **HTTP)
        other = Member(self, nodes[0], 2, "join", "compute", "finish")
        parent = self.start_process(
            [build(self.path("forking"), FORKING_MEMBER), nodes[1].socket, other.group],
            {"WEFT_JOB": "test"},
            stdin=subprocess.PIPE)
        self.addCleanup(parent.stdin.close)
        wait_until("the sender waits", lambda: 'groups{state="waiting"} 1' in metrics(nodes[1]))
        parent.kill()
        wait_until("the loss is logged", lambda: "ended without finishing" in nodes[0].log())

    def test_default_budget_holds_the_documented_number_of_groups(self):
        (node,) = self.cluster.start(1)
        client = weft.connect(node.socket)
        for size, count in ((3, 15), (64, 3)):
            with contextlib.ExitStack() as stack:
                for i in range(count):
                    stack.callback(client.group(f"g{i}", size, print, timeout=LIMIT_S).close)
                self.await_groups(node, count)
                self.assertIn("raise shuffle.memory_budget",
                              Member(self, node, size, "timeout=10000", "join").wait(1)[-1])
            self.await_groups(node, 0)

    def await_groups(self, node, count):
        wait_until(f"{count} groups", lambda: len(node.call("pipeline")[1]["groups"]) == count)


class Console(console_test.ConsoleTest):
    def test_stuck_group_is_shown_until_it_has_finished(self):
        nodes = self.cluster.start(2, **HTTP)
        waiting, late = start_stuck_pair(self, nodes)
        page = self.browse(port_of(nodes[1]))
        page.wait_for("n1\twaiting\t0\t8\nn2\trunning\t1\t0", "#groups")
        page.wait_for(f"member 1 (node 2) of group {late.group} to reach barrier 8", "#verdict")
        self.assertEqual(self.tone(page), "warn")
        self.keep(page, "group")
        late.resume()
        waiting.wait()
        page.wait_for("All 2 nodes are active", "#verdict")
        wait_until("the section is hidden", lambda: "Groups" not in self.headings(page))
        self.assertNotIn(late.group, nodes[0].log())
