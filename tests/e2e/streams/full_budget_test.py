"""Shuffles that fill a node's memory budget. tests/sim/limits/budget_test.c has the whole sweep."""

import secrets
import time
from concurrent.futures import ThreadPoolExecutor

import weft
from support.cluster import LIMIT_S, ClusterTest, check_growth
from support.peers import Handles, records
from support.programs import FAST, joined

MIB = 1 << 20
SMALLEST = {"shuffle.memory_budget": "17MiB", "shuffle.max_frame": "1MiB"}
RECORD = bytes(60_000)


class FullBudget(ClusterTest, Handles):
    def open_stages(self, nodes, count, **options):
        """Returns a list of handles for each stage, with one handle for each node."""
        stages = [[weft.connect(node.socket).peers(f"s{number}", LIMIT_S, **options)
                   for node in nodes] for number in range(count)]
        for handles in stages:
            for peers in handles:
                self.addCleanup(peers.close)
                peers.list(len(nodes))
        return stages

    def test_large_records_that_are_sent_at_once_arrive_with_encryption(self):
        key_file = self.path("weft.key", secrets.token_hex(32) + "\n")
        nodes = self.cluster.start(2, **FAST, **{"security.key_file": key_file})
        stages = self.open_stages(nodes, 9)
        record = bytes(15 * MIB)  # Credit for seven of these leaves no room for another.
        for receiver, sender in stages:
            sender.send_to(1, b"")
            self.assertEqual(records(receiver, 1), [b""])
        nodes[0].freeze()
        with ThreadPoolExecutor(len(stages)) as pool:
            sends = [pool.submit(sender.send_to, 1, record) for _, sender in stages]
            time.sleep(0.5)  # The requests for credit pile up, so that they are granted together.
            nodes[0].thaw()
            arrivals = [pool.submit(records, receiver, 1) for receiver, _ in stages]
            for send, arrival in zip(sends, arrivals):
                send.result()
                self.assertTrue(arrival.result() == [record])

    def test_paused_senders_stop_neither_the_last_barrier_nor_another_stage(self):
        """These streams need more first windows than the budget and its reserve can hold."""
        nodes = self.cluster.start(3, **FAST, **SMALLEST)
        stages = self.open_stages(nodes, 45, align=True)
        before_kib = nodes[0].memory_kib()

        def send_ahead(handles):
            receiver, early, _ = handles
            early.fan_out_barrier([1], 1)
            self.assertEqual(receiver.recv().kind, "barrier")
            with self.assertRaises(TimeoutError):
                for count in range(1000):
                    early.send_to(1, RECORD, timeout=0.5 if count else LIMIT_S)
                    self.assertEqual(receiver.drain(), [])
            return count

        with ThreadPoolExecutor(len(stages)) as pool:
            counts = list(pool.map(send_ahead, stages))
        check_growth(nodes[0].memory_kib() - before_kib, 34 << 10, "the receiving node")

        lines = [b"x" * size for size in (1, 200_000, MIB - 100)]
        sink = self.recv(nodes[0])
        self.sinks_on(nodes[1], nodes[:1])
        self.send_well(nodes[1], joined(lines))
        self.end_well(sink)
        self.assertTrue(sink.lines() == lines)

        for (receiver, _, late), count in zip(stages, counts):
            late.send_to(1, RECORD)
            late.fan_out_barrier([1], 1)
            self.assertEqual([receiver.recv().kind for _ in range(2)], ["record", "barrier"])
            receiver.resume()
            self.assertTrue(records(receiver, count) == [RECORD] * count)
