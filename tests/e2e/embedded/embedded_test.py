"""Nodes inside a program. The cmocka tests of this folder start their own."""

import os
import subprocess

from support import BUILD
from support.cluster import LIMIT_S, ClusterTest


class Files(ClusterTest):
    def run_file(self, name, timeout=5 * LIMIT_S, **env):
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("WEFT_")}
        subprocess.run([f"{BUILD}/tests/embedded_c", name], env={**inherited, **env},
                       cwd=self.cluster.dir, check=True, timeout=timeout)


class InC(Files):
    def test_life_cycle(self):
        self.run_file("life_cycle")


class ManyStarts(Files):
    is_release_check = True
    usual_seconds = 300

    def test_thousand_starts_and_stops_leak_nothing(self):
        self.run_file("life_cycle", 30 * LIMIT_S, ROUNDS="1000")
