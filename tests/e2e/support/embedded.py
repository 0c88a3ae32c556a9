"""Nodes inside the test's own process, for the classes that share a cluster."""

import logging
import os

import weft

from support.cluster import Cluster, Node
from support.ports import free_port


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

    @classmethod
    def setUpClass(cls):
        cls.cluster = EmbeddedCluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.nodes = cls.cluster.start(3, **cls.settings)
