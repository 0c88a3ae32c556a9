"""docs/examples/auctions finishes the jobs in the stores that earlier releases have left."""

import signal

from support.auctions import Auctions
from support.cluster import wait_until
from support.recordings import Recordings, recorded


class Stores(Recordings, Auctions):
    def setUp(self):
        super().setUp()
        self.compile()
        self.generate()
        self.nodes = [self.cluster.node(number, seeds=[]).start() for number in (1, 2)]

    def assert_finishes(self):
        self.finish(self.nodes[:1])
        self.assert_exact()
        self.assertEqual(len(list(self.store.glob("parts/*"))), 1)

    @recorded("auctions/*")
    def check_each_result_is_published_once(self, _):
        """A rebuilt query takes over a store once the marker of its executable is deleted."""
        for marker in self.store.glob("job/program-*"):
            marker.unlink()
        self.assertTrue(self.consume())
        self.assert_fails(self.start(self.nodes[0], "--follow"), "began without --follow")
        self.assert_finishes()

    @recorded("auctions/converting-0.13")
    def check_conversion_survives_a_frozen_copy(self, _):
        (self.folder / "trap-commit").touch()
        frozen = self.start(self.nodes[0])
        wait_until("a copy is about to commit", lambda: not (self.folder / "trap-commit").exists())
        winner = self.start(self.nodes[1])
        self.await_message(winner, "converted the store")
        self.await_work([winner])
        self.stop(winner)
        frozen.send_signal(signal.SIGCONT)
        self.await_work([frozen])
        self.stop(frozen)
        self.assertNotIn("converted the store", frozen.said())
        self.assert_finishes()

    @recorded("auctions/killed-0.12")
    def check_damaged_part_is_reported_and_the_restored_one_is_converted(self, _):
        intact = {part: part.read_bytes() for part in self.store.glob("parts/*.state")}
        for part, content in intact.items():
            part.write_bytes(content[:-1])
        for _ in range(2):
            self.assert_fails(self.start(self.nodes[0]), ".state is missing or damaged")
            self.assertCountEqual(self.store.glob("parts/*.state"), intact)
        for part, content in intact.items():
            part.write_bytes(content)
        self.assert_finishes()
