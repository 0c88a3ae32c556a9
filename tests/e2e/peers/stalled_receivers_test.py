"""Sends that block with a full inbox, while another thread or task is responsible for receiving."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import weft
import weft.aio
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.peers import Handles

RECORD, COUNT = bytes(1 << 20), 100


def send_all(peers, node):
    for _ in range(COUNT):
        peers.send_to(node, RECORD)


class StalledReceivers(ClusterTest, Handles):
    """Each test has a control, which lacks a separate receiver and blocks later than the other
    sends. Once the control has given up, those sends have outlasted the time limit."""

    usual_seconds = 40

    def await_stall(self, node, stage):
        def row():
            return next((row for row in node.json("stages")["stages"]
                         if row["name"] == stage and row["state"] == "stalled"), None)

        return wait_until("the stall is shown", row, every=0.3)

    def test_deadlock_through_the_queues_of_the_programs_is_shown_until_it_ends(self):
        nodes, is_released = self.cluster.start(2), threading.Event()

        def receive(peers, batches):
            for _ in range(COUNT):
                batches.put(peers.recv(), timeout=LIMIT_S)

        def operate(batches):
            is_released.wait(LIMIT_S)
            return [batches.get(timeout=LIMIT_S).record for _ in range(COUNT)] == [RECORD] * COUNT

        with ThreadPoolExecutor(6) as pool:
            sends, operators = [], []
            for peers in self.open_all(nodes):
                batches = queue.Queue(2)
                pool.submit(receive, peers, batches)
                operators.append(pool.submit(operate, batches))
                sends.append(pool.submit(send_all, peers, 3 - peers.id))
            try:
                self.await_stall(nodes[0], self.stage())
                control = self.open_in("control", nodes[0])
                ended = threading.Thread(target=lambda: [control.drain() for _ in range(2)])
                ended.start()
                ended.join()
                self.assertRaisesRegex(TimeoutError, "receive them first", send_all, control, 1)
                self.assertEqual([send.done() for send in sends], [False, False])
                stage = self.await_stall(nodes[0], self.stage())
                self.assertRegex(str(stage), r"waiting for .*peer.* to read its messages")
            finally:
                is_released.set()
            self.assertEqual([job.result() for job in sends + operators], [None, None, True, True])

    def test_task_waits_for_a_receiving_task_only_until_that_task_ends(self):
        node, = self.cluster.start(1)

        async def send(peers):
            for _ in range(COUNT):
                await peers.send_to(1, RECORD)

        async def receive(peers, has_received, is_released):
            for _ in range(2):
                await peers.drain()
            has_received.set()
            await is_released.wait()
            return [(await peers.recv()).record for _ in range(COUNT)] == [RECORD] * COUNT

        async def start_receiver(peers, is_released):
            has_received = asyncio.Event()
            await peers.list(1)
            task = asyncio.create_task(receive(peers, has_received, is_released))
            await has_received.wait()
            return task

        async def main():
            client, is_released = await weft.aio.connect(node.socket), asyncio.Event()
            async with client.peers("stalled", LIMIT_S) as peers:
                receiver = await start_receiver(peers, is_released)
                sender = asyncio.create_task(send(peers))
                await asyncio.to_thread(self.await_stall, node, "stalled")
                control = client.peers("control", LIMIT_S)
                ended = await start_receiver(control, is_released)
                ended.cancel()
                with self.assertRaisesRegex(asyncio.TimeoutError, "receive them first"):
                    await send(control)
                await control.close()
                self.assertFalse(sender.done())
                is_released.set()
                self.assertEqual(await asyncio.gather(sender, receiver), [None, True])

        asyncio.run(main())
