"""Three Weft nodes with three chitchat nodes of a kind, and with all kinds.

Each kind of cluster (cluster.KINDS) is started once and runs all chapters; the
clusters run side by side. No chapter depends on an earlier one, so each can run
alone."""

import os
import random
import time

from cluster import GRACE, KINDS, Cluster
from processes import Failure, World, check, eventually, expect
from runner import outcome, print_lines


def all_see_all(cluster):
    """every node lists every other, at the right address"""
    cluster.whole()
    wanted = {f"node-{m.id}": m.gossip_addr for m in cluster.all()}
    for member in cluster.all():
        expect(f"addresses at {member}", member.addresses(), wanted)


def sets_reach_all(cluster):
    """every key of every node, and its changes, is right on all"""
    for member in cluster.all():
        for n in range(10):
            cluster.set(member, f"set-{n}", f"first {n} of {member.id}")
    cluster.agree("set-")
    for member in cluster.all():
        before = member.view("set-")[member.id]
        cluster.set(member, "set-0", f"first 0 of {member.id}")
        for n in range(1, 5):
            cluster.set(member, f"set-{n}", f"größer ≥ {n} of {member.id}")
        after = member.view("set-")[member.id]
        expect(f"{member}: the same value again", after["set-0"], before["set-0"])
    cluster.agree("set-")


def deletes_reach_all(cluster):
    """deleted keys are gone on all, and may come back with their old value"""
    for member in cluster.all():
        for n in range(4):
            cluster.set(member, f"del-{n}", f"{n} of {member.id}")
    cluster.agree("del-")
    for member in cluster.all():
        cluster.delete(member, "del-0")
        cluster.delete(member, "del-1")
    cluster.agree("del-")
    for member in cluster.all():
        cluster.set(member, "del-0", f"0 of {member.id}")
    cluster.agree("del-")


def deletions_are_collected(cluster):
    """tombstones are collected on all nodes, and that resets none"""
    for member in cluster.all():
        cluster.set(member, "gc-kept", "kept")
        cluster.set(member, "gc-gone", "gone")
    cluster.agree("gc-")
    before = cluster.counters()
    versions = {m.id: m.view("gc-")[m.id]["gc-gone"][1] for m in cluster.all()}
    for member in cluster.all():
        cluster.delete(member, "gc-gone")
    cluster.agree("gc-")
    for peer in cluster.peers():
        eventually(f"{peer} has collected", lambda: collected(peer, versions))
    for member in cluster.all():
        cluster.set(member, "gc-after", "after")
    cluster.agree("gc-")
    cluster.check_quiet(before)


def collected(peer, versions):
    """Whether a chitchat collected, of each node, a deletion of that version
    or a later one."""
    copies = peer.copies("no-key")
    return all(copies[i]["last_gc_version"] > v for i, v in versions.items())


def ttls_end(cluster):
    """keys with a TTL end on all; another value renews them, the same does not"""
    start = time.monotonic()
    for member in cluster.all():
        for key in ("ttl-same", "ttl-renewed", "ttl-kept"):
            cluster.set_ttl(member, key, "x")
    cluster.agree("ttl-")
    for peer in cluster.peers():
        states = {
            row[2] for copy in peer.copies("ttl-").values()
            for row in copy["keys"].values()
        }
        expect(f"what they are at {peer}", states, {"ttl"})
    for peer in cluster.peers():
        cluster.set(peer, "expire", "x")
        peer.ask("expire expire")
        del cluster.written[peer.id]["expire"]  # when its time has come

    until(start + GRACE / 2)
    renewed = time.monotonic()
    for member in cluster.all():
        before = member.view("ttl-")[member.id]
        cluster.set_ttl(member, "ttl-same", "x")
        after = member.view("ttl-")[member.id]
        expect(f"{member}: the same again", after["ttl-same"], before["ttl-same"])
        cluster.set_ttl(member, "ttl-renewed", "y")
        cluster.set(member, "ttl-kept", "x")
    earliest = {"ttl-same": start + GRACE, "ttl-renewed": renewed + GRACE}
    watch_the_end(cluster, earliest)
    for member in cluster.all():
        del cluster.written[member.id]["ttl-same"]
        del cluster.written[member.id]["ttl-renewed"]
    cluster.agree("ttl-")
    cluster.agree("expire")


def watch_the_end(cluster, earliest):
    """Waits until the keys are gone everywhere; nowhere may one go early."""

    def all_gone():
        left = 0
        for reader in cluster.all():
            view = reader.view("ttl-")
            for owner in cluster.members:
                for key, time_of_end in earliest.items():
                    is_there = key in view.get(owner, {})
                    early = f"{reader} lost {key} of {owner} early"
                    check(early, is_there or time.monotonic() >= time_of_end)
                    left += is_there
        return left == 0

    eventually("keys with a TTL are gone everywhere", all_gone)


def until(moment):
    time.sleep(max(0.0, moment - time.monotonic()))


SIZES = [1, 2, 127, 128, 255, 256, 1000, 4095, 8192, 16384, 32767, 32768]


def sizes_survive(cluster):
    """values of nothing, of 1 B and up to 32 KiB, whether they deflate or not"""
    for member in cluster.owners():
        cluster.set(member, "size-0", "")
        for size in SIZES:
            noise = os.urandom(size // 2 + 1).hex()[:size]
            cluster.set(member, f"size-{size}-noise", noise)
            cluster.set(member, f"size-{size}-dull", "x" * size)
    cluster.agree("size-")


def a_sleeper_is_reset(cluster):
    """a chitchat paused for longer than the tombstones' grace is reset"""
    sleeper = cluster.peers()[-1]
    before = sleep_past_a_deletion(cluster, "away-", [sleeper])
    eventually(f"{sleeper} is reset", lambda: resets(sleeper, before) > 0)
    cluster.agree("away-")
    check_only_sleepers_were_reset(cluster, before, [sleeper])


def two_sleepers_revive_nothing(cluster):
    """two paused nodes do not bring back deleted keys for each other"""
    sleepers = [cluster.members[i] for i in cluster.last_ids()[:2]]
    ours = sleepers[0]
    generation = ours.generation()
    before = sleep_past_a_deletion(cluster, "both-", sleepers)
    # Until then, the others may take its former generation for live once more.
    eventually(f"{ours} joins again after it was declared dead",
               lambda: ours.generation() > generation)
    cluster.agree("both-")
    check_only_sleepers_were_reset(cluster, before, sleepers)


def sleep_past_a_deletion(cluster, prefix, sleepers):
    """Stops some, until all others have deleted a key and collected that. Returns the
    counters of before."""
    awake = [member for member in cluster.all() if member not in sleepers]
    for member in awake:
        cluster.set(member, f"{prefix}kept", "kept")
        cluster.set(member, f"{prefix}gone", "gone")
    cluster.agree(prefix)
    before = cluster.counters()
    versions = {m.id: m.view(prefix)[m.id][f"{prefix}gone"][1] for m in awake}
    for sleeper in sleepers:
        sleeper.pause()
    try:
        for member in awake:
            cluster.delete(member, f"{prefix}gone")
        for peer in (member for member in awake if member in cluster.peers()):
            eventually(f"{peer} has collected", lambda: collected(peer, versions))
        until(time.monotonic() + 0.5)  # a Weft does not say when it has
    finally:
        for sleeper in sleepers:
            sleeper.resume()
    return before


def resets(member, before):
    return member.counters()["resets"] - before[str(member)]["resets"]


def check_only_sleepers_were_reset(cluster, before, sleepers):
    """Checks that the other nodes were not reset, and that no more resets follow."""
    for member in (member for member in cluster.all() if member not in sleepers):
        expect(f"resets of {member}, which was awake", resets(member, before), 0)
    cluster.gather()
    before = cluster.counters()
    until(time.monotonic() + 1)
    cluster.check_quiet(before)


def deaths_are_seen(cluster):
    """a kill on either side is seen by all others"""
    before = cluster.counters()
    victims = cluster.last_ids()
    killed = time.monotonic()
    for victim in victims:
        cluster.gone(victim)
    cluster.gather()
    seen = time.monotonic() - killed
    for member in cluster.all():
        deaths = member.counters()["deaths"] - before[str(member)]["deaths"]
        expect(f"deaths seen by {member}", deaths, len(victims))
    return f"all seen after {seen:.1f} s"


def restarts_replace_old_generations(cluster):
    """a node that restarts replaces its old generation"""
    reborn = cluster.last_ids()
    for node_id in reborn:
        cluster.set(cluster.members[node_id], "life", "first")
        cluster.set(cluster.members[node_id], "life-first", "yes")
    cluster.agree("life")
    for node_id in reborn:
        cluster.gone(node_id)
    for node_id in reborn:
        cluster.set(cluster.start(node_id), "life", "second")
    cluster.agree("life")
    cluster.gather()
    names = sorted(f"node-{node_id}" for node_id in cluster.members)
    for weft in cluster.wefts():
        rows = sorted(row["gossip_id"] for row in weft.members())
        expect(f"one row a member at {weft}", rows, names)


def strangers_are_refused(cluster):
    """a foreign cluster is refused, by us and by them"""
    world = cluster.world
    host, peer = cluster.wefts()[0], cluster.peers()[0]
    start, flags = cluster.kinds[0]
    before = dropped(host, "foreign_cluster")
    ours = world.weft(
        90, seeds=[host.gossip_addr, peer.gossip_addr], cluster="elsewhere")
    theirs = getattr(world, start)(
        1090, seed=host.gossip_addr, cluster="elsewhere", **flags)

    eventually("ours receives BadCluster", lambda: dropped(ours, "bad_cluster") >= 6)
    eventually("both are counted",
               lambda: dropped(host, "foreign_cluster") >= before + 6)
    for stranger in (ours, theirs):
        expect(f"members that {stranger} knows", len(stranger.addresses()), 1)
        stranger.kill()
    for member in cluster.all():
        names = member.addresses().keys() & {"node-90", "node-1090"}
        expect(f"strangers that {member} knows", names, set())
    cluster.gather()


def dropped(weft, reason):
    return weft.info()["gossip"]["dropped"][reason]


def new_nodes_get_large_states(cluster):
    """500 keys of 8 KiB on one node of each kind reach all nodes, also new ones"""
    for member in cluster.owners()[:2]:
        for n in range(500):
            cluster.set(member, f"much-{n}", rows(member.id, n))
    cluster.catch_up()
    cluster.agree("much-")
    newcomers = [cluster.join_weft("4", "auto")]
    for i, kind in enumerate(cluster.kinds[:cluster.spread()]):
        newcomers.append(cluster.join_peer(str(1101 + i), kind))
    cluster.catch_up()
    cluster.agree("much-")
    # None may, if a Weft answers first: its datagrams are small.
    inflated = dropped(newcomers[0], "truncated")
    for newcomer in newcomers:
        cluster.gone(newcomer.id)
    cluster.gather()
    return f"{inflated} replies inflated past 1 MiB"


def rows(node_id, number):
    """8 KiB that deflate well, as rows of a table do."""
    line = f"{node_id},{number},2026-01-01T00:00:00Z,active,127.0.0.1:7741;"
    return (line * (8192 // len(line) + 1))[:8192]


def ipv6_is_no_different(cluster):
    """a cluster of that kind on IPv6: members, addresses and keys are right"""
    other = Cluster(cluster.world, cluster.kind, "[::1]", first_id=51)
    try:
        all_see_all(other)
        for member in other.all():
            other.set(member, "six", f"of {member.id}")
        other.agree("six")
        deaths_are_seen(other)
        for member in other.all():
            other.gone(member.id)  # This fails if the node has exited by itself.
    finally:
        other.close()


def quiet_clusters_stay_live(cluster):
    """while keys change, no node is declared dead or reset"""
    return keep_writing(cluster, seconds=15)


def keep_writing(cluster, seconds, progress=None):
    """Sets and deletes at random, five times a second; checks the counters of
    all each second, and each minute that all agree. Returns what it was."""
    chance = random.Random(seconds)
    before = cluster.counters()
    start = time.monotonic()
    slowest = 0.0
    for second in range(1, seconds + 1):
        for _ in range(5):
            write_something(cluster, chance)
        cluster.check_quiet(before)
        if second % 60 == 0 or second == seconds:
            slowest = max(slowest, time_to_agree(cluster))
            found = (f"{5 * second} writes, all agreed within {slowest:.1f} s, "
                     f"no death, no reset")
            if progress:
                progress(f"after {second} s: {found}")
        until(start + second)
    cluster.check_quiet(before)
    return found


def write_something(cluster, chance):
    member = chance.choice(cluster.all())
    key = f"calm-{chance.randrange(20)}"
    if key in cluster.written[member.id] and chance.random() < 0.4:
        cluster.delete(member, key)
    else:
        value = f"{chance.random()} " * chance.randrange(1, 50)
        cluster.set(member, key, value.strip())


def time_to_agree(cluster):
    start = time.monotonic()
    cluster.agree("calm-")
    return time.monotonic() - start


CHAPTERS = [
    all_see_all,
    sets_reach_all,
    deletes_reach_all,
    deletions_are_collected,
    ttls_end,
    sizes_survive,
    a_sleeper_is_reset,
    two_sleepers_revive_nothing,
    deaths_are_seen,
    restarts_replace_old_generations,
    strangers_are_refused,
    ipv6_is_no_different,
    quiet_clusters_stay_live,
    new_nodes_get_large_states,
]


def run_kind(kind, chapters, programs, weft):
    """Runs the chapters in one cluster; returns how many of them failed."""
    with World(programs, weft) as world:
        cluster = Cluster(world, kind)
        return sum(run_chapter(cluster, chapter) for chapter in chapters)


def run_chapter(cluster, chapter):
    """Returns whether the chapter failed."""
    verdict, report = outcome(chapter.__name__, run_when_complete, cluster, chapter)
    if report:
        report += [*cluster.describe(), *cluster.world.last_words()]
        cluster.close()  # the next chapter starts it again
    print_lines(f"{cluster.kind}: {chapter.__doc__} ... {verdict}", *report)
    return bool(report)


def run_when_complete(cluster, chapter):
    cluster.whole()
    return chapter(cluster)


def long_calm(kind):
    """The long story of one kind of cluster, at LaminarDB's interval."""

    def story(world, minutes, progress):
        cluster = Cluster(world, kind, interval_ms=500)
        try:
            cluster.whole()
            return keep_writing(cluster, round(60 * minutes), progress)
        except Failure:
            progress(*cluster.describe())
            raise

    story.__name__ = f"calm_{kind}"
    story.__doc__ = f"{kind}: {quiet_clusters_stay_live.__doc__}"
    return story


LONG = [long_calm(kind) for kind in KINDS]
