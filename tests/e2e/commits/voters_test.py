"""The voters as an operator sees them: lost machines, `weft forget node`, and reported faults."""

import os
import re
import shutil

from support.admin import ask, served
from support.cluster import ClusterTest, agree, wait_until
from support.disks import on_small_disk
from support.files import Files, lines_in
from support.machine import needs
from support.programs import DONE, NO, TIMED_OUT, Stories
from support.voters import Voters, commits_of, trouble_of, voters_are

USAGE = 2


class VotersTest(ClusterTest, Stories, Voters):
    def start_voters(self, **settings):
        nodes = self.start_nodes(3, **settings)
        self.commit_record(nodes[0], b"first", "--name", "first")
        voters_are(nodes, 1, 2, 3)
        return nodes

    def forget(self, node, *args):
        result = node.run("forget", "node", *args, timeout=60, text=True)
        return result.returncode, result.stdout, result.stderr

    def assert_refused(self, node, args, code, message):
        actual, out, err = self.forget(node, *args)
        self.assertEqual((actual, out), (code, ""), err)
        self.assertIn(message, err)

    def assert_reports(self, node, cause, message):
        """The fault is in the health text, the metric and the log, and the node stays healthy."""
        wait_until("the fault is logged", lambda: message in node.log())
        health = node.run("health", text=True)
        self.assertEqual(health.returncode, DONE)
        self.assertRegex(health.stdout, "^healthy: .*" + message.replace(" (n2)", ""))
        self.assertIn(f'weft_commit_trouble{{cause="{cause}"}} 1\n',
                      ask(node, "GET", "/metrics").text)

    def assert_repaired(self, node, fault, repair):
        wait_until("the repair is logged", lambda: repair in node.log())
        self.assertEqual(trouble_of(node), "")
        self.assertEqual((node.log().count(fault), node.log().count(repair)), (1, 1), node.log())
        self.assertNotRegex(ask(node, "GET", "/metrics").text, r"weft_commit_trouble\{.*\} 1")


class Forget(VotersTest):
    def test_invalid_ids_and_running_nodes_are_rejected(self):
        node = self.start_voters()[0]
        for args, message in (((), "an argument is missing"),
                              (("0",), '"0" is not a node id'),
                              (("",), '"" is not a node id'),
                              (("2", "beta"), '"beta" is not a node id'),
                              ((str(2**64),), "is not a node id"),
                              (("7", "7"), "node 7 is listed twice"),
                              (tuple("456789"), "at most 5 nodes")):
            self.assert_refused(node, args, USAGE, message)
        for nodes in (None, [], "2", [2], ["0"], ["7", "7"], list("456789")):
            self.assertEqual(node.call("forget_node", nodes=nodes)[0], USAGE, nodes)
        for args in (("1",), ("2",), ("2", "--force")):
            self.assert_refused(node, args, NO, f"node {args[0]} is running")
        self.assertEqual(self.forget(node, "7", str(2**64 - 1), "--force"), (
            DONE, f"this node does not know nodes 7, {2**64 - 1}; weft members lists the known "
            "nodes\n"
            f"nodes 7, {2**64 - 1} were not voters\nvoters: 1, 2, 3\n", ""))
        self.assert_refused(self.cluster.node(4).start(), ("7",), NO, "has no node.data_dir")

    def wait_until_reported_dead(self, nodes, *ids):
        def reported(node):
            return re.findall(r'weft_member_state\{.*id="(\d+)".*state="dead"',
                              ask(node, "GET", "/metrics").text)

        wait_until(f"the dead members are {ids}",
                   lambda: all(sorted(map(int, reported(node))) == list(ids) for node in nodes))

    def test_dead_node_is_forgotten_in_a_cluster_without_data_directories(self):
        nodes = [self.cluster.node(i, **served(self.cluster)).start() for i in (1, 2, 3)]
        agree(nodes, (1, 2, 3))
        for _ in range(2):  # A forgotten node may return, and its next death is reported again.
            for running in ("1", "3"):
                self.assert_refused(nodes[0], (running,), NO, f"node {running} is running")
            nodes[2].kill()
            self.wait_until_reported_dead(nodes[:2], 3)
            for node in nodes[:2]:
                self.assertEqual(self.forget(node, "3"), (DONE, "forgot node 3\n", ""))
                self.wait_until_reported_dead(nodes[:2])
            nodes[2].start()
            agree(nodes, (1, 2, 3))
        self.assertEqual(self.forget(nodes[0], "7"), (
            DONE, "this node does not know node 7; weft members lists the known nodes\n", ""))

    def test_only_a_possible_voter_needs_a_data_directory_and_a_majority(self):
        nodes = [self.start_node(i, **served(self.cluster), **{"checkpoint.expect": 5})
                 for i in (1, 2)]
        nodes += [self.cluster.node(i, **served(self.cluster)).start() for i in (3, 4, 5)]
        agree(nodes, range(1, 6))
        with_disk, diskless = survivors = nodes[0], nodes[2]
        for node in (nodes[1], *nodes[3:]):
            node.kill()
        self.wait_until_reported_dead(survivors, 2, 4, 5)
        self.assert_refused(diskless, ("2", "4"), NO, "run the command on node 1 (n1)")
        self.assert_refused(with_disk, ("2",), NO, "add --force")
        self.assertEqual(self.forget(with_disk, "3")[0], DONE)  # It is running, but has no vote.
        self.assertEqual(self.forget(diskless, "4")[0], DONE)
        self.assertEqual(self.forget(with_disk, "5")[0], DONE)
        self.wait_until_reported_dead(survivors, 2)
        with_disk.kill()
        self.wait_until_reported_dead([diskless], 1, 2)
        self.assertEqual(self.forget(diskless, "1", "2"), (DONE, "forgot nodes 1, 2\n", ""))
        self.wait_until_reported_dead([diskless])

    def test_absent_voter_is_removed_and_repeating_changes_nothing(self):
        nodes = self.start_voters()
        history = commits_of(nodes[1])["history"]
        nodes[2].kill()
        agree(nodes[:2], (1, 2))
        self.assertIn(f"history  {history} (latest epoch from node 1, generation "
                      f"{nodes[0].info()['generation']})\n           voters   1, 2, 3 (absent)\n",
                      nodes[1].run("info", text=True).stdout)
        self.assertEqual(self.forget(nodes[1], "3"),
                         (DONE, "removed node 3 from the voters\nvoters: 1\n", ""))
        self.assertEqual(self.forget(nodes[1], "3", "--force"),
                         (DONE, "node 3 was not a voter\nvoters: 1\n", ""))
        self.assertEqual(commits_of(nodes[1])["history"], history)
        wait_until("the change is logged", lambda: "the only voter is now node 1" in nodes[1].log())
        nodes[1].kill()
        self.commit_record(nodes[0], b"second")

    def test_lost_majority_is_reported_and_recovered_by_force(self):
        nodes = self.start_voters(**served(self.cluster))
        survivor = nodes[2]
        for node in nodes[:2]:
            node.kill()
            shutil.rmtree(self.data_dir(node.number))
        fault = "cannot commit: waiting for a majority of the voters"
        self.assert_reports(survivor, "majority", fault)
        self.assertIn("run: weft forget node 1 2 --force", trouble_of(survivor))
        self.assert_refused(survivor, ("1", "2"), NO, "add --force")
        self.assert_refused(survivor, ("1", "--force"), NO, "node 2 is missing too")

        code, out, err = self.forget(survivor, "1", "2", "--force")
        self.assertEqual(code, DONE, err)
        self.assertRegex(out, r"^removed nodes 1, 2 from the voters\n"
                              r"recovered by force; commits resume after epoch \d+\nvoters: 3\n$")
        self.assertIn("must return with an empty node.data_dir", err)
        self.assertEqual(self.forget(survivor, "1", "2", "--force"),
                         (DONE, "nodes 1, 2 were not voters\nvoters: 3\n", ""))
        self.assert_repaired(survivor, fault, "enough nodes are present to commit again")
        self.assertEqual(survivor.log().count("the cluster was recovered by force"), 1)

        self.assertEqual(lines_in(self.commit_record(survivor, b"second")), [b"second"])
        nodes = [self.start_node(1), self.start_node(2), survivor]
        voters_are(nodes, 1, 2, 3)
        self.assertEqual([row["name"] for row in commits_of(nodes[0])["names"]], ["first"])

    def test_forgotten_node_with_later_commits_is_reported_until_it_returns_empty(self):
        voter, other = self.start_nodes(2)
        self.commit_record(other, b"first")
        voters_are([voter, other], 1)
        other.kill()
        self.commit_record(voter, b"lost")
        voter.kill()
        other = self.start_node(2)
        wait_until("it waits", lambda: "the only voter" in trouble_of(other))
        self.assertEqual(self.forget(other, "1", "--force")[0], DONE)
        self.commit_record(other, b"second")
        returned = self.start_node(1)
        wait_until("the fault is reported",
                   lambda: "node 1 still has the commit history" in trouble_of(other))
        returned.stop()
        os.unlink(os.path.join(self.data_dir(1), "commits"))
        voters_are([returned.start(), other], 2)
        wait_until("the fault has ended", lambda: not trouble_of(other))


class WaitVoters(VotersTest):
    def assert_times_out(self, node, count, message):
        """A loaded node may not answer in time at all, which gives another message."""
        def is_reported():
            result = node.run("members", "--wait-voters", str(count), "--timeout", "300ms",
                              text=True)
            self.assertEqual((result.returncode, result.stdout), (TIMED_OUT, ""), result.stderr)
            return message in result.stderr

        wait_until("the missing voter is reported", is_reported)

    def assert_returns(self, node, count):
        result = node.run("members", "--wait-voters", str(count), timeout=60, text=True)
        self.assertEqual(result.returncode, DONE, result.stderr)
        self.assertRegex(result.stdout, "^ *ID ")

    def test_new_cluster_has_no_voters_until_its_first_commit(self):
        node = self.start_node(1)
        self.assert_times_out(node, 1, "chooses them with its first commit")
        self.commit_record(node, b"first")
        self.assert_returns(node, 1)
        for count in ("0", "6"):
            self.assertEqual(node.run("members", "--wait-voters", count).returncode, USAGE)

    def test_replacement_counts_only_once_it_votes_and_a_fourth_node_need_not_vote(self):
        nodes = self.start_voters()
        for node in nodes[1:]:
            node.kill()
        shutil.rmtree(self.data_dir(3))
        new = self.start_node(3)
        agree([nodes[0], new], (1, 3))
        self.assert_times_out(
            nodes[0], 2, "1 of 2 voters is present; the voters are 1, 2 (absent), 3 (absent)")

        self.start_node(2)
        self.assert_returns(new, 3)
        nodes[0].kill()
        self.commit_record(new, b"second")

        voters_are([self.start_node(1), new], 1, 2, 3)
        self.assert_returns(self.start_node(4), 3)


class LostCommits(VotersTest):
    """The advice of docs/sources-and-sinks/procedures.md for partitions and spool directories."""

    def worker(self, node, name):
        return self.recv(node, "--commit-to", self.path(name), "--partition", "0/1", "--follow",
                         "--commit-interval", "7ms")

    def deliver(self, name):
        os.rename(self.path(name, f"{name}\n"), self.path(f"spool/{name}"))

    def assert_refused_worker(self, node, name, message):
        worker = self.worker(node, name)
        self.fails_with(worker, message)

    def test_partition_and_spool_resume_after_a_forced_recovery(self):
        voter, other = self.start_nodes(2)
        spool = self.path("spool")
        os.mkdir(spool)
        worker = self.worker(voter, "old")
        source = self.source(voter, "--from", spool, "--follow")

        def commit(name):
            self.deliver(name)
            wait_until(f"{name} is committed", lambda: os.path.isdir(self.path("old")) and
                       name.encode() in lines_in(self.path("old")))

        commit("kept")
        voters_are([voter, other], 1)
        wait_until("node 2 knows the commit", lambda: any(
            int(row["records"]) == 1 for row in commits_of(other).get("names", [])))
        self.assertEqual(other.stop(), DONE)
        commit("lost")
        worker.end()
        self.deliver("waiting")
        wait_until("only the waiting file is left", lambda: ["waiting"] == [
            name.rpartition("-")[2] for name in os.listdir(spool) if name.startswith(".sent-")])
        source.end()
        voter.kill()

        other = self.start_node(2)
        wait_until("it waits", lambda: "the only voter" in trouble_of(other))
        self.assertEqual(self.forget(other, "1", "--force")[0], DONE)
        self.assert_refused_worker(other, "old", "lost its commit history")
        self.assert_refused_worker(other, "new", "weft forget partition")
        other.run("forget", "partition", self.stage(), "0").check_returncode()
        self.worker(other, "new")

        refusal = self.send(other, b"", "--from", spool)
        self.assertEqual(refusal.returncode, NO)
        names = re.search(rb"(?s)weft: (\S+) follows .* rename it to (\S+)", refusal.stderr)
        os.rename(*names.groups())
        self.send(other, b"", "--from", spool).check_returncode()
        wait_until("the file is published", lambda: lines_in(self.path("new")) == [b"waiting"])
        self.assertEqual(lines_in(self.path("old")), [b"kept", b"lost"])


class Faults(VotersTest):
    @needs("namespaces")
    def test_full_data_dir_is_reported_until_there_is_room(self):
        data_dir = self.data_dir(1)
        small_disk = on_small_disk(data_dir, 2**20)
        node = self.start_node(1, launcher=small_disk, **served(self.cluster))
        self.commit_record(node, b"first")
        files = self.path("files")
        sink, source = self.recv(node, "--commit-to", files), self.source(node)
        mounted = f"/proc/{node.process.pid}/root{data_dir}"
        filler = f"{mounted}/rest"
        # The node needs room only for a new journal, which it begins when the current one is
        # deleted. The open file keeps the space of the deleted journal in use.
        self.enterContext(open(f"{mounted}/commits", "rb"))
        with self.assertRaises(OSError), open(filler, "wb") as f:
            f.write(bytes(1 << 20))
        os.unlink(f"{mounted}/commits")

        source.write([b"second"])
        wait_until("a write fails", lambda: "cannot store commit decisions" in node.log())
        fault = "cannot commit: this node cannot write to its node.data_dir"
        self.assert_reports(node, "disk", fault)
        os.unlink(filler)
        self.end_input(source, sink)
        self.assertEqual(lines_in(files), [b"second"])
        self.assert_repaired(node, fault, "this node can write to its data directory again")

    def test_second_history_is_reported_until_its_file_is_deleted(self):
        kept = self.start_node(1, seeds=[], **served(self.cluster))
        other = self.start_node(2, seeds=[])
        for node in (kept, other):
            self.commit_record(node, b"first")
        history = commits_of(kept)["history"]
        other.stop()
        other.seeds = [kept.gossip_addr()]
        other.start()
        fault = "node 2 (n2) has another commit history"
        self.assert_reports(kept, "history", fault)
        other.stop()
        os.unlink(os.path.join(self.data_dir(2), "commits"))
        other.start()
        voters_are([kept, other], 1)
        self.commit_record(other, b"second")
        self.assertEqual(commits_of(other)["history"], history)
        self.assert_repaired(kept, fault, "no live node has another commit history")


class OneVoter(VotersTest):
    def test_only_voter_commits_alone_and_the_others_wait_for_it(self):
        settings = {"checkpoint.voters_max": 1}
        nodes = self.start_nodes(3, **settings)
        self.commit_record(nodes[0], b"first")
        voters_are(nodes, 1)
        nodes[0].kill()
        wait_until("the others wait",
                   lambda: "waiting for node 1, the only voter" in trouble_of(nodes[1]))
        voter = self.start_node(1, **settings)
        self.commit_record(nodes[1], b"second")
        voters_are([voter], 1)
        for node in nodes[1:]:
            node.kill()
        self.assertEqual(lines_in(self.commit_record(voter, b"third")), [b"third"])
        self.assertEqual(trouble_of(voter), "")


class Zones(VotersTest):
    def assert_critical(self, node, *zones):
        table = node.run("members", text=True).stdout
        self.assertRegex(table, r"ENTRIES +ZONE\n")
        self.assertEqual(re.findall("Losing (.*) would stop commits", table), list(zones))
        self.assertIn(f"}} {int(bool(zones))}", re.search(
            r"^weft_zone_critical.*", ask(node, "GET", "/metrics").text, re.M).group())

    def test_commits_survive_the_loss_of_the_zone_with_the_lowest_ids(self):
        def start(number):
            settings = {"node.zone": "aaabc"[number - 1], "checkpoint.voters_max": 3}
            return self.start_node(number, **settings, **served(self.cluster))

        nodes = [start(number) for number in range(1, 6)]
        agree(nodes, range(1, 6))
        survivor = nodes[4]
        self.commit_record(survivor, b"first")
        voters_are(nodes, 1, 4, 5)
        self.assert_critical(survivor)
        for node in nodes[:3]:
            node.kill()
        self.assertEqual(lines_in(self.commit_record(survivor, b"second")), [b"second"])
        agree(nodes[3:], (4, 5))
        self.assert_critical(survivor, "zone b", "zone c")
        start(2)
        voters_are([survivor], 2, 4, 5)
        self.assert_critical(survivor)

    def test_nodes_without_a_zone_share_one(self):
        nodes = self.start_voters(**served(self.cluster))
        self.assertNotIn("zone", nodes[0].run("members", text=True).stdout.lower())
        self.assertNotIn("zone", nodes[0].call("members")[1][0])
        self.assertRegex(ask(nodes[0], "GET", "/metrics").text, r"weft_zone_critical\{.*\} 0")
        self.start_node(4, **{"node.zone": "a"})
        voters_are(nodes, 1, 2, 4)
        self.assert_critical(nodes[0], "the nodes without a zone")


class DefaultCluster(Files):
    def test_commits_continue_when_the_machine_of_the_leader_vanishes(self):
        sinks = [self.sink(2), self.sink(3)]
        self.placed(2, 3)
        flow = self.flow(2)
        self.commits(self.dirs[2])
        voters_are(self.nodes, 1, 2, 3)
        self.nodes[0].freeze()  # Unlike a killed process, it closes no connection.
        agree(self.nodes[1:], (2, 3))
        self.commits_more(self.dirs[2])
        self.ends(flow, sinks)
        self.check(flow, self.dirs[1:])
        for node in self.nodes[1:]:
            self.assertIn("the voters are now nodes 1 (n1), 2 (n2), 3 (n3)", node.log())
            self.assertNotIn("cannot commit", node.log())
