"""Seeds whose host names change their addresses, or cease to exist."""

import pathlib

from support.cluster import DEFAULT_PHI, ClusterTest, agree, free_port, wait_until
from support.machine import needs

USE_HOSTS_FILE = ('mount --bind "$0" /etc/hosts && mount --bind "$1" /etc/nsswitch.conf && '
                  'shift && exec "$@"')


@needs("mounts")
class SeedNames(ClusterTest):
    phi = DEFAULT_PHI

    def setUp(self):
        super().setUp()
        self.port = free_port()
        self.hosts = pathlib.Path(self.path("hosts", "127.0.1.1 first\n"))
        self.first = self.start_seed("127.0.1.1")
        launcher = ["unshare", "--mount", "sh", "-c", USE_HOSTS_FILE, str(self.hosts),
                    self.path("nsswitch.conf", "hosts: files\n")]
        self.other = self.cluster.node(2, seeds=[f"first:{self.port}"], launcher=launcher,
                                       **{"gossip.dead_grace": "2s"}).start()
        agree([self.first, self.other], [1, 2])

    def start_seed(self, host):
        return self.cluster.node(1, seeds=[], **{"gossip.bind": f"{host}:{self.port}"}).start()

    def test_seed_that_is_recreated_at_a_new_address_is_found(self):
        self.assertEqual(self.first.stop(), 0)
        self.hosts.write_text("127.0.1.9 first\n", encoding="ascii")
        agree([self.start_seed("127.0.1.9"), self.other], [1, 2])

    def test_former_address_of_a_name_that_is_gone_gets_no_gossip(self):
        self.hosts.write_text("", encoding="ascii")
        self.assertEqual(self.first.stop(), 0)
        wait_until("the name is gone", lambda: "does not resolve" in self.other.log())
        wait_until("the seed is forgotten", lambda: "1" not in self.other.members())
        stranger = self.start_seed("127.0.1.1")
        rounds = self.other.info()["gossip"]["rounds"]
        wait_until("rounds pass", lambda: self.other.info()["gossip"]["rounds"] > rounds + 10)
        self.assertEqual(list(stranger.members()), ["1"])
