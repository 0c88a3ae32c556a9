"""A network that silently drops large packets, as a tunnel with a smaller MTU does."""

import subprocess

from support.cluster import wait_until
from support.hosts import HostsTest


class WrongMtu(HostsTest):
    def test_lost_records_are_blamed_on_the_network(self):
        sender, receiver, observer = self.nodes
        self.hosts.rules(2, "meta l4proto tcp ip length > 1420 counter drop")
        self.spawn(receiver, "recv", "rows", stdout=subprocess.DEVNULL)
        source = self.spawn_logged(sender, "send", "rows", self.path("input", "row\n" * 100000))
        reports = [source.said, sender.log, lambda: str(observer.call("pipeline"))]
        wait_until("all reports suggest the MTU",
                   lambda: all("a wrong MTU" in report() for report in reports), timeout=60)
        self.assertTrue(self.hosts.has_dropped(2))
        self.assertNotIn("is not reading", source.said() + sender.log() + receiver.log())
