"""Nodes inside a C program that is linked with embed.c, or inside the test's own process."""

import logging
import os

import weft

from support.cluster import Cluster, Node
from support.ports import free_port


def unstarted_nodes(cluster, count, **settings):
    """Returns the nodes 1 to `count`, whose seed is the first of them."""
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(count)]
    return [cluster.node(number, seeds=addresses[:1], **{"log.level": "error", **settings},
                         **{"gossip.bind": address})
            for number, address in enumerate(addresses, 1)]


def environment_of(*nodes):
    """Returns the variables with which embed.c starts these nodes of a cluster."""
    env = {}
    for node in nodes:
        for name in "gossip.bind", "shuffle.bind":
            if node.settings[name].endswith(":0"):
                node.settings[name] = f"127.0.0.1:{free_port()}"
        settings = {**node.settings, "cluster.new": "yes", "cluster.seed": ",".join(node.seeds)}
        env[f"EMBED_{node.number}"] = " ".join(f"{k}={v}" for k, v in settings.items())
    return env


class OwnProcess:
    """Takes the place of a node's process."""

    pid = os.getpid()
    returncode = None

    def __init__(self, node):
        self.end = node.stop

    def poll(self):
        return None


class EmbeddedNode(Node):
    def start(self, wait=True):
        settings = {**self.settings, "cluster.new": True, "cluster.seed": self.seeds}
        for name in "gossip.bind", "shuffle.bind":
            settings[name] = f"127.0.0.1:{free_port()}"
        self.log_path = self.cluster.log.baseFilename
        self.process = OwnProcess(weft.start(settings=settings, environment={}))
        return self


class EmbeddedCluster(Cluster):
    """Its nodes share one log."""

    def __init__(self):
        super().__init__()
        self.log = logging.FileHandler(os.path.join(self.dir, "log"), encoding="utf-8")
        logging.getLogger("weft").addHandler(self.log)
        logging.getLogger("weft").setLevel(logging.INFO)

    def node(self, number, **settings):
        self.nodes.append(EmbeddedNode(self, number, **settings))
        return self.nodes[-1]

    def close(self):
        super().close()
        logging.getLogger("weft").removeHandler(self.log)
        self.log.close()


class OnEmbeddedNodes:
    """Precedes a SharedClusterTest among the bases of a class. Its handles of peers then reach
    their nodes by function calls, because they name the socket of a node in their process."""

    new_cluster = EmbeddedCluster
