"""Real connections on links that their records fill. The simulator has the variations."""

import pathlib

from support.cluster import LIMIT_S
from support.hosts import HostsTest


class FullLinks(HostsTest):
    settings = {"checkpoint.expect": 3}
    usual_seconds = 20
    # Either size of line keeps a link of 4 Mbit/s busy for about eight seconds.
    line_bytes, lines_count = 200, 30000

    def node(self, i, wait=True, **settings):
        return super().node(i, wait, **{"node.data_dir": self.data_dir(i)}, **settings)

    def test_files_are_committed_once_without_a_rollback(self):
        self.hosts.limit(4)
        lines = [b"%0*d\n" % (self.line_bytes, i) for i in range(self.lines_count)]
        file = self.path("input", b"".join(lines))
        sinks = [self.spawn_logged(node, "recv", "rows", "--follow", "--commit-to",
                                   self.path(f"out{node.number}")) for node in self.nodes]
        sources = [self.spawn_logged(node, "send", "rows", file, "--sinks", "3")
                   for node in self.nodes]
        for source in sources:
            self.assertEqual(source.wait(LIMIT_S), 0, source.said())
        for sink in sinks:
            sink.terminate()
            sink.wait(LIMIT_S)
            self.assertNotIn("reattaching", sink.said())
        committed = [line for path in pathlib.Path(self.cluster.dir).glob("out*/rows-*")
                     for line in path.read_bytes().splitlines(keepends=True)]
        self.assertTrue(sorted(committed) == sorted(3 * lines))
        for node in self.nodes:
            self.assertGreater(self.hosts.count_delayed(node.number), 100)


class EncryptedLongRecords(FullLinks):
    """Each record occupies its connection for longer than a probe may take."""

    is_release_check = True
    line_bytes, lines_count = 750_000, 8

    def node(self, i, wait=True, **settings):
        return super().node(i, wait, **{"security.key_file": self.key_file(key="5a" * 32)})
