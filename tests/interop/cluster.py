"""A cluster of Weft and chitchat nodes, and the keys that each should hold."""

from processes import Failure, eventually, expect

GRACE = 3.0  # seconds that a tombstone or a key with a TTL stays, on every node
INTERVAL_MS = 100
PAUSE_MS = 2000  # for which a busy machine may stop a process that is not dead

PROTOCOLS = ["v0", "auto", "v1"]  # in which our three open their exchanges

# How a World starts a chitchat, and with which flags.
OLD = ("chitchat_0_10", {})
NEW = ("chitchat_0_13", {})
V1 = ("chitchat_0_13", {"protocol": "v1"})

KINDS = {
    "0.10": [OLD] * 3,
    "0.13": [NEW] * 3,
    "0.13-v1": [V1] * 3,
    "all-kinds": [OLD, NEW, V1] * 3,
}


class Cluster:
    """Three Weft nodes and the chitchat nodes of a kind.

    `set` and `delete` record the expected state; `agree` waits until every node
    has it, with equal values and versions."""

    def __init__(
        self, world, kind, host="127.0.0.1", first_id=1, interval_ms=INTERVAL_MS
    ):
        self.world = world
        self.kind = kind
        self.kinds = KINDS[kind]
        self.host = host
        self.interval_ms = interval_ms
        self.phi = max(8, PAUSE_MS // interval_ms)
        self.members = {}  # by id, those that should be live
        self.written = {}  # what they wrote: {id: {key: value}}
        self.weft_ids = [str(first_id + i) for i in range(3)]
        self.peer_ids = [str(1000 + first_id + i) for i in range(len(self.kinds))]

    def start(self, node_id):
        """Starts a node of this cluster, or starts it again."""
        if node_id in self.weft_ids:
            return self.join_weft(node_id, PROTOCOLS[self.weft_ids.index(node_id)])
        return self.join_peer(node_id, self.kinds[self.peer_ids.index(node_id)])

    def join_weft(self, node_id, protocol="v0"):
        settings = {
            "gossip.bind": f"{self.host}:0",
            "gossip.interval": f"{self.interval_ms}ms",
            "gossip.phi": self.phi,
            "gossip.protocol": protocol,
            "gossip.tombstone_grace": f"{GRACE:.0f}s",
            "kv.max_node_state": "8MiB",
            "kv.max_value": "32KiB",
            "shuffle.bind": f"{self.host}:0",
        }
        weft = self.world.weft(node_id, seeds=self.seeds(), settings=settings)
        return self._joined(weft)

    def join_peer(self, node_id, kind):
        start, flags = kind
        flags = {
            "interval-ms": self.interval_ms,
            "phi": self.phi,
            "tombstone-grace-ms": int(GRACE * 1000),
            "listen": f"{self.host}:0",
            **flags,
        }
        seed = self.seeds()[0] if self.seeds() else None
        peer = getattr(self.world, start)(node_id, seed=seed, **flags)
        return self._joined(peer)

    def _joined(self, member):
        self.members[member.id] = member
        self.written[member.id] = {}
        return member

    def seeds(self):
        """The Weft nodes: chitchat 0.10 does not answer in V1."""
        return [weft.gossip_addr for weft in self.wefts()]

    def gone(self, node_id):
        """Kills a node, and no longer expects it."""
        del self.written[node_id]
        self.members.pop(node_id).kill()

    def all(self):
        return list(self.members.values())

    def wefts(self):
        return [member for member in self.all() if int(member.id) < 1000]

    def peers(self):
        return [member for member in self.all() if int(member.id) >= 1000]

    def owners(self):
        """One Weft, and a chitchat of each kind."""
        return [self.members[i] for i in (self.weft_ids[0], *self.peer_ids[:self.spread()])]

    def last_ids(self):
        """Another Weft, and another chitchat of each kind."""
        return [self.weft_ids[-1], *self.peer_ids[-self.spread():]]

    def spread(self):
        return len(self.kinds) // 3

    def whole(self):
        """Starts the missing nodes; waits until all see each other."""
        for node_id in (*self.weft_ids, *self.peer_ids):
            if node_id not in self.members:
                self.start(node_id)
        self.gather()

    def gather(self):
        """Waits until every node sees exactly the live ones, each in its current
        generation."""
        wanted = sorted(f"node-{node_id}" for node_id in self.members)

        def see_the_same():
            views = [member.live() for member in self.all()]
            return sorted(views[0]) == wanted and views.count(views[0]) == len(views)

        eventually("all see all, in the same generations", see_the_same)
        for member in self.all():
            eventually(f"{member} sees no older generations",
                       lambda: member.live_count() == len(wanted))

    def set(self, member, key, value):
        member.set(key, value)
        self.written[member.id][key] = value

    def set_ttl(self, member, key, value):
        member.set_ttl(key, value)
        self.written[member.id][key] = value

    def delete(self, member, key):
        member.delete(key)
        del self.written[member.id][key]

    def agree(self, prefix):
        """Waits until every key of every node is right on all of them."""
        seen = []

        def all_agree():
            seen[:] = self.differences(prefix)
            return not seen

        try:
            eventually(f"all agree about {prefix}", all_agree)
        except Failure as failure:
            raise Failure("\n    ".join([str(failure), *seen[:8]])) from None

    def differences(self, prefix):
        views = {member.id: member.view(prefix) for member in self.all()}
        for owner, written in self.written.items():
            own = views[owner].get(owner, {})
            wanted = {k: v for k, v in written.items() if k.startswith(prefix)}
            values = {key: value for key, (value, _) in own.items()}
            if values != wanted:
                yield f"{owner} holds of its own {brief(values, wanted)}"
            for reader in self.all():
                found = views[reader.id].get(owner, {})
                if found != own:
                    yield f"{reader} has of {owner} {brief(found, own)}"

    def catch_up(self):
        """Waits until every node has the latest version of every state. It compares
        versions only, not megabytes of values as `agree` does."""

        def all_hold_the_latest():
            known = {member.id: member.versions() for member in self.all()}
            return all(
                versions.get(f"node-{owner}") == known[owner][f"node-{owner}"]
                for versions in known.values() for owner in known
            )

        eventually("all hold the latest of all", all_hold_the_latest)

    def counters(self):
        """How often each node saw a death, and how often it was reset."""
        return {str(member): member.counters() for member in self.all()}

    def check_quiet(self, since):
        """Checks that no node was declared dead or reset since then."""
        for name, now in self.counters().items():
            then = since[name]
            expect(f"{name}: deaths seen", now["deaths"] - then["deaths"], 0)
            expect(f"{name}: resets", now["resets"] - then["resets"], 0)

    def close(self):
        """Ends all nodes, including any that have already exited after a failure."""
        while self.members:
            node_id, member = self.members.popitem()
            del self.written[node_id]
            member.close()

    def describe(self):
        for member in self.all():
            try:
                yield from member.describe()
            except Exception as failure:  # a dead node must not hide the other rows
                yield f"{member}: {failure}"


def brief(found, wanted):
    """Where they differ, in few words."""
    wrong = [key for key in found.keys() & wanted if found[key] != wanted[key]]
    return (
        f"{len(found)} keys, not {len(wanted)}; "
        f"missing {sorted(wanted.keys() - found)[:3]}, "
        f"too many {sorted(found.keys() - wanted)[:3]}, wrong {sorted(wrong)[:3]}"
    )
