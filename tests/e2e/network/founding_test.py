"""A node that is open to the network begins a commit history only with checkpoint.expect."""

from support.cluster import wait_until
from support.hosts import HostsTest
from support.programs import DONE, Stories


class Founding(HostsTest, Stories):
    def node(self, i, wait=True, **settings):
        return super().node(i, wait, **{"node.data_dir": self.data_dir(i), **settings})

    def restart_all(self, expect):
        for node in self.nodes:
            node.stop()
        self.nodes = [self.node(i, **{"checkpoint.expect": expect}) for i in self.hosts.names]

    def commit(self, directory):
        sink = self.recv(self.nodes[1], "--commit-to", self.path(directory))
        self.send_well(self.nodes[0], b"row\n")
        self.end_well(sink)

    def test_only_the_first_commit_needs_expect(self):
        one = self.nodes[0]
        sink = self.recv(one, stage="plain")
        self.send_well(one, b"row\n", stage="plain")
        self.end_well(sink)
        self.assertEqual(one.run("health").returncode, DONE)

        sink = self.recv(one, "--commit-to", self.path("none"), stage="rows")
        source = self.source(one, stage="rows")
        source.write([b"row"])
        wait_until("the source asks for the setting", lambda: (
            "set checkpoint.expect on every node to the planned number of nodes" in source.said()))
        self.assertEqual(one.info().get("commits", {}).get("epoch", "0"), "0")
        source.kill()
        sink.kill()

        self.restart_all(expect=3)
        self.commit("first")
        self.restart_all(expect=0)
        self.commit("second")
