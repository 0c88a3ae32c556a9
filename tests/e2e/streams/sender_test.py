"""Sinks that learn which node has sent each record: `weft recv --sender` and `weft_sink_sender`."""

from support.cluster import WEFT, ClusterTest, agree
from support.machine import needs
from support.programs import FAST, NO, Stories, joined, words
from support.released import V0_8, V0_9, released_weft


class Sender(ClusterTest, Stories):
    def test_each_record_follows_the_id_of_its_node(self):
        nodes = [self.start_node(number, **FAST) for number in (1, 4000)]
        agree(nodes, [1, 4000])
        sink = self.recv(nodes[0], "--sender", "--sources", "2")
        records = [b"%0100d" % i for i in range(20000)]  # These exceed the sink's credit.
        for node in nodes:
            self.send_well(node, joined(records))
        self.end_well(sink)
        self.assertTrue(sink.lines() == [b"%d\t%s" % (node.number, record)
                                         for node in nodes for record in records])

    def test_repeated_csv_header_has_a_sender_too(self):
        node = self.start_node(1, **FAST)
        sink = self.recv(node, "--sender", "--sources", "2")
        for table in b"k,a\n1,2\n", b"k,b\n3,4\n":
            self.send_well(node, table, "--csv", "--key-field", "k")
        self.end_well(sink)
        self.assertEqual(sink.lines(), [b"1\tk,a", b"1\t1,2", b"1\tk,b", b"1\t3,4"])

    @needs(V0_9)
    def test_commands_compare_versions_as_numbers(self):
        """As text, "0.10.0" would come before "0.9.0", the first release that names senders."""
        node = self.start_node(1, **FAST)
        for program in WEFT, released_weft(V0_9):
            node.weft = program
            sink = self.recv(node, "--sender")
            self.send_well(node, b"a\n")
            self.end_well(sink)
            self.assertEqual(sink.lines(), [b"1\ta"])

    @needs(V0_8)
    def test_older_node_can_send_but_cannot_name_senders(self):
        current = self.start_node(1, **FAST)
        older = self.start_node(2, weft=released_weft(V0_8), **FAST)
        agree([current, older], [1, 2])
        sink = self.recv(current, "--sender")
        self.send_well(older, joined(words(3)))
        self.end_well(sink)
        self.assertEqual(sink.lines(), [b"2\t" + word for word in words(3)])
        result = current.run("recv", "words", "--sender", "-S", older.socket)
        self.assertEqual(result.returncode, NO)
        self.assertIn(b"release before 0.9", result.stderr)
