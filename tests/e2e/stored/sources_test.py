"""`weft send --from` and `weft send --follow` resume where earlier releases have stopped."""

import os
import pathlib

from support.files import lines_in
from support.machine import needs
from support.programs import joined
from support.recordings import StoredTest, recorded, records


class Resuming(StoredTest):
    def start(self):
        node = self.start_node(1)
        self.recv(node, "--commit-to", self.out, "--follow", "--commit-interval", "10ms")
        return node

    def expect(self, lines):
        self.await_lines(len(lines))
        self.assertEqual(lines_in(self.out), lines)


@needs("leases")
class Spools(Resuming):
    def send_spool(self, *args):
        source = self.source(self.start(), "--from", self.path("spool"), *args)
        self.end_well(source)
        self.assertEqual(os.listdir(self.path("spool")), [])
        return source.said()

    @recorded("spools/taken-*")
    def check_taken_file_is_sent_before_the_waiting_one(self, _):
        self.send_spool()
        self.expect(records(0, 30))

    @recorded("spools/malformed-*")
    def check_corrected_file_is_resumed(self, facts):
        lines = [b'{"n":%d}' % number for number in range(5)]
        (taken,) = pathlib.Path(self.path("spool")).glob(".sent-*")
        taken.write_bytes(joined(lines))
        said = self.send_spool("--json", "n")
        self.assertEqual("cannot verify" in said, facts["release"] == [0, 4], said)
        self.expect(lines)


class Followers(Resuming):
    def follow(self, *args):
        return self.source(self.start(), self.path("logs/app.log"), "--follow", "--name", "log",
                           *args)

    def append(self, data):
        with open(self.path("logs/app.log"), "ab") as log:
            log.write(data)

    @recorded("followers/reading-*")
    def check_unfinished_line_is_completed(self, _):
        self.append(b"10\n" + joined(records(11, 20)))
        follower = self.follow()
        self.expect(records(0, 20))
        self.assertIn("resuming at line 11 of", follower.said())

    @recorded("followers/reading-*")
    def check_unfinished_line_is_joined_across_a_rotation(self, _):
        os.rename(self.path("logs/app.log"), self.path("logs/app.log.1"))
        self.append(b"10\n" + joined(records(11, 20)))
        self.follow("--join-lines")
        self.expect(records(0, 20))

    @recorded("followers/rotated-*")
    def check_next_file_follows_the_finished_one(self, _):
        self.append(joined(records(10, 20)))
        self.follow()
        self.expect(records(0, 20))
