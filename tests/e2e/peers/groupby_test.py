"""docs/examples/groupby must be exact through crashes, and only because it aligns its barriers."""

import collections
import pathlib
import shutil
import signal
import subprocess
import time

from support import ROOT
from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, agree, seeded, wait_until
from support.ports import free_port
from support.programs import FAST
from support.proxy import TcpProxy

# With this, the example still counts each barrier in its own round, but no record waits for it.
UNALIGNED = r"""
    #include <weft.h>

    static struct weft_message held[4][1024];
    static unsigned first[4], end[4], is_paused[4];

    static int next_message(struct weft_peers *p, struct weft_message *m, size_t *count)
    {
        for (;;) {
            for (int n = 1; n <= 3 && count == NULL; n++) {
                if (!is_paused[n] && first[n] < end[n]) {
                    *m = held[n][first[n]++ % 1024];
                    is_paused[n] = 1;
                    return WEFT_OK;
                }
            }
            int rc = count == NULL ? weft_peers_recv(p, m) : weft_peers_drain(p, m, 1, count);

            if (rc != WEFT_OK || (count && *count == 0) || m->kind != WEFT_MESSAGE_BARRIER) {
                return rc;
            }
            held[m->from][end[m->from]++ % 1024] = *m;
        }
    }

    #define WEFT_PEERS_ALIGN 0
    #define weft_peers_recv(p, m) next_message(p, m, NULL)
    #define weft_peers_drain(p, m, one, count) next_message(p, m, count)
    #define weft_peers_resume(p, n) memset(is_paused + n, 0, (n ? 1 : 4) * sizeof(unsigned))
"""


class GroupBy(ClusterTest):
    def prepare(self, rows, header="#include <weft.h>", delay_s=0):
        """With a delay, only the messages from node 1 to node 3 are late."""
        self.folder, self.chance = pathlib.Path(self.path("groupby")), seeded()
        shutil.copytree(pathlib.Path(ROOT, "docs/examples/groupby"), self.folder)
        recovery = self.folder / "recovery.c"
        recovery.write_text(recovery.read_text().replace("#include <weft.h>", header))
        self.compile("groupby")
        port = free_port()
        self.proxy = TcpProxy(port)
        self.addCleanup(self.proxy.close)
        self.proxy.forward.delay = delay_s
        self.nodes = {1: self.start_node(1, **FAST, **{"shuffle.peer": f"3@{self.proxy.addr}"}),
                      2: self.start_node(2, **FAST),
                      3: self.start_node(3, **FAST, **{"shuffle.bind": f"127.0.0.1:{port}"})}
        agree(list(self.nodes.values()), [1, 2, 3])
        values = collections.defaultdict(list)
        for n in self.nodes:
            pairs = [(f"key {i * n % 997}", i - 500) for i in range(rows + 700 * n)]
            (self.folder / f"{n}.csv").write_text("".join(f"{k},{v}\n" for k, v in pairs))
            for key, value in pairs:
                values[key].append(value)
        self.expected = sorted(f"{key},{len(each)},{sum(each)}" for key, each in values.items())

    def compile(self, name):
        compile_sources(self.folder / name, "-DROUND_LINES=1000", *self.folder.glob("*.c"))

    def start_all(self, **options):
        return {n: self.start(n, **options) for n in self.nodes}

    def assert_failure(self, programs, cause):
        for n, program in programs.items():
            self.assertEqual(program.wait(2 * LIMIT_S), 1, self.log(n))
            self.assertIn(cause, self.log(n).splitlines()[-1])

    def start(self, n, count=3, name="groupby"):
        with open(self.folder / f"{n}.log", "ab") as log:
            return self.start_process([f"./{name}", str(count), f"{n}.csv", str(n)],
                                      {"WEFT_NODE_SOCKET": self.nodes[n].socket},
                                      cwd=self.folder, stderr=log)

    def log(self, n):
        return (self.folder / f"{n}.log").read_text()

    def results(self):
        return list(self.folder.glob("?/result"))

    def totals(self, programs):
        for n, program in programs.items():
            self.assertEqual(program.wait(2 * LIMIT_S), 0, self.log(n)[-1000:])
        return sorted(line for path in self.results() for line in path.read_text().splitlines())

    def kill_one(self, programs):
        """Kills a program or a node after a snapshot. Returns False if no work is pending."""
        n = self.chance.randint(1, 3)
        saved = self.log(n).count("saved") if self.chance.random() < 0.7 else 0
        wait_until("a snapshot is saved", lambda: self.results() or (
            self.log(n).count("saved") > saved), every=0.005, quiet=True)
        time.sleep(self.chance.uniform(0, 0.03))
        subprocess.Popen.send_signal(programs[n], signal.SIGSTOP)
        if self.results():
            subprocess.Popen.send_signal(programs[n], signal.SIGCONT)
            return False
        if self.chance.random() < 0.3:
            self.nodes[n].restart()
        programs[n].end()
        programs[n] = self.start(n)
        return True

    def run_jobs(self, kills):
        """Runs jobs until so many kills have hit, and yields whether each was exact."""
        for _ in range(kills):
            programs = self.start_all()
            while kills > 0 and self.kill_one(programs):
                kills -= 1
            yield self.totals(programs) == self.expected
            if kills == 0:
                return
            for n in self.nodes:
                shutil.rmtree(self.folder / str(n))
                (self.folder / f"{n}.log").unlink()
        self.fail("the kills do not hit")


class EvenLinks(GroupBy):
    is_release_check = True  # CI has the same kills over an uneven link.
    usual_seconds = 50

    def test_totals_are_exact_through_fifty_kills(self):
        self.prepare(400_000)
        self.assertTrue(all(self.run_jobs(50)))


class UnevenLink(GroupBy):
    usual_seconds = 60

    def test_totals_are_exact_through_fifty_kills(self):
        self.prepare(150_000, delay_s=0.05)
        self.assertTrue(all(self.run_jobs(50)))
        self.assertGreater(self.proxy.forward.hits["delay"], 100)


class WithoutAlignment(GroupBy):
    usual_seconds = 20

    def test_totals_are_wrong_over_an_uneven_link(self):
        self.prepare(30_000, header=UNALIGNED, delay_s=0.05)
        self.assertFalse(all(self.run_jobs(50)))


class Reruns(GroupBy):
    usual_seconds = 20

    def test_second_run_survives_a_lost_disk_but_needs_all_peers(self):
        self.prepare(3000)
        for is_lost in False, False, True:
            if is_lost:
                shutil.rmtree(self.folder / "2")
            self.assertEqual(self.totals(self.start_all()), self.expected)
            for n in 1, 3:
                self.assertEqual("the peer on node 2 has none" in self.log(n), is_lost)
        self.assertNotIn("discarding", self.log(2))
        self.assertNotIn("lost", "".join(map(self.log, self.nodes)))
        self.assert_failure({3: self.start(3)}, "may be outdated")
        self.assertEqual(self.start(3, count=1).wait(LIMIT_S), 1)
        self.assertIn("other peers", self.log(3))

    def test_input_is_read_as_saved_or_refused_with_its_cause(self):
        self.prepare(0)
        for n in 2, 3:
            self.nodes[n].stop()
        (self.folder / "1.csv").write_bytes(b'\xef\xbb\xbfa,1\r\n\r\n"b,c",2\r\na,-4')
        self.assertEqual(self.totals({1: self.start(1, count=1)}), ['"b,c",1,2', "a,2,-3"])
        for data, cause in ((b"a,2\n", "other input"), (b"key,value\n", "header"),
                            ("a,1\n".encode("utf-16"), "UTF-8"), (b"a,1\rb,2\r", "line feed"),
                            (b"a,1\nb;2\n", "line 2"), (b"a" * 70_000, "too long"),
                            (b'"a,1\nb",2\n', "quote"), (b'a,"1,234"', "integer"),
                            (b"a,%d" % (1 << 63), "integer"), (b"a,-", "integer"),
                            (b"a,%d\n" % (1 << 62) * 2, "64 bits")):
            (self.folder / "1.csv").write_bytes(data)
            self.assertEqual(self.start(1, count=1).wait(LIMIT_S), 1)
            self.assertIn(cause, self.log(1).splitlines()[-1])
            shutil.rmtree(self.folder / "1")


class ChangedJobs(GroupBy):
    usual_seconds = 15

    def test_new_query_accepts_neither_old_snapshots_nor_old_peers(self):
        self.prepare(0)
        self.assertEqual(self.totals(self.start_all()), self.expected)
        query = self.folder / "query.c"
        query.write_text(query.read_text().replace(
            "return parse_row(", 'return strstr(row, "key 1") ? QUERY_SKIP : parse_row('))
        self.compile("filter")
        (self.folder / "3/code").unlink()  # The example of release 0.10 has no such file.
        files = {path: path.read_bytes() for path in self.folder.glob("?/*")}
        self.assert_failure(self.start_all(name="filter"), "other code")
        self.assertEqual({path: path.read_bytes() for path in self.folder.glob("?/*")}, files)
        for n in self.nodes:
            shutil.rmtree(self.folder / str(n))
        self.assert_failure({1: self.start(1), 2: self.start(2), 3: self.start(3, name="filter")},
                            "different queries")
        self.assertEqual(self.totals(self.start_all(name="filter")),
                         [line for line in self.expected if "key 1" not in line])

    def test_directories_of_two_jobs_are_not_combined(self):
        self.prepare(0)
        self.totals(self.start_all())
        (self.folder / "1").rename(self.folder / "earlier")
        shutil.rmtree(self.folder / "2")
        (self.folder / "2.csv").write_text("a,1\n")
        self.totals(self.start_all())
        shutil.rmtree(self.folder / "1")
        (self.folder / "earlier").rename(self.folder / "1")
        self.assert_failure({1: self.start_all()[1]}, "other input at another peer")


class Mistakes(GroupBy):
    usual_seconds = 20

    def test_wrong_count_is_reported(self):
        self.prepare(0)
        self.assert_failure(self.start_all(count=2), "check PEERS")
        self.assertIn("more peers than the 2", "".join(map(self.log, self.nodes)))
        self.assertEqual(self.results(), [])
        self.start_all(count=4)
        wait_until("the wait is reported", lambda: "waiting for 4 peers" in self.log(1))

    def test_replacement_with_a_new_id_is_named(self):
        self.prepare(0)
        (self.folder / "3.csv").rename(self.folder / "4.csv")
        (self.folder / "3.csv").write_text("key,value\n")  # This interrupts the job.
        programs = self.start_all()
        self.assert_failure({3: programs.pop(3)}, "header")
        self.nodes.pop(3).stop()
        self.nodes[4] = self.start_node(4, **FAST)
        agree(list(self.nodes.values()), [1, 2, 4])
        self.start(4)
        self.assert_failure(programs, "node 4 is not one of the 3 nodes")

    def test_job_finishes_after_rejected_rows_are_removed(self):
        self.prepare(3000)
        path = self.folder / "3.csv"
        rows = path.read_text()
        others = {n: self.start(n) for n in (1, 2)}
        for text in "key,value\n" + rows, rows + "key,value\n":
            path.write_text(text)
            self.assert_failure({3: self.start(3)}, "header")
        self.assertIn("saved snapshot", self.log(3))
        path.write_text(rows)
        self.assertEqual(self.totals({**others, 3: self.start(3)}), self.expected)


class Keys(GroupBy):
    def test_many_keys_lengthen_the_rounds_and_match_however_they_are_quoted(self):
        self.prepare(0)
        keys = range(50_000)
        for n, row, last in ((1, "{},1\n", 'a"b,1'), (2, '"{}",2\n', '"a""b",2'),
                             (3, '{},"3"\n', "")):
            (self.folder / f"{n}.csv").write_text("".join(map(row.format, keys)) + last)
        expected = sorted(['"a""b",2,3', *(f"{key},3,6" for key in keys)])
        for _ in "computed", "restored":
            self.assertEqual(self.totals(self.start_all()), expected)
        self.assertIn(self.log(1).count("saved"), range(3, 15))
