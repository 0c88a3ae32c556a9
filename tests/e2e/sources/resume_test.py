"""`weft send --name` verifies the committed part of its input before it skips it."""

import gzip

import weft
from support.cluster import REPEAT, ClusterTest, seeded, wait_until
from support.files import FAST, lines_in
from support.programs import DONE, NO, Stories, joined


class Resume(ClusterTest, Stories):
    def setUp(self):
        super().setUp()
        self.node = self.start_node(1, **FAST, **{"shuffle.max_frame": "1MiB"})
        self.out = self.path("out")
        self.recv(self.node, "--follow", "--commit-to", self.out)
        self.name = "import"

    def run_send(self, files, *args):
        """Sends files with these contents, and returns the exit code and the messages."""
        paths = [self.path(f"file{n}", data) for n, data in enumerate(files)]
        result = self.node.run("send", self.stage(), *paths, "--name", self.name, *args)
        return result.returncode, result.stderr.decode()

    def sends(self, files, *args):
        code, said = self.run_send(files, *args)
        self.assertEqual(code, DONE, said)
        return said

    def refuses(self, files, reason, *args):
        before = lines_in(self.out)
        code, said = self.run_send(files, *args)
        self.assertEqual(code, NO, said)
        self.assertIn(reason, said)
        self.assertIn(f"weft forget source {self.stage()} {self.name}", said)
        self.assertEqual(lines_in(self.out), before)

    def test_another_input_is_refused(self):
        self.sends([b"a\nb\n", b"c\n"])
        for case, files in {
            "longer": [b"w\nx\ny\nz\n"],
            "same size": [b"a\nb\nd\n"],
            "late file in a glob": [b"a\nb\n", b"late\n", b"c\n"],
            "earlier file has grown": [b"a\nb\nmore\n", b"c\n"],
            "other order": [b"c\n", b"a\nb\n"],
        }.items():
            with self.subTest(case):
                self.refuses(files, "its first 6 bytes differ")
        self.refuses([b"a\n"], "shorter than the 6 committed bytes")
        self.refuses([b""], "shorter than the 6 committed bytes")

    def test_a_grown_input_resumes_and_reports_it(self):
        self.assertNotIn("skipped", self.sends([b"a\nb\n"]))
        self.assertEqual(self.sends([b"a\nb\n"], "-q"),
                         'weft: skipped 2 records already committed as "import"\n')
        self.assertIn("skipped 2 records", self.sends([b"a\nb\nc\n"]))
        self.assertIn("skipped 3 records", self.sends([gzip.compress(b"a\nb\nc\nd\n"), b"e\n"]))
        self.assertEqual(lines_in(self.out), [b"a", b"b", b"c", b"d", b"e"])

    def test_a_half_written_line_is_noticed(self):
        self.assertIn("has no line end", self.sends([b"ann,100\nbob,25"]))
        self.refuses([b"ann,100\nbob,2500\ncid,7\n"], "which had no line feed, has grown")
        self.sends([b"ann,100\nbob,25"])
        self.sends([b"ann,100\nbob,25\ncid,7\n"])
        self.assertEqual(lines_in(self.out), [b"ann,100", b"bob,25", b"cid,7"])

    def test_a_bad_line_can_be_corrected(self):
        good = [b'{"k":%d}' % n for n in range(90000)]  # more than is checked at first
        self.assertEqual(self.run_send([joined(good) + b"oops\n"], "--json", "k")[0], NO)
        wait_until("the good lines are committed", lambda: lines_in(self.out) == good)
        self.assertNotIn("cannot verify", self.sends([joined(good) + b'{"k":0}\n'], "--json", "k"))
        self.assertEqual(lines_in(self.out), good + [b'{"k":0}'])

    def test_a_truncated_download_can_be_repeated(self):
        lines = [b"line %d" % n for n in range(50000)]
        packed = gzip.compress(joined(lines))
        self.assertEqual(self.run_send([packed[:len(packed) // 2]])[0], NO)
        self.sends([packed])
        self.assertEqual(lines_in(self.out), lines)

    def test_lines_that_were_too_long_stay_left_out(self):
        text = b"a\n" + b"x" * (2 << 20) + b"\nb\n"
        self.sends([text], "--skip-long")
        self.sends([text + b"c\n"])
        self.assertEqual(lines_in(self.out), [b"a", b"b", b"c"])

    def test_the_position_of_a_program_is_not_overwritten(self):
        with weft.connect(self.node.socket).source(self.stage(), name="import") as source:
            source.send(b"a")
            source.set_position(b"offset 1")
        self.refuses([b"a\nb\n"], "stored by a program")

    def test_any_prefix_of_a_table_can_be_continued(self):
        """The rows are cut at random places, with headers, titles and quoted line feeds."""
        chance = seeded()
        for attempt in range(3 * REPEAT):
            self.name = f"import-{attempt}"
            rows = [b'%d-%d,"%s"' % (attempt, n, chance.choice([b"", b"a\nb", b"x" * 900]))
                    for n in range(900)]
            for count in sorted(chance.sample(range(len(rows)), 3)) + [len(rows)]:
                files = [b"title\nid,text\n" + joined(rows[at:min(at + 400, count)])
                         for at in range(0, count + 1, 400)]
                self.sends(files, "--csv", "--key-field", "id", "--skip-lines", "1")
            ids = [line.split(b",")[0] for line in lines_in(self.out)
                   if line.startswith(b"%d-" % attempt)]
            self.assertEqual(ids, [row.split(b",")[0] for row in rows])
