"""Hosts of their own for nodes: cables that are cut, links that go down, packets
that are dropped, addresses that change.

Each host is a network namespace with one address; a hub, a namespace too, joins
them by a bridge. Nothing of this is seen outside, and all of it goes with the
namespaces. That takes root, iproute2 and nftables.
"""

import os
import re
import subprocess

from support.cluster import LIMIT_S, ClusterTest, agree, wait_until
from support.machine import needs

NAME = f"weft{os.getpid()}"
GOSSIP_PORT, SHUFFLE_PORT = 7741, 7742


def ip(*args, where=None):
    command = ["ip", *(["-n", where] if where else []), *args]
    subprocess.run(command, check=True, capture_output=True, timeout=LIMIT_S)


def ip_batch(where, *commands):
    """The same for many commands, in one process."""
    text = "\n".join(commands).encode()
    subprocess.run(["ip", "-n", where, "-batch", "-"], input=text, check=True,
                   capture_output=True, timeout=LIMIT_S)


class Hosts:
    """Hosts 1 to `count` at 10.77.0.1 and so on, each with a cable to the hub."""

    def __init__(self, count):
        self.hub = f"{NAME}-hub"
        self.names = {}
        self.at = {}  # the last number of each one's address
        ip("netns", "add", self.hub)
        ip_batch(self.hub, "link add bridge type bridge", "link set bridge up")
        for i in range(1, count + 1):
            self.add(i)

    def add(self, i):
        name = f"{NAME}-{i}"
        ip("netns", "add", name)
        self.names[i] = name
        self.at[i] = i
        ip_batch(self.hub, f"link add port{i} type veth peer name eth0",
                 f"link set eth0 netns {name}", f"link set port{i} master bridge up")
        ip_batch(name, f"addr add 10.77.0.{i}/24 dev eth0", "link set eth0 up", "link set lo up")

    def address(self, i):
        return f"10.77.0.{self.at[i]}"

    def launcher(self, i):
        """What starts a program there; it takes the program's place."""
        return ["ip", "netns", "exec", self.names[i]]

    def asking(self, i, server):
        """The same for one that asks host `server` for names, and waits for ever."""
        conf = f"nameserver {self.address(server)}\noptions timeout:30 attempts:5\n"
        script = (
            'mount -t tmpfs names /mnt && printf "$0" > /mnt/names && '
            'mount --bind /mnt/names /etc/resolv.conf && exec "$@"'
        )
        return [*self.launcher(i), "sh", "-c", script, conf]

    def knowing(self, i, name, other):
        """The same for one whose hosts file has `name` for host `other`."""
        return self.naming(i, name, [self.address(other)])

    def naming(self, i, name, addresses):
        """The same for a name with several addresses."""
        script = (
            'mount -t tmpfs names /mnt && echo "$0" > /mnt/names && '
            'mount --bind /mnt/names /etc/hosts && exec "$@"'
        )
        return [*self.launcher(i), "sh", "-c", script,
                "\n".join(f"{address} {name}" for address in addresses)]

    # --- the cable, of which the host hears nothing ---

    def cut(self, i):
        ip("link", "set", f"port{i}", "nomaster", where=self.hub)

    def mend(self, i):
        ip("link", "set", f"port{i}", "master", "bridge", where=self.hub)

    def unplug(self, i):
        """The host sees that its cable is out."""
        ip("link", "set", f"port{i}", "down", where=self.hub)

    def plug(self, i):
        ip("link", "set", f"port{i}", "up", where=self.hub)

    def limit(self, mbit, queue_ms=20):
        """Limits both directions of every cable to that rate, and gives them a queue. Without the
        limit on segments, the kernel would pass bursts of 64 KiB as single packets."""
        for i, name in self.names.items():
            ip("link", "set", "eth0", "gso_max_segs", "8", where=name)
            for where, device in (name, "eth0"), (self.hub, f"port{i}"):
                subprocess.run(["tc", "-n", where, "qdisc", "replace", "dev", device, "root", "tbf",
                                "rate", f"{mbit}mbit", "burst", "24k", "latency", f"{queue_ms}ms"],
                               check=True, timeout=LIMIT_S)

    def count_delayed(self, i):
        """Returns how often the limit has delayed a packet of the host."""
        shown = subprocess.check_output(["tc", "-n", self.names[i], "-s", "qdisc", "show", "dev",
                                         "eth0"], text=True, timeout=LIMIT_S)
        return int(re.search(r"overlimits (\d+)", shown)[1])

    # --- the host's own link and address ---

    def down(self, i):
        ip("link", "set", "eth0", "down", where=self.names[i])

    def up(self, i):
        ip("link", "set", "eth0", "up", where=self.names[i])

    def move(self, i, to):
        """From one moment to the next the host has another address only."""
        self.take_address(i)
        self.at[i] = to
        self.give_address(i)

    def take_address(self, i):
        ip("addr", "del", f"{self.address(i)}/24", "dev", "eth0", where=self.names[i])

    def give_address(self, i):
        ip("addr", "add", f"{self.address(i)}/24", "dev", "eth0", where=self.names[i])

    def give_ipv6_address(self, i):
        ip("addr", "add", f"2001:db8::{i}/64", "dev", "eth0", where=self.names[i])

    def add_bridge(self, i):
        """An address that leads to a container only, as that of Docker's bridge."""
        name = self.names[i]
        ip_batch(name, "link add docker0 type bridge", "addr add 172.17.0.1/16 dev docker0",
                 "link add inside type veth peer name outside", "link set inside up",
                 "link set outside master docker0 up", "link set docker0 up")

    def leave_by_bridge(self, i):
        """Routes all other traffic there."""
        ip("route", "add", "default", "via", "172.17.0.2", where=self.names[i])

    # --- what arrives, and does not ---

    def rules(self, i, *rules):
        """What the host does to what arrives: nftables' rules, for all others."""
        text = "\n".join(["flush ruleset", "table inet fault {", "chain input {",
                          "type filter hook input priority 0", "iif lo accept", *rules, "}", "}"])
        subprocess.run([*self.launcher(i), "nft", "-f", "-"], input=text.encode(), check=True,
                       capture_output=True, timeout=LIMIT_S)

    def drop_fragments(self, i):
        """Datagrams that are larger than a packet never arrive, as behind many
        tunnels and firewalls. (Before the kernel puts fragments together.)"""
        text = "\n".join(["table ip fragments {", "chain arriving {",
                          "type filter hook prerouting priority -450;",
                          "ip frag-off & 0x3fff != 0 drop", "}", "}"])
        subprocess.run([*self.launcher(i), "nft", "-f", "-"], input=text.encode(), check=True,
                       capture_output=True, timeout=LIMIT_S)

    def deafen(self, i, to):
        """Nothing from the hosts `to` arrives at host `i`; the other way is open."""
        self.rules(i, *(f"ip saddr {self.address(j)} counter drop" for j in to))

    def part(self, i, others):
        """Nothing arrives in either direction."""
        self.deafen(i, others)
        for j in others:
            self.deafen(j, [i])

    def lose(self, percent):
        """So many of all packets that arrive anywhere are lost, whatever they are."""
        for i in self.names:
            self.rules(i, f"numgen random mod 100 < {percent} counter drop")

    def has_dropped(self, i):
        rules = subprocess.check_output([*self.launcher(i), "nft", "list", "ruleset"], text=True,
                                        timeout=LIMIT_S)
        return re.search("counter packets [1-9]", rules) is not None

    def calm(self):
        """Ends `deafen`, `part` or `lose`, as soon as that fault has dropped a packet."""
        wait_until("packets are dropped", lambda: any(map(self.has_dropped, self.names)))
        for i in self.names:
            self.rules(i)

    def close(self):
        for name in [*self.names.values(), self.hub]:
            ip("netns", "del", name)


@needs("hosts")
class HostsTest(ClusterTest):
    """Three nodes on three hosts; each finds out by itself where others reach
    it."""

    settings = {"shuffle.connect_timeout": "1s", "shuffle.peer_timeout": "5s"}

    def setUp(self):
        super().setUp()
        self.hosts = Hosts(3)
        self.addCleanup(self.hosts.close)
        self.addCleanup(lambda: [n.end() for n in self.cluster.nodes])
        self.nodes = [self.node(i) for i in (1, 2, 3)]
        agree(self.nodes, [1, 2, 3])

    def node(self, i, wait=True, **settings):
        return self.cluster.node(
            i,
            **{
                "launcher": self.hosts.launcher(i),
                "seeds": [f"{self.hosts.address(j)}:{GOSSIP_PORT}" for j in self.hosts.names],
                **self.settings,
                "gossip.bind": f"0.0.0.0:{GOSSIP_PORT}",
                "shuffle.bind": f"0.0.0.0:{SHUFFLE_PORT}",
                "security.insecure": "yes",
                **settings,
            },
        ).start(wait=wait)
