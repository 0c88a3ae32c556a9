"""A command that waits says what for, keeps that current, and passes on what its node knows."""

import subprocess

from support.cluster import ClusterTest, wait_until


class Waits(ClusterTest):
    def start_commands(self, node, *commands):
        return [self.spawn_logged(node, *command.split(), stdin=subprocess.DEVNULL)
                for command in commands]

    def await_text(self, programs, text):
        wait_until(text, lambda: all(text in program.said() for program in programs))

    def test_wrong_key_is_named_on_both_sides_and_a_new_member_is_reported(self):
        key = {"security.key_file": self.key_file()}
        first, _ = self.start_nodes(2, **key)
        outsider = self.start_node(3, **{"security.key_file": self.key_file("other")})
        [quiet] = self.start_commands(outsider, "members --wait 3 -q")
        inside = self.start_commands(first, "members --wait 4")
        outside = self.start_commands(
            outsider, "members --wait 3", "members --wait-voters 3", "send a", "recv b")
        self.await_text(inside, "because it uses a cluster key that this node does not have")
        self.await_text(outside, "other nodes use cluster key")
        self.start_node(4, seeds=[first.gossip_addr()], **key)
        self.await_text(inside, "3 of 4 members")
        self.assertEqual(quiet.said(), "")

    def test_frozen_node_is_named(self):
        node = self.start_node(1)
        node.freeze()
        self.addCleanup(node.thaw)
        programs = self.start_commands(
            node, "members --wait 2", "send a", "recv b", f"recv c --commit-to {self.path('out')}",
            "barrier --timeout 10m", "forget stage d --timeout 10m", "info --timeout 10m")
        self.await_text(programs, "the node does not answer")
