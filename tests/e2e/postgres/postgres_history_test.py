"""PostgreSQL workers notice a cluster or a database that has gone back, and say how to continue."""

import pathlib
import re
import shutil
import signal

from support.postgres_workers import HOLDING, PostgresTest, SharedPostgresTest
from support.voters import commits_of, trouble_of, voters_are

LOST = (r"so the cluster has lost its commit history, or the database belongs to another cluster; "
        r".* run (SELECT weft_reset\('\w+'\))$")
RESTORED = r"has lost batches of stage \w+, because it was restored .* run (SELECT weft_resume.*)$"
# The node's log would forget an epoch only after 512 aborted cuts, so its answer is replaced.
FORGETFUL = """
outcome = weft.postgres._sink.InboxSink._outcome
weft.postgres._sink.InboxSink._outcome = (
    lambda *values: "unknown" if outcome(*values) == "unknown" else "forgotten")
"""


class DatabaseHistory(SharedPostgresTest):
    def other_cluster(self):
        node = self.cluster.node(1, seeds=[], **{"node.data_dir": self.path(f"{self.name}.data")})
        self.addCleanup(node.end)
        return node.start()

    def leave_unresolved(self, lines):
        """Leaves a committed batch whose worker has died before it could record the commit.

        The long interval makes one commit cover both the lines and the end of the input. Otherwise
        the worker could die between two commits, and the source would wait for another worker."""
        worker = self.worker("weft.postgres._inbox.Inbox._record_commit = lambda *_: os._exit(3)",
                             "commit_interval=60")
        self.send(lines)
        self.assertEqual(worker.wait(), 3)

    def test_lost_history_is_an_error_after_the_committed_batches_are_processed(self):
        self.holder(["committed"]).kill()
        emptied = self.other_cluster()
        with self.assertRaisesRegex(Exception, "still has committed batches"):
            self.postgres.query("SELECT weft_reset(%s)", (self.name,))
        way_out = self.expect_exit(self.worker(node=emptied), LOST)[1]
        self.assertEqual(self.lines(), ["committed"])
        self.assertIn("weft_reset", self.stage(emptied)["error"])
        self.assertEqual(self.postgres.value(way_out), 0)
        self.worker(node=emptied)
        self.send(["new"], node=emptied)
        self.expect_lines(["committed", "new"])

    def test_reset_names_the_unresolved_batch_that_holds_up_committed_batches(self):
        worker = self.holder(["first"])
        self.send(["second"])
        self.wait_until("both commits are recorded", lambda: self.count("weft_commits") == 2)
        worker.kill()
        self.postgres.query("DELETE FROM weft_commits WHERE epoch = weft_oldest(stage)")
        emptied = self.other_cluster()
        way_out = self.expect_exit(self.worker(node=emptied), LOST)[1]
        with self.assertRaisesRegex(Exception, "whose outcome is unknown") as caught:
            self.postgres.query(way_out)
        hint = caught.exception.diag.message_hint
        self.postgres.query(re.search(r"SELECT weft_record_commit\(.*?\)", hint)[0])
        self.expect_exit(self.worker(node=emptied), LOST)
        self.assertEqual((self.postgres.value(way_out), self.lines()), (0, ["first", "second"]))

    def test_running_worker_notices_that_its_node_has_lost_the_history(self):
        node = self.other_cluster()
        worker = self.worker(node=node)
        self.send(["a"], node=node)
        self.expect_lines(["a"])
        node.kill()
        shutil.rmtree(node.settings["node.data_dir"])
        node.start()
        self.expect_exit(worker, LOST)

    def test_second_cluster_deletes_no_batch_of_the_first(self):
        self.leave_unresolved(["a"])
        second = self.other_cluster()
        epoch = self.postgres.value("SELECT epoch FROM weft_batches")

        def has_passed_the_epoch():
            decided = int(second.call("outcome", epoch="0", checkpoint="0")[1]["decided"])
            second.call("outcome", epoch=str(decided + 1), checkpoint="0")
            return decided > epoch

        self.wait_until("the second cluster has a higher epoch", has_passed_the_epoch)
        self.expect_exit(self.worker(node=second), LOST)
        self.assertEqual((self.count("weft_batches"), self.lines()), (1, []))
        self.worker()
        self.expect_lines(["a"])
        self.expect_exit(self.worker(node=second), LOST)
        self.send(["b"])
        self.expect_lines("ab")

    def test_cut_that_the_log_has_forgotten_is_resolved_by_an_operator(self):
        for line, function in (("kept", "commit"), ("discarded", "abort")):
            self.new_stage()
            self.leave_unresolved([line])
            message = self.expect_exit(self.worker(FORGETFUL), "the cluster no longer knows .*")[0]
            self.expect_report("the cluster no longer knows whether a batch of epoch")
            self.postgres.query(re.search(rf"SELECT weft_record_{function}\(.*?\)", message)[0])
            worker = self.worker(FORGETFUL)
            self.send([f"after {line}"])
            self.wait_until("the backlog is processed", lambda: self.count("weft_batches") == 0)
            worker.kill()
        self.expect_lines(["kept", "after kept", "after discarded"])

    def test_recorded_commit_does_not_depend_on_the_log(self):
        self.holder(["a"]).kill()
        self.worker(FORGETFUL)
        self.expect_lines(["a"])

    def test_restored_database_stops_all_workers_until_an_operator_resumes_them(self):
        postgres, backup = self.postgres, self.path("backup")
        first = self.worker()
        self.send(["kept"])
        self.expect_lines(["kept"])
        postgres.stop()
        shutil.copytree(postgres.data, backup)
        postgres.start()
        self.send(["lost"])
        self.expect_lines(["kept", "lost"])
        bystander = self.worker()  # This worker has inserted nothing that it could miss.
        self.expect_sinks(2)
        postgres.crash()
        postgres.data = backup
        postgres.start()
        for worker in (first, bystander):
            self.expect_exit(worker, RESTORED)
        self.expect_report("weft_resume")
        postgres.query(self.expect_exit(self.worker(), RESTORED)[1])
        self.worker()
        self.send(["new"])
        self.expect_lines(["kept", "new"])


class RestoreWithoutWorkers(PostgresTest):
    nodes_count = 2
    postgres_settings = {"fsync": "off"}

    def store(self, line, **options):
        worker = self.worker(**options)
        self.send([line])
        self.wait_until("the line is stored", lambda: line in self.lines())
        worker.signal(signal.SIGTERM)
        self.assertEqual(worker.wait(), 0, worker.log())

    def administer(self, statement):
        self.postgres.query(statement, database="postgres")

    def wait_for_all_nodes(self):
        epoch = str(self.postgres.value("SELECT max(epoch) FROM weft_commits"))
        for node in self.nodes:
            values = pathlib.Path(node.settings["node.data_dir"], "values")
            self.wait_until("the node has stored the commit", lambda values=values: re.search(
                rf'"weft:stored:lines":"\d+ {epoch} ', values.read_text("ascii")))

    def test_older_copy_is_refused_on_any_node_after_all_nodes_have_crashed(self):
        self.store("kept")
        self.administer("CREATE DATABASE copy TEMPLATE shop")
        self.store("lost")
        self.wait_for_all_nodes()
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            node.seeds = self.cluster.seeds()
            node.start()
        self.expect_exit(self.worker(node=self.nodes[1], database=self.postgres.url("copy")),
                         RESTORED)
        self.administer("DROP DATABASE shop")
        self.administer("ALTER DATABASE copy RENAME TO shop")
        self.postgres.query(self.expect_exit(self.worker(), RESTORED)[1])
        self.store("new")
        self.expect_lines(["kept", "new"])

    def test_recreated_tables_are_refused_until_they_are_resumed_or_the_stage_is_forgotten(self):
        drop = "DROP TABLE weft_format, weft_stages, weft_commits CASCADE"
        self.store("a")
        self.postgres.query(drop)
        self.postgres.query(self.expect_exit(self.worker(), RESTORED)[1])
        self.store("b")
        self.wait_for_all_nodes()
        self.postgres.query(drop)
        self.assertEqual(self.nodes[1].run("forget", "stage", "lines").returncode, 0)
        self.store("c", node=self.nodes[1])

    def test_complete_copy_and_unrelated_database_are_accepted(self):
        self.store("a")
        self.administer("CREATE DATABASE copy TEMPLATE shop")
        self.administer("DROP DATABASE shop")
        self.administer("ALTER DATABASE copy RENAME TO shop")
        self.store("b")
        self.administer("CREATE DATABASE other")
        self.worker("function = lambda batch, db: None", database=self.postgres.url("other"))
        self.send(["c"])

    def test_database_that_has_lost_only_the_record_of_a_commit_is_accepted(self):
        holder = self.worker(HOLDING)
        self.send(["a"])
        self.expect_log(holder, "holding")
        self.wait_for_all_nodes()
        holder.kill()
        self.postgres.query("DELETE FROM weft_commits")
        self.store("b")
        self.expect_lines("ab")


class ForcedRecovery(PostgresTest):
    nodes_count = 2
    postgres_settings = {"fsync": "off"}

    def start_node(self, number):
        """Without checkpoint.expect, the first of two nodes is the only voter."""
        return self.cluster.node(number, **{"node.data_dir": self.path(f"data{number}")}).start()

    def recover(self, voter, survivor):
        self.wait_until("commits have stopped", lambda: "the only voter" in trouble_of(survivor))
        survivor.run("forget", "node", str(voter.number), "--force").check_returncode()

    def test_workers_continue_if_the_new_history_contains_their_latest_commit(self):
        voter, other = self.nodes
        self.worker(node=other)
        self.send(["a"], node=other)
        voters_are(self.nodes, 1)
        self.expect_lines(["a"])
        history = commits_of(other)["history"]
        voter.kill()
        self.recover(voter, other)
        self.send(["b"], node=other)
        self.expect_lines("ab")
        self.assertNotEqual(commits_of(other)["history"], history)

    def test_workers_stop_if_the_recovery_has_lost_their_latest_commit(self):
        voter, other = self.nodes
        holder = self.worker(HOLDING)
        self.send(["a"])
        voters_are(self.nodes, 1)
        self.assertEqual(other.stop(), 0)
        self.send(["b"])
        self.wait_until("both commits are recorded",
                        lambda: self.postgres.value("SELECT count(*) FROM weft_commits") == 2)
        holder.kill()
        voter.kill()
        self.recover(voter, other.start())
        self.postgres.query(self.expect_exit(self.worker(node=other), LOST)[1])
        self.worker(node=other)
        self.send(["c"], node=other)
        self.expect_lines("abc")
