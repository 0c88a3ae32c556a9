"""Embedded nodes hold more sources and sinks than a node has connections for its socket."""

import subprocess

from support import BUILD
from support.cluster import LIMIT_S, ClusterTest, free_port


class AllToAll(ClusterTest):
    nodes = 2
    stages = 400

    def test_every_stage_connects_all_peers(self):
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(self.nodes)]
        sizes = {"NODES": str(self.nodes), "STAGES": str(self.stages), "SEED": addresses[0]}
        programs = [self.start_process([f"{BUILD}/tests/embedded_c", "many_stages"],
                                       {**sizes, "BIND": address},
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                    for address in addresses]
        for program in programs:
            self.assertIn(b"all records have arrived\n", iter(program.stdout.readline, b""))
        for program in programs:
            program.stdin.close()
        for program in programs:
            self.assertEqual(program.wait(LIMIT_S), 0)


class AThousandStagesAmongNinePeers(AllToAll):
    is_release_check = True
    usual_seconds = 30
    slots = 2
    nodes = 9
    stages = 1000
