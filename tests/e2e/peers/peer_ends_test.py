"""What a sender that has flushed is told when its receiver ends."""

import asyncio

import weft
import weft.aio
from support.cluster import LIMIT_S, wait_until
from support.peers import Handles, records
from support.programs import Shared


class FlushedSenders(Shared, Handles):
    usual_seconds = 5

    def flush_to(self, count=1):
        """Returns a handle on node 1 that has flushed so many records and a barrier to node 2."""
        sender = self.open(self.nodes[0])
        for _ in range(count):
            sender.send_to(2, "row")
        sender.fan_out_barrier([2], 1)
        sender.flush()
        return sender

    def end_receiver(self, ending, count=1):
        """The receiver reads one record, and then runs `ending` in its `with` block."""
        receiver = self.start_peer(self.nodes[1], f"""
            with peers:
                print(flush=True)
                peers.recv()
                while not os.path.exists({self.path(self.stage())!r}):
                    try:
                        peers.list(9, timeout=0.01)  # This fills the inbox.
                    except TimeoutError:
                        pass
                {ending}""")
        receiver.stdout.readline()
        sender = self.flush_to(count)
        open(self.path(self.stage()), "w").close()
        receiver.communicate(timeout=LIMIT_S)
        return sender

    def check_reset(self, sender, reason):
        message = sender.recv()
        self.assertEqual(message[:2], ("reset", 2))
        self.assertIn(reason, message.record.decode())

    def test_killed_receiver_causes_reset(self):
        self.check_reset(self.end_receiver("os.kill(os.getpid(), 9)"), "has crashed")

    def test_receiver_that_exits_with_an_error_causes_reset(self):
        self.check_reset(self.end_receiver("sys.exit(3)"), "before it had finished")

    def test_abandoned_handle_causes_reset(self):
        self.check_reset(self.end_receiver("peers.abandon()", 5), "has abandoned its handle")
        self.assertNotIn(self.stage(), self.nodes[1].log())

    def test_unread_records_cause_reset_and_are_logged(self):
        self.check_reset(self.end_receiver("pass", 5), "unread records")
        line = f"{self.stage()} on this node has discarded 4 unread records"
        wait_until("the node logs the records", lambda: line in self.nodes[1].log())

    def test_unread_barrier_causes_no_reset(self):
        sender = self.end_receiver("pass")
        wait_until("the receiver has gone", lambda: sender.list() == [1])
        self.assertEqual(sender.drain(), [])

    def test_handle_that_only_sends_is_not_listed_and_can_be_abandoned(self):
        receiver = self.open(self.nodes[0])

        async def load():
            node = await weft.aio.connect(self.nodes[1].socket)
            async with node.peers(self.stage(), LIMIT_S, send_only=True) as peers:
                self.assertEqual(await peers.list(1), [1])
                await peers.send_to(1, "row")
                self.assertEqual(await asyncio.to_thread(records, receiver, 1), [b"row"])
                self.assertEqual(receiver.list(), [1])
                await peers.abandon()

        asyncio.run(load())
        message = receiver.recv()
        self.assertEqual(message[:2], ("lost", 2))
        self.assertIn(b"has abandoned its handle", message.record)
