#!/usr/bin/env python3
"""Weft's gossip core and the real chitchat, compared field by field.

    differential.py [--seed N] [--times N]
    differential.py --seed N --only histories/0.10/7

Four things are tried, with chitchat 0.10 and with 0.13:

messages    random ones of every type, V0 and (0.13) V1: what either encodes the
            other decodes to the same fields
damage      messages with a few bytes changed: both refuse, or both read the same
states      random ones, held by one node and told to another
histories   a few nodes, random writes, exchanges, losses, repetitions, restarts
            and time; after every step all that twins know is the same

The seed is printed first. Each case has its own chance, drawn from the seed and
its name, so --only repeats it without the others. What Weft is meant to do
otherwise stands in DEVIATIONS; anything else that differs is a failure. The kind
`deviations` shows that both still do what stands there."""

import argparse
import contextlib
import random
import sys
import time

sys.dont_write_bytecode = True

import peers
import random_messages
import shown
import twins
from processes import Failure, check
from twins import Difference, Program, alike, readable

REFERENCES = {"0.10": "interop-twin-0-10", "0.13": "interop-twin-0-13"}
VERSIONS = {"0.10": [0], "0.13": [0, 1]}  # that it decodes
CASES = {"messages": 1000, "damage": 1000, "states": 300, "histories": 25, "deviations": 1}
STEPS = 90  # of a history
DATAGRAM_MAX = 65507
OPEN_BLOCK_MAX = 16384  # of a delta's last block, counted before it is compressed
OP_MAX = 9200  # the longest operation of a history

# What Weft is meant to do otherwise than chitchat.
DEVIATIONS = {
    "lowered version": "SetMaxVersion below an entry of its node: Weft drops the"
    " message, chitchat decodes it and then ends its gossip task",
    "stray": "a SynAck without its receiver in the digest, from an address that the"
    " receiver does not know: Weft drops it, chitchat takes it in",
    "gc equals max": "0.10.0 rejects for ever, or resets at, a delta with"
    " just the last_gc_version that it knows; Weft does as 0.10.1 and later",
    "about ourselves": "a delta about the node itself: Weft ignores it, chitchat"
    " takes foreign keys into its own state",
    "reset with nothing": "the Node operation of a reset that was cut before its"
    " first entry: Weft keeps it back, chitchat sends it and its peer is wiped",
    "last the dead": "of nodes that the peer lacks, those that are dead here come"
    " last in Weft's deltas; chitchat has them among the others",
    "old hearsay": "a dead member that this node never saw alive is in its digests and"
    " deltas for 30 seconds; in chitchat's for half the grace, from when it heard of it."
    " Here that grace is too short to show it",
    "least news first": "the delta of an Ack begins with the members with the fewest new"
    " entries; in chitchat's, as in a SynAck of both, they follow the unknown ones",
    "first letter": "chitchat panics where a key's first letter is not ASCII and"
    " its listeners are asked; Weft takes any UTF-8",
    "deleted again": "delete or delete_after_ttl of a tombstone: Weft says that"
    " there is no such key; chitchat writes a new tombstone, or makes an empty"
    " value visible",
    "revival": "a delta that collected less than this copy, which was reset, and"
    " does not reach its last_gc_version: Weft rejects it, for it may hold what"
    " was deleted, and tells a peer no such thing; chitchat applies it and tells it",
    "peer's collection": "a node delta to a peer that has not come up to its"
    " last_gc_version: Weft states the peer's version, for a delta that is cut short"
    " would be rejected as a revival; chitchat states its own",
    "corrupt zstd": "a compressed block that was damaged and still inflates: it has"
    " no checksum, and releases of libzstd differ in what they make of it",
    "budget": "where a delta is cut: Weft counts what is sent; 0.10 counts the"
    " digest that it got, 0.13 its own in the configured version, and may write"
    " what is too long to be sent",
}


# ---- messages ----


def compare_message(pair, chance):
    """What either encodes, the other decodes to the fields it was made of."""
    version = chance.choice([0, 1])
    fields = random_messages.message(chance, version)
    raw = random_messages.encode(fields, chance).hex()
    ours = pair.weft.ask("recode", raw)["datagram"]

    pair.reads("of fields, read by Weft", raw, fields)
    pair.reads("of Weft's, read by Weft", ours, fields)
    if version not in pair.versions:
        check("chitchat refuses a version of its future", pair.shown(ours) is None)
        return
    alike("a message of fields, read by chitchat", fields, pair.shown(raw))
    alike("a message of Weft's, read by chitchat", fields, pair.shown(ours))
    if not fields["delta"]:  # else the crate insists on the bytes that it read
        theirs = pair.reference.ask("recode", raw)["datagram"]
        pair.reads("of chitchat's, read by Weft", theirs, fields)


def compare_damaged(pair, chance):
    """Both refuse it, or both read the same."""
    version = chance.choice(pair.versions)
    fields = random_messages.message(chance, version)
    whole = random_messages.encode(fields, chance)
    is_compressed = chance.random() < 0.3
    if is_compressed:
        whole = bytes.fromhex(pair.weft.ask("recode", whole.hex())["datagram"])
    datagram = random_messages.damaged(whole, chance).hex()
    ours = pair.weft.ask("read", datagram)
    theirs = pair.shown(datagram)
    if ours.get("drop") == "operation_lowered" and theirs is not None:
        return  # DEVIATIONS: lowered version
    if "message" in ours and ours["message"]["version"] not in pair.versions:
        check("chitchat refuses a version of its future", theirs is None)
        return
    if is_compressed:
        return  # DEVIATIONS: corrupt zstd; that both live on is what is shown
    if "drop" in ours or theirs is None:
        alike(
            f"whether {datagram} is refused (Weft: {ours.get('drop')})",
            "drop" in ours,
            theirs is None,
        )
    else:
        alike(f"what is read in {datagram}", ours["message"], theirs)


# ---- states ----


def compare_states(pair, chance):
    """A node that holds random states tells them to another."""
    history = History(pair, chance)
    history.big = True
    history.begin(2)
    history.fill(0)
    for _ in range(chance.choice([1, 2, 3])):
        history.exchange()


# ---- histories ----


def compare_history(pair, chance):
    """All that the twins of each node know is the same after every step."""
    History(pair, chance).run()


class History:
    """A cluster of a few nodes, each of them twice."""

    def __init__(self, pair, chance):
        self.pair = pair
        self.chance = chance
        self.ids = []
        self.starts = 0
        self.sent = []  # datagrams that may come again, with their senders
        self.states = {}
        self.latest = ()  # what both were told
        self.big = chance.random() < 0.3  # more than a datagram holds

    def begin(self, nodes):
        for program in self.pair.programs:
            program.ask("forget")
        for node in range(nodes):
            self.ids.append(None)
            self.start(node)

    def run(self):
        self.begin(self.chance.choice([2, 3, 4, 5]))
        for _ in range(STEPS):
            step = self.chance.choices(STEP_KINDS, STEP_WEIGHTS)[0]
            step(self)

    # -- what can happen --

    def start(self, node):
        """Also in place of an older generation of it."""
        self.starts += 1
        host = f"10.0.0.{node + 1}" if node % 2 == 0 else f"[2001:db8::{node + 1}]"
        self.ids[node] = [f"node-{node}".encode().hex(), self.starts, f"{host}:7946"]
        version = self.chance.choice(self.pair.versions)
        self.pair.weft.ask("start", node, *self.ids[node])
        self.pair.reference.ask("start", node, *self.ids[node], version)
        self.compare(node)

    def restart(self):
        self.start(self.some_node())

    def write(self):
        node = self.some_node()
        for _ in range(self.chance.choice([1, 1, 1, 3, 12])):
            self.both("set", node, self.some_key(), self.some_value())
        self.compare(node)

    def mark(self):
        node = self.some_node()
        key = self.some_key()
        verb = self.chance.choice(["del", "del", "ttl", "delttl"])
        if verb == "ttl":
            self.both("ttl", node, key, self.some_value())
        elif not self.is_tombstone(node, key):  # DEVIATIONS: deleted again
            self.both(verb, node, key)
        self.compare(node)

    def exchange(self):
        one, other = self.chance.sample(range(len(self.ids)), 2)
        message = self.open(one, other)
        while message is not None and self.chance.random() > 0.08:
            one, other = other, one
            message = self.deliver(message, one, other)

    def repeat(self):
        """A datagram arrives late, again, or at another node."""
        if self.sent:
            message, sender = self.chance.choice(self.sent)
            node = self.some_node()
            if node != sender:
                self.deliver(message, node, sender)

    def stranger(self):
        """A message with random fields, about known and unknown members."""
        node = self.some_node()
        message = random_messages.message(self.chance, self.some_version())
        message["cluster"] = b"twins".hex() if self.chance.random() < 0.8 else ""
        message["digest"] = message["digest"][:20]
        members = [member[:3] for member in self.states[node]]
        for row in message["digest"] + message["delta"]:
            if self.chance.random() < 0.3:
                row[:3] = self.chance.choice(members)
        for rows in ("digest", "delta"):
            message[rows] = without_repetition(message[rows])
        message["digest"].sort(key=random_messages.order)
        self.temper(message, node)
        datagram = random_messages.encode(message, self.chance).hex()
        self.deliver(datagram, node, (node + 1) % len(self.ids))

    def fill(self, node):
        """Introduces members to it, and then tells it their states."""
        version = self.some_version()
        room = random_messages.Room(self.chance.choice([300, 3000, 20000, 55000]))
        delta = random_messages.random_delta(self.chance, room)
        delta = [[*row[:4], 0, *row[5:]] for row in delta if row[5] > 0]
        with_ascii_first(delta)
        digest = [[*row[:3], self.chance.randrange(9), 0, 0] for row in delta]
        digest.sort(key=random_messages.order)
        syn = {"version": version, "type": "syn", "cluster": b"twins".hex()}
        ack = {"version": version, "type": "ack", "digest": [], "delta": delta}
        for message in ({**syn, "digest": digest}, ack):
            datagram = random_messages.encode(message, self.chance).hex()
            self.deliver(datagram, node, (node + 1) % len(self.ids))

    def temper(self, message, node):
        """No delta about the node itself (DEVIATIONS), and no heartbeat so high
        that no later one exceeds it."""
        own = self.ids[node]
        with_ascii_first(message["delta"])
        message["delta"] = [row for row in message["delta"] if row[:3] != own]
        for row in message["digest"]:
            row[3] %= 1000

    def pass_time(self):
        ms = self.chance.choice([1, 300, 1000, 2500, 4000, 7000, 11000])
        self.both("pass", self.chance.randrange(1, ms + 1))
        for node in range(len(self.ids)):
            self.compare(node)

    # -- messages between twins --

    def open(self, one, other):
        ours, theirs = self.both("open", one, self.ids[other][2])
        return self.agreed(one, ours, theirs, asked=None)

    def deliver(self, datagram, node, sender):
        """To both twins; what they answer, or None."""
        message = self.pair.fields(datagram)
        if self.is_stray(message, node, sender) or self.parts_them(message, node):
            return None
        ours, theirs = self.both("receive", node, self.ids[sender][2], datagram)
        self.compare(node)
        return self.agreed(node, ours, theirs, asked=message)

    def agreed(self, node, ours, theirs, asked):
        """Compares what both twins have sent; the one of the two to deliver."""
        ours, theirs = ours["sent"], theirs["sent"]
        alike(f"datagrams that node {node} sends", len(ours), len(theirs))
        if not ours:
            return None
        if theirs[0] is None:  # DEVIATIONS: budget
            check("only a long answer can't be sent", self.big)
            return self.keep(ours[0], node)
        fields = [self.pair.fields(datagram) for datagram in (ours[0], theirs[0])]
        offer = Offer(self.states[node], asked)
        alike_messages(*fields, offer)
        if offer.is_cut(fields[0]):
            size = len(ours[0]) // 2
            check(
                f"Weft cuts a delta where the datagram is full, not at {size} bytes",
                size > DATAGRAM_MAX - OPEN_BLOCK_MAX - OP_MAX,
            )
        if any(map(offer.is_cut, fields)) and offer.has_equals():
            return self.keep(ours[0], node)  # theirs is not theirs next time
        return self.keep(self.chance.choice([ours[0], theirs[0]]), node)

    def keep(self, datagram, node):
        self.sent.append((datagram, node))
        del self.sent[:-40]
        return datagram

    def is_stray(self, message, node, sender):
        """DEVIATIONS: stray."""
        known = [row[2] for row in self.states[node]]
        return (
            message["type"] == "synack"
            and self.ids[node] not in [line[:3] for line in message["digest"]]
            and self.ids[sender][2] not in known
        )

    def parts_them(self, message, node):
        """DEVIATIONS: about ourselves; gc equals max; revival."""
        known = {tuple(row[:3]): row[4:6] for row in self.states[node]}
        for row in message["delta"]:
            gc, highest = known.get(tuple(row[:3]), (0, 0))
            delta_gc, floor, delta_highest = row[3:6]
            is_news = delta_highest > highest
            if row[:3] == self.ids[node]:
                return True
            if delta_gc == highest > gc and (is_news or floor == 0):
                if self.pair.name == "0.10":
                    return True
            if max(delta_gc, delta_highest) < gc and floor <= highest and is_news:
                return True
        return False

    # -- the twins --

    def both(self, *words):
        if words[0] != "state":
            self.latest = words
        return [program.ask(*words) for program in self.pair.programs]

    def compare(self, node):
        ours, theirs = self.both("state", node)
        if ours != theirs:
            raise Difference(f"what node {node} knows{self.after()}", ours, theirs)
        self.states[node] = ours["members"]

    def after(self):
        verb, *words = map(str, self.latest)
        if verb == "receive":
            words[-1] = readable(self.pair.fields(words[-1]))
        return f" after {verb} {' '.join(words)}"

    def is_tombstone(self, node, key):
        own = next(row for row in self.states[node] if row[:3] == self.ids[node])
        return any(entry[0] == key and entry[3] == 1 for entry in own[8])

    # -- chance --

    def some_node(self):
        return self.chance.randrange(len(self.ids))

    def some_version(self):
        return self.chance.choice(self.pair.versions)

    def some_key(self):
        return f"key-{self.chance.choice('abcdefghijklmnop')}é".encode().hex()

    def some_value(self):
        size = 9000 if self.big and self.chance.random() < 0.6 else 20
        return random_messages.text(self.chance, size)


STEPS_AND_WEIGHTS = [
    (History.write, 20),
    (History.mark, 15),
    (History.exchange, 40),
    (History.repeat, 8),
    (History.stranger, 3),
    (History.pass_time, 16),
    (History.restart, 1),
]
STEP_KINDS, STEP_WEIGHTS = zip(*STEPS_AND_WEIGHTS)


def without_repetition(rows):
    return list({random_messages.order(row): row for row in rows}.values())


def with_ascii_first(delta):
    """DEVIATIONS: first letter."""
    for *_, entries in delta:
        for entry in entries:
            if entry[0] >= "80":
                entry[0] = b"k".hex() + entry[0]


class Offer:
    """The delta that answers a digest, by the rules of both twins: which members,
    up to which version, in which order."""

    def __init__(self, state, asked):
        self.highest = {}
        self.ranks = {}
        self.collections = {}  # which Weft tells
        self.withheld = set()  # DEVIATIONS: revival
        lines = {tuple(row[:3]): row[3:] for row in asked["digest"]} if asked else {}
        for row in state if asked else []:
            self._consider(row, lines)

    def _consider(self, row, lines):
        member = tuple(row[:3])
        _, last_gc, highest, liveness, is_scheduled, entries = row[3:]
        _, peer_gc, peer_max = lines.get(member, (0, 0, 0))
        if is_scheduled or highest <= peer_max:
            return
        if peer_gc > max(last_gc, highest):
            self.withheld.add(member)
            return
        is_ahead = peer_max < peer_gc <= highest  # DEVIATIONS: peer's collection
        self.collections[member] = max(last_gc, peer_gc) if is_ahead else last_gc
        starts_over = peer_gc < last_gc and peer_max < last_gc
        floor = 0 if starts_over else peer_max
        stale = [entry[2] for entry in entries if entry[2] > floor]
        self.highest[member] = max(stale, default=highest)
        if floor > 0:
            self.ranks[member] = (1, -len(stale))
        elif liveness == "dead" and member not in lines:
            self.ranks[member] = (2, 0)  # DEVIATIONS: last the dead
        else:
            self.ranks[member] = (0, highest)

    def is_cut(self, message):
        """Is there more to tell than the message has?"""
        if message["type"] not in ("synack", "ack"):
            return False
        told = {tuple(node[:3]): node[5] for node in message["delta"]}
        return any(
            told.get(member) != highest for member, highest in self.highest.items()
        )

    def as_weft_tells(self, delta):
        """chitchat's, with the collections that Weft tells, and without what it
        does not."""
        return [
            [*node[:3], self.collections.get(tuple(node[:3]), node[3]), *node[4:]]
            for node in delta if tuple(node[:3]) not in self.withheld
        ]

    def has_equals(self):
        return len(set(self.ranks.values())) < len(self.ranks)

    def in_order(self, delta):
        """The ranks of the members that both twins order alike."""
        ranks = [self.ranks.get(tuple(node[:3])) for node in delta]
        return [rank for rank in ranks if rank is None or rank[0] < 2]


def alike_messages(ours, theirs, offer):
    """The versions of Syns differ where the reference is set to V1."""
    same = ["type", "cluster", "digest"]
    if ours["type"] != "syn":
        same.append("version")
    for field in same:
        alike(f"the {field} that is sent", ours[field], theirs[field])
    one, other = ours["delta"], offer.as_weft_tells(theirs["delta"])
    if offer.is_cut(ours) or offer.is_cut(theirs):
        alike_as_far_as_they_go(one, other)
        return
    by_member = random_messages.order
    alike("the delta", sorted(one, key=by_member), sorted(other, key=by_member))
    if ours["type"] == "synack":  # DEVIATIONS: least news first
        alike("the delta's order", offer.in_order(one), offer.in_order(other))


def alike_as_far_as_they_go(one, other):
    """DEVIATIONS: budget; reset with nothing. A member in both deltas begins at the
    same version in both, and the entries are equal as far as the shorter goes."""
    others = {tuple(node[:3]): node for node in other}
    for node in one:
        twin = others.get(tuple(node[:3]))
        if twin is not None:
            count = min(len(node[6]), len(twin[6]))
            alike("where a node delta begins", node[:5], twin[:5])
            alike("the entries of a node delta", node[6][:count], twin[6][:count])


# ---- deviations ----


def compare_deviations(pair, chance):
    """Where they are meant to differ they do, and just so."""
    case = History(pair, chance)
    case.begin(2)
    at = {"0.10": 20, "0.13": 25}[pair.name]
    part(case, "gc equals max", told_of(case, "a", (0, 0, 20), (20, 20, 25)), (25, at))
    part(case, "revival", told_of(case, "b", (67, 0, 65), (60, 65, 66)), (65, 66))
    part(case, "deleted again", deleted_twice(case, 0, "del"), (2, 3))
    part(case, "deleted again", deleted_twice(case, 1, "delttl"), (2, 3))
    part(case, "peer's collection", told_below_its_collection(case), (23, 0))
    lowered = lowered_version(case)
    drop = pair.weft.ask("read", lowered).get("drop")
    part(case, "lowered version", (drop, pair.shown(lowered) is None), ("operation_lowered", False))
    part(case, "about ourselves", told_of_itself(case), (2, 9))


def part(case, deviation, found, wanted):
    claim = f"Weft and chitchat {case.pair.name}: {deviation}: {DEVIATIONS[deviation]}"
    alike(claim, list(found), list(wanted))


def told_of(case, name, *deltas):
    """What node 0 knows of a member after deltas of (gc, from, max)."""
    member = [name.encode().hex(), 1, "10.0.0.9:7946"]
    blank = {"version": 0, "cluster": b"twins".hex()}
    case.both("receive", 0, member[2], encoded(
        case, {**blank, "type": "syn", "digest": [[*member, 1, 0, 0]], "delta": []}))
    for gc, floor, highest in deltas:
        node = [*member, gc, floor, highest, [[b"k".hex(), "", highest, 0]]]
        case.both("receive", 0, member[2], encoded(
            case, {**blank, "type": "ack", "digest": [], "delta": [node]}))
    return highest_of(case, 0, member)


def told_below_its_collection(case):
    """The last_gc_version that either tells a peer which was reset at 23 and has
    come to 22."""
    member = [b"c".hex(), 1, "10.0.0.9:7946"]
    told_of(case, "c", (0, 0, 23))
    syn = {"version": 0, "type": "syn", "cluster": b"twins".hex(), "delta": []}
    datagram = encoded(case, {**syn, "digest": [[*member, 1, 23, 22]]})
    answers = case.both("receive", 0, member[2], datagram)
    deltas = [case.pair.fields(answer["sent"][0])["delta"] for answer in answers]
    return [next(row[3] for row in delta if row[:3] == member) for delta in deltas]


def told_of_itself(case):
    node = [*case.ids[0], 0, 2, 9, [[b"k".hex(), "", 9, 0]]]
    ack = {"version": 0, "type": "ack", "digest": [], "delta": [node]}
    case.both("receive", 0, case.ids[1][2], encoded(case, ack))
    # chitchat has written one version more before: see `deleted again`.
    return highest_of(case, 0, case.ids[0])


def deleted_twice(case, node, verb):
    case.both("set", node, b"k".hex(), b"v".hex())
    case.both("del", node, b"k".hex())
    case.both(verb, node, b"k".hex())
    return highest_of(case, node, case.ids[node])


def lowered_version(case):
    node = [*case.ids[0], 0, 0, 9, [[b"k".hex(), "", 9, 0]]]
    ack = {"version": 0, "type": "ack", "digest": [], "delta": [node]}
    plain = random_messages.node_bytes(node) + b"\2" + (5).to_bytes(8, "little")
    head = bytes.fromhex(encoded(case, {**ack, "delta": []}))[:4]
    return (head + random_messages.blocks(plain, case.chance)).hex()


def encoded(case, message):
    return random_messages.encode(message, case.chance).hex()


def highest_of(case, node, member):
    """The max_version that either twin knows."""
    states = [answer["members"] for answer in case.both("state", node)]
    rows = [next(row for row in state if row[:3] == member) for state in states]
    return [row[5] for row in rows]


# ---- the tries ----


class Pair:
    """Weft's program and one of the references'."""

    def __init__(self, name, weft, reference):
        self.name = name
        self.versions = VERSIONS[name]
        self.weft = weft
        self.reference = reference
        self.programs = [weft, reference]

    def fields(self, datagram):
        return self.weft.ask("read", datagram)["message"]

    def shown(self, datagram):
        """What chitchat's decoder finds; None if it refuses."""
        text = self.reference.ask("show", datagram)["text"]
        return None if text is None else shown.fields(text)

    def reads(self, which, datagram, fields):
        """Weft's decoder finds these fields in it."""
        alike(f"a message {which}", self.weft.ask("read", datagram), {"message": fields})


TRIES = {
    "messages": compare_message,
    "damage": compare_damaged,
    "states": compare_states,
    "histories": compare_history,
    "deviations": compare_deviations,
}


def try_case(pair, seed, kind, number):
    """Failing, it says how to try it again."""
    chance = random.Random(f"{seed}/{kind}/{pair.name}/{number}")
    try:
        TRIES[kind](pair, chance)
    except Failure as failure:
        again = f"differential.py --seed {seed} --only {kind}/{pair.name}/{number}"
        raise Failure(f"{again}\n    {failure}") from None


@contextlib.contextmanager
def running(options, name):
    """Both programs, as a pair."""
    with contextlib.ExitStack() as stack:
        programs = []
        for path in (
            options.tools / "interop_twin",
            options.target_dir / "release" / REFERENCES[name],
        ):
            programs.append(Program(path))
            stack.callback(programs[-1].close)
        yield Pair(name, *programs)


def numbers_of(kind, options):
    """Which cases; one if --only names one."""
    only = options.only.split("/")
    if len(only) == 3:
        return [int(only[2])]
    return range(CASES[kind] * options.times)


def is_wanted(kind, name, options):
    only = options.only.split("/") if options.only else []
    return all(want == have for want, have in zip(only, [kind, name]))


def main():
    options = parse_arguments()
    peers.build(options.target_dir)
    print(f"seed {options.seed}", flush=True)
    for name in REFERENCES:
        for kind in TRIES:
            if not is_wanted(kind, name, options):
                continue
            began = time.monotonic()
            numbers = numbers_of(kind, options)
            with running(options, name) as pair:
                for number in numbers:
                    try_case(pair, options.seed, kind, number)
            took = time.monotonic() - began
            print(
                f"chitchat {name}, {kind}: {len(numbers)} alike ({took:.1f} s)",
                flush=True,
            )
    return 0


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    twins.add_places(parser)
    parser.add_argument("--seed", type=int, default=time.time_ns() % 10**9)
    parser.add_argument("--times", type=int, default=1, metavar="N",
                        help="so many times the usual number of cases")
    parser.add_argument("--only", default="", metavar="KIND/VERSION/NUMBER",
                        help="or as much of it from the left as matters")
    return parser.parse_args()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"differential: {failure}")
