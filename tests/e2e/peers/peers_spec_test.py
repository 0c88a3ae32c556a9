"""Runs the cmocka tests of tests/e2e/peers/c against three real nodes."""

import os
import subprocess

from support import BUILD
from support.cluster import LIMIT_S, SharedClusterTest


class Files(SharedClusterTest):
    usual_seconds = 25

    def run_file(self, name):
        sockets = {f"SOCKET_{number}": node.socket for number, node in enumerate(self.nodes, 1)}
        subprocess.run([os.path.join(BUILD, "tests/peers_c"), name], env={**os.environ, **sockets},
                       check=True, timeout=10 * LIMIT_S)


class PeersInC(Files):
    def test_bindings(self):
        self.run_file("bindings")

    def test_calls(self):
        self.run_file("calls")

    def test_limits(self):
        self.run_file("limits")

    def test_loans(self):
        self.run_file("loans")

    def test_options(self):
        self.run_file("options")


class TasksInC(Files):
    slots = 3

    def test_tasks(self):
        self.run_file("tasks")
