"""What `log.level = debug` adds to a node's log, and what it must never add."""

import secrets

from support.cluster import LIMIT_S, ClusterTest, agree, wait_until


class DebugLog(ClusterTest):
    def test_protocol_is_traced_without_records_or_secrets(self):
        key = secrets.token_hex(32)
        settings = {"security.key_file": self.key_file(key=key), "checkpoint.expect": 2}
        quiet = self.start_node(1, **settings)
        traced = self.start_node(2, **settings, **{"log.level": "debug"})
        agree([quiet, traced], [1, 2])
        sink = self.spawn(quiet, "recv", "words", "--commit-to", self.path("out"))
        lines = self.path("lines", "confidential\n")
        source = self.spawn(traced, "send", "words", "--follow", lines, "--name", "log")
        for event in ("opening connection", "to node 1 is established", "ELECT ",
                      "PROBE sent to node 1", "PROBE_REPLY received from node 1",
                      "WRITTEN sent to node 1 (epoch", "DECIDED received from node 1"):
            wait_until(event, lambda event=event: event in traced.log())
        for program in source, sink:
            program.terminate()
            program.wait(LIMIT_S)
        quiet.stop()
        wait_until("the end is traced", lambda: "node 1 has ended: leaving" in traced.log())
        for private in key, "confidential":
            self.assertNotIn(private, traced.log())
        self.assertNotIn(" debug ", quiet.log())
