"""Measures the HTTP recipe at 100 requests a second, with default gossip settings. It takes about
two minutes, and runs only by name: tests/e2e/run.py postgres.http_endpoint_full"""

from postgres import http_endpoint_test
from support.postgres_workers import DefaultGossipTest
from support.process import freeze


class FullService(http_endpoint_test.Service, DefaultGossipTest):
    requests_per_second = 100
    step_requests, migration_requests, broken_requests = 200, 500, 6000
    send_timeout_s = 10

    def lose_machine(self):
        """A lost machine closes no connection, so its node and worker first fall silent."""
        self.nodes[2].freeze()
        freeze(self.deployed[2].process)
        http_endpoint_test.kill_group(self.endpoints[2])
        self.serve(1500)
        super().lose_machine()

    def tearDown(self):
        print(f"    {len(self.answers)} requests; those to the lost machine are left out below")
        for phase in dict.fromkeys(answer.phase for answer in self.answers):
            answers = [each for each in self.answers if each.phase == phase
                       and (phase, each.port) != ("lost machine", self.ports[2])]
            seconds = sorted(each.seconds for each in answers)
            print(f"    {phase}: {sum(each.status != 204 for each in answers)} of {len(answers)} "
                  f"failed, median {seconds[len(seconds) // 2]:.3f} s, longest {seconds[-1]:.3f} s")
