"""Streams of real nodes whose connections break, or whose nodes end.

The tests follow the table in docs/internals/streams.md, "End of a stream": exit codes, messages,
and exact counts on both ends.
"""

import threading
import time

from support.cluster import ClusterTest, agree, wait_until
from support.ports import free_port
from support.programs import DONE, FAST, NO, TIMED_OUT, Stories, words
from support.proxy import TcpProxy


class FirstContact(ClusterTest, Stories):
    def connections(self):
        return [n.info()["shuffle"]["connections"] for n in self.cluster.nodes
                if n.process.poll() is None]

    def test_an_unknown_peer_is_found_in_the_gossip(self):
        a, b, c = self.cluster.start(3, **FAST)
        sink = self.recv(b)
        self.sinks_on(a, [b])
        self.assertEqual(self.connections(), [0, 0, 0])
        start = time.monotonic()
        self.send_well(a, b"loom\n")
        print(f"    first contact: {1000 * (time.monotonic() - start):.0f} ms", flush=True)
        self.assertEqual(sink.wait(), DONE)
        self.assertEqual(sink.lines(), [b"loom"])
        self.assertEqual(self.connections(), [2, 1, 1])  # node 1 leads, and asks the others
        peer = [p for p in a.info()["shuffle"]["peers"] if p["id"] == "2"][0]
        self.assertEqual(peer["addr"], b.info()["shuffle"]["addr"])
        self.assertEqual(peer["dialect"], "weft")

    def test_a_peer_that_comes_back_elsewhere_is_found_again(self):
        a, b, c = self.cluster.start(3, **FAST)
        sink = self.recv(b)
        self.send_well(a, b"first\n")
        self.assertEqual(sink.wait(), DONE)
        was = b.info()["shuffle"]["addr"]
        b.kill()
        again = self.cluster.node(2, seeds=[c.gossip_addr()], **FAST).start()
        agree([a, again, c], [1, 2, 3])
        self.assertNotEqual(again.info()["shuffle"]["addr"], was)
        sink = self.recv(again)
        self.send_well(a, b"second\n")
        self.assertEqual(sink.wait(), DONE)
        self.assertEqual(sink.lines(), [b"second"])


class BrokenConnections(ClusterTest, Stories):
    """Node 2 is reached through a proxy that can hold and break."""

    usual_seconds = 25

    def through_a_proxy(self, **settings):
        port = free_port()
        proxy = TcpProxy(port)
        self.addCleanup(proxy.close)
        a = self.cluster.node(1, **FAST, **settings).start()
        b = self.cluster.node(
            2, **{"shuffle.bind": f"127.0.0.1:{port}", "shuffle.advertise": proxy.addr},
            **FAST, **settings
        ).start()
        agree([a, b], [1, 2])
        return a, b, proxy

    def started(self, **settings):
        a, b, proxy = self.through_a_proxy(**settings)
        sink = self.recv(b)
        self.sinks_on(a, [b])
        source = self.source(a)
        source.write(words(1000))
        wait_until("its lines are there", lambda: len(sink.lines()) == 1000)
        self.confirmed(a)
        self.assertEqual(proxy.accepted, 1)
        return a, b, proxy, source, sink

    def test_it_is_opened_again_when_all_was_confirmed(self):
        _, _, proxy, source, sink = self.started()
        for round_ in range(3):
            proxy.break_all()
            wait_until("it is opened again", lambda: proxy.accepted == round_ + 2)
            source.write(words(500))
            wait_until(
                "the stream goes on", lambda: len(sink.lines()) == 1500 + 500 * round_
            )
        self.end_input(source, sink)
        self.assertEqual(sink.lines(), words(1000) + 3 * words(500))

    def test_what_was_not_confirmed_is_sent_again(self):
        a, _, proxy, source, sink = self.started()
        proxy.hold()
        source.write(words(700))
        wait_until(
            "records are on their way",
            lambda: sum(p["unconfirmed_records"] for p in a.info()["shuffle"]["peers"]) == 700,
        )
        proxy.break_all()
        proxy.release()
        self.end_input(source, sink)
        self.assertEqual(sink.lines(), words(1000) + words(700))

    def test_a_sink_that_cannot_be_reached_any_more(self):
        _, _, proxy, source, sink = self.started()
        proxy.refuse()
        proxy.break_all()
        start = time.monotonic()
        source.write(words(10))
        self.assertEqual(source.wait(), NO)
        print(f"    the source knows: {time.monotonic() - start:.2f} s", flush=True)
        self.assertIn("node 2", source.said())
        self.assertEqual(self.counts(source.said()), (10, 1010))
        self.assertEqual(sink.wait(), NO)
        self.assertEqual(sink.lines(), words(1000))
        self.assertEqual(self.lost(sink.said()), [(1, 1000)])

    def test_a_source_that_cannot_come_at_all(self):
        a, b, proxy = self.through_a_proxy()
        proxy.refuse()
        self.recv(b)
        self.sinks_on(a, [b])
        result = self.send(a, b"a\n", "--timeout", "3s")
        self.assertEqual(result.returncode, TIMED_OUT)
        self.assertIn("node 2", result.stderr.decode())

    def test_a_connection_on_which_nothing_moves_any_more(self):
        _, _, proxy, source, sink = self.started(**{"shuffle.peer_timeout": "3s"})
        proxy.hold()
        source.write(words(300))
        start = time.monotonic()
        wait_until("it is given up", lambda: proxy.accepted == 2)
        self.assertGreater(time.monotonic() - start, 2)
        proxy.release()
        self.end_input(source, sink)
        self.assertEqual(sink.lines(), words(1000) + words(300))

    def test_an_idle_stream_outlives_the_silence(self):
        a, _, proxy, source, sink = self.started(**{"shuffle.peer_timeout": "3s"})
        time.sleep(7)
        source.write(words(300))
        self.end_input(source, sink)
        self.assertEqual(proxy.accepted, 1)

    def test_a_peer_that_accepts_and_says_nothing(self):
        a, b, proxy = self.through_a_proxy()
        proxy.hold()
        sink = self.recv(b)
        self.sinks_on(a, [b])
        result = self.send(a, b"a\n", "--timeout", "3s")
        self.assertEqual(result.returncode, TIMED_OUT)
        self.assertIn("node 2", result.stderr.decode())
        self.assertGreater(a.info()["shuffle"]["dropped"]["greet_late"], 0)
        proxy.break_all()
        proxy.release()
        self.send_well(a, b"b\n")
        self.assertEqual(sink.wait(), DONE)
        self.assertEqual(sink.lines(), [b"b"])


class EndsOfNodes(ClusterTest, Stories):
    usual_seconds = 25

    def running(self, count=1000, at=(1, 2)):
        """Three nodes; a source on the first, sinks on those of the others."""
        nodes = self.cluster.start(3, **FAST)
        sinks = [self.recv(nodes[i]) for i in at]
        self.sinks_on(nodes[0], [nodes[i] for i in at])
        source = self.source(nodes[0], "--sinks", str(len(at)))
        source.write(words(count))
        wait_until("its lines are there", lambda: sum(len(s.lines()) for s in sinks) == count)
        self.confirmed(nodes[0])
        return nodes, source, sinks

    def test_the_node_of_a_sink_is_killed(self):
        (a, b, _), source, (gone, kept) = self.running()
        start = time.monotonic()
        b.kill()
        source.write(words(1000))
        self.assertEqual(source.wait(), NO)
        print(f"    the source knows: {time.monotonic() - start:.2f} s", flush=True)
        self.assertIn("node 2", source.said())
        missing, sent = self.counts(source.said())
        self.assertEqual(sent - missing, len(gone.lines()))
        self.assertEqual(gone.wait(), NO)
        self.assertEqual(kept.wait(), NO)
        self.assertEqual(self.lost(kept.said()), [(1, len(kept.lines()))])
        self.assertEqual(a.run("health").returncode, DONE)

    def test_the_node_of_a_source_is_killed(self):
        (a, b, c), source, sinks = self.running()
        a.kill()
        self.fails_with(source, "the node closed the connection")
        self.check_lost(sinks, 1000)

    def test_sigterm_at_the_node_of_a_source(self):
        (a, b, c), source, sinks = self.running()
        start = time.monotonic()
        self.assertEqual(a.stop(), DONE)
        self.assertGreater(time.monotonic() - start, 5)
        self.fails_with(source, "node 1 is shutting down")
        self.assertEqual(self.counts(source.said()), (0, 1000))
        self.check_lost(sinks, 1000)

    def test_sigterm_at_the_node_of_a_sink(self):
        """Its keys move to the other one at a checkpoint."""
        (_, b, _), source, sinks = self.running()
        self.assertEqual(b.stop(), DONE)
        source.write(words(500))
        source.stdin.close()
        self.assertEqual(source.wait(), DONE, source.said())
        self.end_well(*sinks)
        self.assertEqual(sum(len(s.lines()) for s in sinks), 1500)

    def draining(self, a, b):
        """`b` drains, and its keys have nowhere to go."""
        stopper = threading.Thread(target=b.stop)
        stopper.start()
        self.addCleanup(stopper.join)
        wait_until("it drains", lambda: a.members()["2"]["state"] == "draining")
        return stopper

    def test_sigterm_at_the_node_of_the_only_sink(self):
        (a, b, _), source, (leaving,) = self.running(at=(1,))
        stopper = self.draining(a, b)
        self.assertEqual(b.run("recv", "another").returncode, NO)
        source.write(words(500))
        wait_until("what runs goes on", lambda: len(leaving.lines()) == 1500)
        stopper.join()
        self.assertEqual(b.process.returncode, DONE)
        self.fails_with(source, "node 2")
        self.assertEqual(self.counts(source.said()), (0, 1500))
        self.assertEqual(leaving.wait(), NO)

    def test_what_ends_in_time_ends_well(self):
        (a, b, _), source, (leaving,) = self.running(at=(1,))
        stopper = self.draining(a, b)
        source.write(words(500))
        self.end_input(source, leaving)
        self.assertEqual(len(leaving.lines()), 1500)
        stopper.join()
        self.assertEqual(b.process.returncode, DONE)
