"""The calls of the C library and of weft.aio that neither a command nor an example uses."""

import asyncio
import functools
import os
import subprocess

import weft.aio
from support import BUILD
from support.cluster import LIMIT_S, ClusterTest


def with_node(test):
    """Runs a coroutine as a test, and passes it the first node."""
    async def run(self):
        await test(self, await weft.aio.connect(self.nodes[0].socket, timeout=LIMIT_S))

    return functools.wraps(test)(lambda self: asyncio.run(asyncio.wait_for(run(self), LIMIT_S)))


async def send_words(node, stage):
    async def words():
        for word in "warp", "weft":
            yield word

    async with node.source(stage) as source:
        await source.send_many(words())


class RareCalls(ClusterTest):
    def setUp(self):
        super().setUp()
        self.nodes = self.start_nodes(2)

    def test_c(self):
        sockets = {f"SOCKET_{node.number}": node.socket for node in self.nodes}
        subprocess.run([os.path.join(BUILD, "tests/rare_calls"), "rare_calls"],
                       env={**os.environ, **sockets}, check=True, timeout=5 * LIMIT_S)

    @with_node
    async def test_requests_are_answered(self, node):
        self.assertEqual((await node.info())["id"], "1")
        self.assertEqual(set(await node.health()), set(self.nodes[0].call("health")[1]))
        self.assertIn("outcome", await node.checkpoint())
        with self.assertRaisesRegex(weft.WeftError, "nonsense"):
            await node.register_peer(2, "nonsense")

    @with_node
    async def test_watch_reports_an_entry_and_its_deletion(self, node):
        await node.kv.set("color", "red")
        self.assertEqual([row["value"] for row in await node.kv.list("col")], ["red"])
        values = []
        async with node.watch("col") as changes:
            async for change in changes:
                values.append(change["value"])
                if change["value"] is None:
                    break
                await node.kv.delete("color")
        self.assertEqual(values, ["red", None])

    @with_node
    async def test_sink_yields_lists_with_their_sender(self, node):
        sending = asyncio.create_task(send_words(node, "lists"))
        async with node.sink("lists") as sink:
            found = [(sink.sender, word) async for words in sink.batches() for word in words]
            self.assertEqual((found, sink.lost), ([(1, b"warp"), (1, b"weft")], []))
        await sending

    @with_node
    async def test_committing_sink_gets_a_mark_after_its_records(self, node):
        marks, outcomes = [], []
        sending = asyncio.create_task(send_words(node, "marked"))
        async with node.committing_sink("marked", marks.append, outcomes.append) as sink:
            self.assertEqual([word async for word in sink], [b"warp", b"weft"])
        await sending
        self.assertEqual(marks[-1].records, 2)
        self.assertTrue(outcomes)

    @with_node
    async def test_peer_drains_what_it_has_flushed(self, node):
        async with node.peers("echo") as peers:
            await peers.send_to(peers.id, b"loom")
            await peers.flush()
            while not (messages := await peers.drain()):
                await asyncio.sleep(0.01)
        self.assertEqual([(each.sender, each.record) for each in messages], [(1, b"loom")])
