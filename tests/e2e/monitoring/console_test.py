"""The console in a browser, at a real cluster."""

import datetime
import json
import os
import re
import subprocess

from support.admin import TOKEN, port_of, served
from support.browser import Browser
from support.cluster import ClusterTest, agree, wait_until
from support.disks import on_small_disk
from support.machine import needs
from support.nginx import Nginx
from support.postgres_workers import PostgresTest
from support.programs import Program, Stories
from support.voters import Voters, voters_are

SCREENSHOTS = os.environ.get("SCREENSHOTS")  # a folder, to look at them
MARKUP = "<img src=x onerror=document.title=1>"


@needs("browser")
class ConsoleTest(ClusterTest, Stories, Voters):
    def browse(self, port, path="/", **how):
        browser = Browser(**how)
        self.addCleanup(browser.close)
        browser.open(f"http://127.0.0.1:{port}{path}")
        return browser

    def log_in(self, page):
        wait_until("the page asks for the token",
                   lambda: page.run("return !document.forms.login.hidden"))
        page.run(f"document.forms.login.token.value = '{TOKEN}'; "
                 "document.forms.login.requestSubmit()")

    def keep(self, browser, name):
        if SCREENSHOTS:
            browser.screenshot(os.path.join(SCREENSHOTS, f"{name}.png"))

    def headings(self, page):
        return page.run("return [...document.querySelectorAll('h2')]"
                        ".filter((h) => h.offsetParent).map((h) => h.innerText)")

    def tone(self, page):
        return page.run("return document.getElementById('verdict').className")


class Console(ConsoleTest):
    usual_seconds = 40

    def test_killed_node_is_named_and_text_stays_text(self):
        nodes = self.cluster.start(3, **{"admin.bind": "127.0.0.1:0"})
        nodes[1].set("<script>document.title='x'</script>", "<b>bold</b>")
        for node in nodes[1:]:
            self.recv(node, "--follow")
        source = self.source(nodes[0], "--sinks", "2")
        page = self.browse(port_of(nodes[0]))
        page.wait_for("All 3 nodes are active")
        source.write([b"%d" % i for i in range(1000)])
        page.wait_for("<script>document.title='x'</script>", "#keys")
        self.assertEqual(page.run("return document.title"), "Weft")
        self.assertEqual(page.run("return document.querySelectorAll('#keys b').length"), 0)
        page.wait_for("n1\tn3", "#flows")
        nodes[0].call("barrier")
        page.wait_for("committed", "#checkpoints")
        self.assertLessEqual({"Checkpoints", "Traffic between nodes", "KV entries"},
                             set(self.headings(page)))
        self.keep(page, "healthy")

        nodes[2].kill()
        page.wait_for("n3 is dead", "#verdict")
        self.assertTrue(page.text("#nodes").startswith("n3 dead"), page.text("#nodes"))
        page.wait_for("died\tn3", "#changes")
        self.keep(page, "dead")
        agree(nodes[:2], (1, 2))

    def test_verdict_is_that_of_health(self):
        nodes = self.cluster.start(2)
        wrong = {"gossip.advertise": "127.0.0.1:9"}
        page = self.browse(port_of(
            self.cluster.node(3, **{"admin.bind": "127.0.0.1:0", **wrong}).start()))
        page.wait_for("n3 is not healthy: other nodes cannot reach this node", "#verdict")
        for node in nodes:
            node.kill()
        page.wait_for("n3 is active alone: lost contact with n1, n2", "#verdict")

    def test_verdict_is_red_when_all_nodes_are_live_but_cannot_commit(self):
        nodes = self.start_nodes(2, **{"admin.bind": "127.0.0.1:0"})
        self.commit_record(nodes[1], b"weft")
        voters_are(nodes, 1)
        nodes[0].kill()
        os.unlink(os.path.join(self.data_dir(1), "commits"))
        agree([self.start_node(1), nodes[1]], (1, 2))
        page = self.browse(port_of(nodes[1]))
        page.wait_for("cannot commit: waiting for node 1, the only voter", "#verdict")
        self.assertEqual(self.tone(page), "bad")

    def test_token_is_asked_for_if_there_is_one(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        page = self.browse(port_of(node), width=400, dark=True)
        page.wait_for("secrets token", "#login")
        self.assertEqual(page.text("#refusal"), "")
        page.run("document.forms.login.token.value = 'wrong'; document.forms.login.requestSubmit()")
        page.wait_for("The node has rejected this token", "#login")
        self.keep(page, "login")
        self.log_in(page)
        page.wait_for("The only node is active")
        self.assertLessEqual(page.run("return document.documentElement.scrollWidth"), 400)
        self.assertEqual(self.headings(page), ["Stages", "Nodes"])
        self.keep(page, "narrow")

    @needs("nginx")
    def test_page_works_below_the_path_of_a_proxy(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        nginx = Nginx(self.cluster.dir, port_of(node))
        self.addCleanup(nginx.close)
        page = self.browse(nginx.port, "/weft/")
        page.run("sessionStorage.setItem('token', 'of another page')")
        self.log_in(page)
        page.wait_for("The only node is active")
        page.open(f"http://127.0.0.1:{nginx.port}/weft/")
        page.wait_for("The only node is active")
        self.assertEqual(page.run("return sessionStorage.getItem('token')"), "of another page")
        nginx.close()
        page.wait_for("The node that serves this page is not responding")


class Pipelines(ConsoleTest):
    usual_seconds = 35

    def pipe(self, node, source, target, *program):
        directory = self.path(f"{source}-{target}-{node.number}")
        return Program(self, node, "pipe", source, target, "--follow", "--dir", directory,
                       "--", *program)

    def commit_to(self, node, stage, *args, **how):
        directory = self.path(f"{stage}-{node.number}")
        return self.recv(node, "--follow", "--commit-to", directory, *args, stage=stage, **how)

    def commit_to_small_disk(self, node, stage):
        directory = self.path("small")
        self.start_process([*on_small_disk(directory, 16 * 1024),
                            *node.command("recv", stage, "--follow", "--commit-to", directory)],
                           stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def banner_matches(self, page, stage, *patterns):
        """Waits for an entry of the banner that is about the stage and matches every pattern."""
        def is_shown():
            return any(f"Stage {stage} is " in line and
                       all(re.search(pattern, line) for pattern in patterns)
                       for line in page.run("return [...document.querySelectorAll('.problem')]"
                                            ".map((each) => each.textContent)"))

        try:
            wait_until(f"the banner says {patterns} about {stage}", is_shown, quiet=True)
        except AssertionError as error:
            self.fail(f"{error}, but it says:\n{page.text('#verdict')}")
        self.assertNotEqual(self.tone(page), "good")

    def open_stage(self, page, stage):
        page.run(f"document.querySelector('a[href=\"#stage={stage}\"]').click()")
        wait_until(f"{stage} is open", lambda: page.run(
            "return document.querySelector('#details h3')?.firstChild.data") == stage)

    @needs("namespaces")
    def test_banner_names_stage_node_and_cause_of_five_faults(self):
        one, two, three = nodes = self.start_nodes(3, **{"admin.bind": "127.0.0.1:0"})
        failing = self.path(MARKUP, "#!/bin/sh\nexit 7\n", mode=0o700)
        self.commit_to(one, "results")
        self.pipe(three, "slow", "results", "sh", "-c",
                  "while kill -0 $PPID; do sleep 1; done")  # This ends with the pipe.
        self.pipe(two, "broken", "results", failing)
        self.commit_to_small_disk(two, "large")
        self.commit_to(one, "split", "--partition", "0/2")
        worker = self.commit_to(two, "split", "--partition", "1/2")
        sources = {stage: self.source(one, stage=stage)
                   for stage in ("slow", "broken", "large", "split")}
        sources["slow"].write([b"record"])
        page = self.browse(port_of(one))
        voters_are(nodes, 1, 2, 3)
        page.wait_for("1/2 · n2", "#pipelines")

        worker.end()
        sources["split"].write([b"%d" % i for i in range(20)])
        sources["broken"].write([b"record"])
        sources["large"].write([b"x" * 1000] * 50)
        self.banner_matches(page, "split", "stalled", "partition 1", "n2")
        self.banner_matches(page, "broken", "failing", "n2", "exited with 7", re.escape(MARKUP))
        self.banner_matches(page, "large", "stalled", "n2", "disk .* full")
        self.banner_matches(page, "slow", "behind", "n3", "batch")
        page.wait_for("stalled", "#details h3")
        self.open_stage(page, "broken")
        self.assertEqual(page.text().count(f"{MARKUP} exited with 7"), 1)
        self.assertEqual(page.run("return [document.title, document.images.length]"), ["Weft", 0])
        self.assertLess(page.run("document.getElementById('to-cause').click(); return scrollY"), 99)
        self.keep(page, "faults")

        wait_until("node 3 has published its backlog", lambda: one.get("load:backlog", 3))
        three.kill()
        self.banner_matches(page, "slow", "stalled", "n3", "dead", "stranded")
        page.wait_for("n3 is absent", "#voters")
        self.keep(page, "stranded")

    def test_branches_merges_and_cycles_are_drawn_until_the_data_is_stale(self):
        one, two = self.start_nodes(2, **{"admin.bind": "127.0.0.1:0"})
        self.pipe(one, "a", "b", "cat")
        self.pipe(two, "a", "c", "cat")
        self.pipe(one, "b", "c", "cat")
        self.pipe(two, "c", "a", "sed", "d")
        source = self.source(one, "--name", "import", "--sinks", "2", stage="a")
        page = self.browse(port_of(one))

        def has_rate():
            source.write([b"%d" % i for i in range(20)])
            return re.search(r"[1-9][\d.K]*/s", page.text(".stage[title=c] .figures"))

        # There is one arrow from the source, and one into and out of each pipe.
        wait_until("nine arrows are drawn", lambda: page.run(
            "return document.querySelectorAll('.edges g').length") == 9)
        wait_until("the last stage has a rate", has_rate)
        page.wait_for("All 3 stages are healthy", "#verdict")
        self.assertEqual(self.tone(page), "good")
        self.assertEqual(page.run("return document.querySelectorAll('.pipeline').length"), 1)
        self.open_stage(page, "a")
        page.wait_for("pipe to c\tn2\trunning", "#details")
        page.wait_for("import\tn1\trunning", "#details")
        self.assertRegex(page.text("#commits"), r"\na\t\d+\t.* ago")
        self.keep(page, "cycle")

        two.freeze()
        self.addCleanup(two.thaw)
        page.wait_for("node 2", "#verdict")
        self.assertNotEqual(self.tone(page), "good")
        one.freeze()
        self.addCleanup(one.thaw)
        page.wait_for("The data below is", "#verdict")
        self.assertEqual(self.tone(page), "bad")

    def test_stage_that_is_not_drawn_can_be_found_and_opened(self):
        node = self.cluster.node(1, **{"admin.bind": "127.0.0.1:0"}).start()
        for i in range(8):
            self.recv(node, "--follow", stage=f"s{i}")
        page = self.browse(port_of(node), width=400, dark=True)
        page.wait_for("8 of 8", "#summary")
        page.wait_for("s7", "#others")
        self.open_stage(page, "s7")
        self.assertLessEqual(page.run("return document.documentElement.scrollWidth"), 400)
        page.run("const field = document.getElementById('find-stage'); field.value = 's6'; "
                 "field.dispatchEvent(new Event('input'))")
        self.assertEqual(page.run("return [...document.querySelectorAll('.stage')]"
                                  ".map((box) => box.title)"), ["s6", "s7"])

    def test_fifteen_minutes_of_the_timeline_are_charted_and_listed(self):
        """A test cannot wait for that long, so the page receives a prepared timeline."""
        node, _ = self.start_nodes(2, **{"admin.bind": "127.0.0.1:0"})
        self.commit_to(node, "orders")
        page = self.browse(port_of(node))
        page.wait_for("The only stage is healthy", "#verdict")
        self.assertNotIn("orders", page.text("#changes"))

        samples = [{"age_ms": 1000 * age, "rate_in": 200, "backlog_bytes": None,
                    "rate_out": 0 if 300 < age <= 420 else 200, "backlog_batches": None}
                   for age in range(895, 0, -5)]
        mentions = "node 2 (n2) reports: bad node 2 (leaf)"
        crash = {"age_ms": 410000, "kind": "crashed", "node": "9", "name": MARKUP, "stage": None,
                 "exit_code": 7, "signal": None}
        events = [
            {"age_ms": 300000, "state": "ok", "previous": "stalled", "cause": None},
            {"age_ms": 350000, "state": "stalled", "previous": "idle", "cause": mentions},
            {"age_ms": 400000, "state": "idle", "previous": "stalled", "cause": None},
            {"age_ms": 420000, "state": "stalled", "previous": "ok", "cause": MARKUP},
            {"age_ms": 800000, "state": "ok", "previous": "idle", "cause": None}]
        timeline = {"stages": [{"name": "orders", "samples": samples}], "node_events": [crash],
                    "events": [{"stage": "orders", **event} for event in events]}
        page.run("const real = fetch; window.fetch = async (path, how) => path === 'v1/timeline' "
                 f"? Response.json({json.dumps(timeline)}) : real(path, how)")
        page.wait_for("peak 200/s", ".stage")
        start, middle, end = (datetime.datetime.strptime(text, "%H:%M:%S")
                              for text in page.text(".stage .axis").split())
        for half in middle - start, end - middle:
            self.assertAlmostEqual(half.seconds, 450, delta=10)
        self.assertEqual([row.split("\t")[1:] for row in page.text("#changes tbody").splitlines()],
                         [["orders", "recovered", "", "The stage is no longer stalled."],
                          ["orders", "stalled", "", "n2 reports: bad node 2 (leaf)"],
                          ["orders", "ended", "", "The stage is no longer stalled."],
                          ["", "crashed", MARKUP, "The program has ended with exit code 7."],
                          ["orders", "stalled", "", MARKUP]])
        self.assertEqual(page.run("return document.querySelectorAll('.chart .bad').length"), 2)
        self.assertEqual(self.tone(page), "good")
        self.keep(page, "timeline")


class Crashes(ConsoleTest):
    """The page receives prepared answers, in which crashes keep their ages."""

    def setUp(self):
        super().setUp()
        node, _ = self.cluster.start(2, **{"admin.bind": "127.0.0.1:0"})
        self.recv(node, "--follow", stage="job")
        self.page = self.browse(port_of(node))
        self.page.wait_for("The only stage is healthy", "#verdict")
        self.answer = node.call("pipeline")[1]

    def serve(self, **fields):
        self.page.run("window.real ??= fetch; window.fetch = async (path, how) => "
                      f"path === 'v1/pipeline' ? Response.json({json.dumps(self.answer | fields)}) "
                      ": real(path, how)")

    def serve_crashes(self, *ages_s):
        rows = [{"node": str(age), "name": f"task{age}", "state": "crashed", "generation": None,
                 "crashes": 1, "crashed_ms": 1000 * age, "note": f"task{age} has crashed",
                 "wait_percent": 0, "lost_messages": 0, "lost_ms": None, "alignment_ms": None}
                for age in ages_s]
        self.serve(stages=[self.answer["stages"][0] | {
            "peer_rows": rows, "last_read_ms": 30000, "last_alignment_ms": 40000}])

    def test_only_the_latest_crashes_are_listed_and_a_new_one_is_a_warning(self):
        self.serve_crashes(90, 80, 70, 60, 50, 40, 30)
        self.page.wait_for("last read 30 s ago · last alignment 40 s ago", "#peers")
        for selector, ages in ("#verdict", "30 40 50"), ("#peers", "30 40 50 60 70"):
            self.assertEqual(re.findall(r"task(\d+)", self.page.text(selector)), ages.split())
        self.assertEqual(self.tone(self.page), "good")
        self.serve_crashes(90, 2)
        self.page.wait_for("task2 has crashed", "#verdict")
        self.assertEqual(self.tone(self.page), "warn")

    def test_failing_group_makes_the_banner_red(self):
        self.serve(
            groups=[{"name": "ring", "size": 2, "running": 0, "joining": 0, "members": [],
                     "wait": None, "state": "failing", "condition": "failing", "crashes": 3,
                     "crashed_ms": 20000}],
            faults=[{"cause": "a member was lost", "remedy": None, "nodes": [],
                     "stages": ["ring"]}])
        self.page.wait_for("a member was lost\nGroup ring is failing", "#verdict")
        self.page.wait_for("3 runs failed, most recently 20 s ago", "#groups")
        self.assertEqual(self.tone(self.page), "bad")


class DatabaseFaults(PostgresTest, ConsoleTest):
    usual_seconds = 35
    nodes_count = 3

    def start_node(self, number):
        return super().start_node(number, **{"admin.bind": "127.0.0.1:0"})

    def expect_once(self, page, cause, remedy, name):
        """Both views must begin the fault with its cause, and end it with the nodes' names."""
        fault = rf"{cause}.*\n *{remedy}.*\n *Nodes?: n\d"

        def is_shown_once():
            command = self.nodes[0].run("stages", "lines", text=True).stdout
            return all(re.search(f"(?m)^(lines: )?{fault}", text) and text.count(cause) == 1
                       and not re.search("DIRECTORY|Directory", text)
                       for text in (command, page.text()))

        self.wait_until(f"{cause!r} is shown once", is_shown_once)
        self.keep(page, name)

    def test_fault_of_three_workers_is_shown_once(self):
        for node in self.nodes:
            self.worker(options="on_error='retry'", node=node)
        page = self.browse(port_of(self.nodes[0]))
        with self.postgres.connect(autocommit=False) as migration:
            migration.execute("ALTER TABLE lines RENAME line TO text")
            self.send([str(i) for i in range(100)], "--sinks", "3")
            self.expect_once(page, "the function is waiting for a lock behind PostgreSQL process "
                                   f"{migration.info.backend_pid}", "Let the other", "lock")
        self.expect_once(page, "UndefinedColumn", "Correct the function", "function")
        self.postgres.query("ALTER TABLE lines RENAME text TO line")
        page.wait_for("The only stage is healthy", "#verdict")
        self.postgres.stop()
        self.wait_until("all workers report the fault", lambda: re.search(
            r"connection failed.*\n.*\nNodes: n\d, n\d, n\d", page.text("#verdict")))
        self.expect_once(page, "connection failed", "Check the database", "database")

    def test_progress_and_a_failing_key_are_shown_above_an_idle_stage(self):
        self.worker(stage="archive")
        workers = [self.worker("""
            def function(batch, db):
                time.sleep(0.5)
                list(map(int, batch))""", "key=bytes, threads=2, on_error='retry'") for _ in "ab"]
        page = self.browse(port_of(self.nodes[1]))
        page.wait_for("Both stages are healthy", "#verdict")
        self.send([MARKUP])
        page.wait_for(f"1 key is failing: {MARKUP}", "#verdict")
        self.assertEqual((self.tone(page), page.run("return document.images.length")), ("warn", 0))
        self.assertRegex(page.text(".stage"), r"(?s)^lines\nok\n.*\n1 record\n.*1 failing key")
        self.send(range(2000))
        page.wait_for("The backlog ends in about", ".stage")
        page.wait_for("Busy threads\n4 of 4", ".stage")
        self.assertRegex(page.text(".stage"), r"Processed\n[1-9]")
        for worker in workers:
            page.wait_for(f"pid {worker.process.pid}\tn1")
