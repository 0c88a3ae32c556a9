"""The manual's calls of polars, pyarrow, pandas and DuckDB return the values that were sent.

The calls are taken from the manual's tables. They read the batches and the committed files of
inputs that are saved in the ways of common programs, and of mixtures of those inputs."""

import csv
import importlib
import io
import json
import os
import pathlib
import re
import sys
from concurrent.futures import ThreadPoolExecutor

import weft
from support import ROOT
from support.cluster import ClusterTest
from support.machine import needs
from support.programs import Program, Stories

sys.path.insert(0, os.path.join(ROOT, "build/readers"))

LIBRARIES = dict.fromkeys(("duckdb", "pandas", "polars", "pyarrow"))  # filled by setUpModule
CSV, JSON = 0, 1  # The columns of the manual's tables.
BOM = "\ufeff"
COLUMNS = ["id", "name", "note"]
ROWS = [["a1", "'t Hooft", "Zürich"], ["a2", "Jones'", ""], ["#3", "Smith, J.", 'say "hi"'],
        ["a4", "two\nlines", "c:\\"], ["a5", "two\r\nlines", "x;y|z"], ["a6", "plain", "end"]]


def setUpModule():
    """The libraries are imported only now, because the tests are listed before they are fetched."""
    for name in (*LIBRARIES, "pyarrow.csv", "pyarrow.json"):
        importlib.import_module(name)
    LIBRARIES.update({name: sys.modules[name] for name in LIBRARIES})


def section(page, title):
    text = pathlib.Path(ROOT, page).read_text(encoding="utf-8")
    return text.split(f"## {title}\n")[1].split("\n#")[0]


BATCHES = ("docs/sources-and-sinks/sqlite.md", "Reading a batch")
FILES = ("docs/sources-and-sinks/files.md", "Reading committed files")


def calls(place, column):
    """Returns the call of each library in a table of the manual."""
    rows = re.findall(r"(?m)^\| [^|`]*(?:`fsspec` )?\| `(.*)` \| `(.*)` \|$", section(*place))
    found = {row[column].split(".")[0]: row[column] for row in rows}
    assert found.keys() == LIBRARIES.keys(), found
    return found


def as_text(value):
    if value is None or LIBRARIES["pandas"].isna(value):
        return ""
    return f"{value:g}" if isinstance(value, float) else str(value)


def read(call, **names):
    """Evaluates a call. Returns the names of the columns, and the rows that are not blank."""
    table = eval(call, {**LIBRARIES, "io": io, **names})
    if isinstance(table, LIBRARIES["pandas"].DataFrame):
        columns, rows = table.columns, table.values.tolist()
    elif isinstance(table, LIBRARIES["pyarrow"].Table):
        columns, rows = table.column_names, [row.values() for row in table.to_pylist()]
    else:
        columns = table.columns
        is_polars = isinstance(table, LIBRARIES["polars"].DataFrame)
        rows = table.rows() if is_polars else table.fetchall()
    return list(columns), list(filter(any, ([as_text(value) for value in row] for row in rows)))


def saved(rows, end="\n", columns=COLUMNS, **dialect):
    """Returns a CSV file. The writer must see both line breaks in order to quote both."""
    lines = []
    for row in [columns, *rows]:
        csv.writer(line := io.StringIO(), lineterminator="\r\n", **dialect).writerow(row)
        lines.append(line.getvalue().removesuffix("\r\n") + end)
    return "".join(lines)


def csv_files(**dialect):
    windows = saved(ROWS, "\r\n", **dialect)
    return {"Unix": saved(ROWS, **dialect), "Excel": BOM + windows,
            "no last line end": windows.removesuffix("\r\n"), "blank lines": windows + "\r\n\r\n",
            "all quoted": saved(ROWS, quoting=csv.QUOTE_ALL, **dialect)}


def json_lines(rows, end="\n", **options):
    objects = ({k: v for k, v in zip(COLUMNS, row, strict=True) if v != ""} for row in rows)
    return "".join(json.dumps(item, **options) + end for item in objects)


@needs("readers")
class Readers(ClusterTest, Stories):
    usual_seconds = 35

    def setUp(self):
        super().setUp()
        (self.node,) = self.start_nodes(1)

    def send_all(self, stage, sources, flags):
        """Runs one `weft send` for each list of file contents."""
        for texts in sources:
            paths = [pathlib.Path(self.cluster.dir, self.programs()) for _ in texts]
            for path, text in zip(paths, texts, strict=True):
                path.write_bytes(text.encode())
            self.end_well(Program(self, self.node, "send", stage, *map(str, paths), *flags))

    def assert_tables(self, tables, rows, columns):
        self.assertEqual([names for names, _ in tables], [columns] * len(tables))
        self.assertEqual(sorted(row for _, part in tables for row in part), sorted(rows))

    def check_batches(self, sources, rows, flags, kind=CSV, columns=COLUMNS, edit=("", "")):
        """`edit` is a replacement in the calls that the manual asks for."""
        stage = f"s{len(os.listdir(self.cluster.dir))}"
        tables = {call.replace(*edit): [] for call in calls(BATCHES, kind).values()}
        # With this interval, each source becomes one batch.
        batches = weft.connect(self.node.socket).batches(
            stage, self.path(stage), 0, sources=len(sources), commit_interval=60)
        with ThreadPoolExecutor(1) as pool, batches:
            sent = pool.submit(self.send_all, stage, sources, flags)
            sent.add_done_callback(lambda done: done.exception() and batches.close())
            self.addCleanup(sent.result)
            for batch in batches:
                for call, parts in tables.items():
                    with self.subTest(call):
                        parts.append(read(call, batch=batch))
        for call, parts in tables.items():
            with self.subTest(call):
                self.assert_tables(parts, rows, columns)

    def check_files(self, sources, rows, flags, kind=CSV, columns=COLUMNS, edit=("", ""),
                    libraries=LIBRARIES):
        stage = f"s{len(os.listdir(self.cluster.dir))}"
        directory = self.path(stage)
        sink = self.recv(self.node, "--commit-to", directory, "--sources", str(len(sources)),
                         stage=stage)
        self.send_all(stage, sources, flags)
        self.end_well(sink)
        os.makedirs(f"{directory}/.weft", exist_ok=True)  # A running sink has this directory.
        names = {"pathlib": pathlib}
        listing = re.search(r"(?s)```python\n(.*?)```", section(*FILES))[1]
        exec(listing.replace("DIR", directory), names)
        for library in libraries:
            call = calls(FILES, kind)[library].replace(*edit).replace("DIR", directory)
            with self.subTest(call):
                self.assert_tables([read(call, **names)], rows, columns)

    def check(self, *args, **kwargs):
        self.check_batches(*args, **kwargs)
        self.check_files(*args, **kwargs)

    def check_mixtures(self, files, *args, **kwargs):
        """Sends each file as a source of its own, and then all of them as one, in both orders."""
        texts = list(files.values())
        sources = [*([text] for text in texts), texts, texts[::-1]]
        self.check(sources, ROWS * 3 * len(texts), *args, **kwargs)

    def test_csv_files_of_different_programs_are_read(self):
        self.check_mixtures(csv_files(), ["--csv", "--key-field", "id"])

    def test_other_delimiters_are_read(self):
        for delimiter in ";\t":
            self.check([list(csv_files(delimiter=delimiter).values())], ROWS * 5,
                       ["--csv", "--delimiter", delimiter, "--key-field", "id"],
                       edit=('","', repr(delimiter)))

    def test_json_files_of_different_programs_are_read(self):
        files = {"Unix": json_lines(ROWS), "Windows": BOM + json_lines(ROWS, "\r\n"),
                 "no last line end": json_lines(ROWS, ensure_ascii=False).removesuffix("\n"),
                 "blank lines": json_lines(ROWS, " \n\n")}
        self.check_mixtures(files, ["--json", "id"], JSON)
        self.check_batches([list(files.values())], ROWS * len(files), [], JSON)

    def test_single_column_is_read(self):
        rows = [["New York"], ["a;b"], ["#1"], ["x, y"]]
        self.check([[saved(rows, "\r\n", ["home town"])]], rows,
                   ["--csv", "--key-field", "1", "--header"], columns=["home town"])

    def test_rows_that_look_like_another_dialect_are_read(self):
        plain = [[f"a{n}", "Main Street", "x"] for n in range(200)]
        parts = [[*plain, ["#3", "Main Street", "x"], *plain], ROWS[:2], [["a", "b", 'c:\\"']]]
        self.check([[saved(part)] for part in parts], sum(parts, []),
                   ["--csv", "--key-field", "id"])

    def test_types_fit_the_last_row_too(self):
        rows = [*([n, "x", n] for n in range(21000)), [1.5, "x", 7]]
        expected = [list(map(str, row)) for row in rows + rows[:1]]
        for write, flags, kind in ((saved, ["--csv", "--key-field", "id"], CSV),
                                   (json_lines, ["--json", "id"], JSON)):
            self.check([[write(rows[:1])], [write(rows)]], expected, flags, kind)

    def test_line_feeds_in_fields_are_read_across_the_blocks_of_a_library(self):
        rows = [[f"a{n}", "line\n" * 300, "x"] for n in range(1000)]
        self.check([[saved(rows)]], rows, ["--csv", "--key-field", "id"])

    def test_irregular_quoting_is_read_as_weft_send_reads_it(self):
        flags = ["--csv", "--key-field", "id"]
        inches = 'id,name,note\na1,5" disk,x\na2,"a, b",y\n'
        spaced = 'id, "name", "note"\r\na3, "a, b" , "two\nlines"\r\n'
        rows = [["a1", '5" disk', "x"], ["a2", "a, b", "y"], ["a3", "a, b", "two\nlines"]]
        self.check_batches([[inches], [spaced], [spaced, inches], [saved(ROWS, "\r\r\n")]],
                           rows * 2 + ROWS, flags)
        # polars cannot read the original file either.
        self.check_files([[inches]], rows[:2], flags, libraries=LIBRARIES.keys() - {"polars"})

    def test_backslash_escapes_are_read(self):
        files = [saved(ROWS, escapechar="\\", doublequote=False, quoting=quoting)
                 for quoting in (csv.QUOTE_ALL, csv.QUOTE_NONE)]
        self.check_batches([files], ROWS * 2, ["--csv", "--escape", "\\", "--key-field", "id"],
                           edit=("requote=True", r'escape="\\"'))
