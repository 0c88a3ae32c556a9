"""`weft pipe --max-failures` with a program whose columns change between runs."""

import pathlib

from support.cluster import wait_until
from support.pipes import OneNode


class ChangingColumns(OneNode):
    def start(self, *flags):
        """Each line of the input is a line of the output, with slashes for line feeds."""
        return self.pipe(1, "tr", "/", r"\n", flags=["--follow", "--max-failures", "1", *flags])

    def test_run_with_another_header_is_set_aside(self):
        self.output()
        pipe = self.start("--csv", "--key-field", "k")
        self.feed(b"x,k/0,1,2\n")
        self.says(pipe, "set aside")  # A run that fails does not define the columns.
        self.feed(b"k,v/1,a\n")
        self.arrives(b"k,v", b"1,a")
        self.feed(b"v,k/b,2\n")
        self.says(pipe, "set aside", 2)
        self.assertIn("the output of tr has different columns", pipe.said())
        self.feed(b'"k","v"/3,c\n')
        self.arrives(b"k,v", b"1,a", b"k,v", b"3,c")
        self.assertEqual(self.failed()[1:], [b"v,k/b,2\n"])

    def test_run_with_more_fields_than_earlier_runs_is_set_aside(self):
        self.output()
        pipe = self.start("--csv", "--key-field", "2")
        self.feed(b"a,1\n")
        self.arrives(b"a,1")
        self.feed(b"b,2,extra\n")
        self.says(pipe, "set aside")
        self.feed(b"c,3\n")
        self.arrives(b"a,1", b"c,3")

    def test_output_that_waits_across_a_restart_defines_the_columns(self):
        pipe = self.start("--csv", "--key-field", "k")
        self.feed(b"k,v/1,a\n")
        out = pathlib.Path(self.path("pipe1/out"))
        wait_until("the output is waiting", lambda: list(out.glob("*0000*")))
        pipe.end()
        pipe = self.start("--csv", "--key-field", "k")
        self.feed(b"k,other/2,b\n")
        self.says(pipe, "set aside")
        self.output()
        self.arrives(b"k,v", b"1,a")
