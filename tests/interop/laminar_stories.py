"""Weft and LaminarDB under strain: several of them at once, frames of 64 MiB,
readers that do not read, and processes that die in the middle of a frame."""

import socket
import struct
import threading
import time
import zlib

import frames
from peer_stories import data_row
from processes import PATIENCE, check, eventually, expect
from shuffle_stories import LAMINAR, connection, meet, received, send_raw

MIB = 1 << 20
EACH = 100  # records from each to each, where all send to all
LARGE_ROWS = 64 * MIB * 8 // 65 - 200  # of 65 bits: a frame just below 64 MiB
MIB_ROWS = MIB // 8


# --- several at once ---


def three_senders_into_two_wefts(world):
    """three LaminarDB nodes send to two Wefts at once, each in its own order"""
    wefts, laminars = crowd(world, wefts=2, laminars=3)
    recvs = [world.raw_recv(weft) for weft in wefts]
    for laminar in laminars:
        for weft in wefts:
            eventually("our address", lambda: laminar.ask(f"lookup {weft.id}")["addr"])
            laminar.ask(f"flood {weft.id} 500 {EACH}")
    for recv in recvs:
        expect_in_order(recv, laminars)
    for laminar in laminars:
        # It counts a record after the write, when we may have read it already.
        all_sent = {"sent": 2 * EACH, "failure": None}
        eventually("all is sent", lambda: laminar.ask("flooded") == all_sent)


def expect_in_order(recv, laminars):
    """EACH records of each of them, and each one's in its order."""
    vnodes = {int(laminar.id): [] for laminar in laminars}
    for _ in range(EACH * len(laminars)):
        peer, vnode, _ = recv.record()
        vnodes[peer].append(vnode)
    for peer, seen in vnodes.items():
        expect(f"what came from {peer}", seen, list(range(EACH)))


def crowd(world, wefts, laminars, settings=None):
    """So many of each in one cluster, all known to all."""
    ours = [world.weft(1, settings=settings)]
    seed = ours[0].gossip_addr
    ours += [world.weft(n + 1, seeds=[seed], settings=settings) for n in range(1, wefts)]
    theirs = [world.laminar(LAMINAR + n, seed=seed) for n in range(laminars)]
    members = wefts + laminars
    for weft in ours:
        eventually(f"{weft} sees all", lambda: len(weft.live_ids()) == members)
    return ours, theirs


def one_of_three_receivers_is_slow(world):
    """a LaminarDB node that does not read stalls our sources to it alone"""
    (weft,), laminars = crowd(world, wefts=1, laminars=3)
    arrow = bytes.fromhex(laminars[0].ask("encode 8000 word")["arrow"])
    slow, *quick = laminars
    slow.ask("stall")
    before = memory_kib(weft)
    flood = Flood(world.raw_send(weft, LAMINAR), arrow, 400)
    eventually("its source waits for it", lambda: flood.has_stopped(weft))
    for node_id, laminar in zip((2002, 2003), quick):
        send = Flood(world.raw_send(weft, node_id), arrow, 50)
        send.end()
        eventually("all of it", lambda: tally(laminar) == list(range(50)))
    check("the slow one's source still waits", flood.has_stopped(weft))
    grown = memory_kib(weft) - before
    check(f"what waits is bounded; it has grown by {grown} KiB", grown < 32 << 10)

    slow.ask("resume")
    flood.end()
    eventually("all of it, in order", lambda: tally(slow) == list(range(400)))


class Flood:
    """So many records, to vnode 0, 1, 2 and so on, written as they are taken."""

    def __init__(self, send, arrow, count):
        self.send = send
        self.count = count
        self.written = 0
        self.thread = threading.Thread(target=self._write, args=[arrow], daemon=True)
        self.thread.start()

    def _write(self, arrow):
        for vnode in range(self.count):
            self.send.record(vnode, arrow)
            self.written += 1

    def has_stopped(self, weft):
        """In the middle; two looks, and what else is asked takes a while."""
        before = self.written, weft.info()["shuffle"]["sent"]["frames"]
        return before == (self.written, weft.info()["shuffle"]["sent"]["frames"]) and (
            0 < self.written < self.count
        )

    def end(self):
        self.thread.join(PATIENCE)
        expect("records written", self.written, self.count)
        self.send.end()


def tally(laminar, node_id="1"):
    """The vnodes of what a LaminarDB node has received from a Weft, in order."""
    return laminar.ask("tally")["tally"].get(node_id, [])


def memory_kib(weft):
    """The most that it ever had in memory."""
    with open(f"/proc/{weft.process.pid}/status", encoding="ascii") as status:
        (line,) = (line for line in status if line.startswith("VmHWM"))
    return int(line.split()[1])


def a_slow_sink_slows_laminar(world):
    """a sink that does not read slows LaminarDB by TCP, and nothing is lost"""
    weft, laminar = meet(world)
    eventually("our address", lambda: laminar.ask("lookup 1")["addr"])
    recv = world.raw_recv(weft)
    before = memory_kib(weft)
    laminar.ask(f"flood 1 {MIB_ROWS} 100")
    eventually("it waits for us", lambda: has_stopped(weft, laminar))
    sent = laminar.ask("flooded")["sent"]
    check(f"most of it is not even sent, but {sent} are", sent < 50)
    grown = memory_kib(weft) - before
    check(f"what waits is bounded; it has grown by {grown} KiB", grown < 16 << 10)

    for vnode in range(100):
        expect("the next", recv.record()[:2], (LAMINAR, vnode))
    eventually("all is sent", lambda: laminar.ask("flooded")["sent"] == 100)


def has_stopped(weft, laminar):
    """Bytes lie unread at our socket, and LaminarDB's count stands."""
    sent = laminar.ask("flooded")["sent"]
    return unread_bytes(weft.shuffle_addr) > 0 and sent == laminar.ask("flooded")["sent"]


def unread_bytes(addr):
    """Bytes that the kernel holds for the listener at that address."""
    port = int(addr.rpartition(":")[2])
    with open("/proc/net/tcp", encoding="ascii") as table:
        rows = [line.split() for line in list(table)[1:]]
    connections = (row for row in rows if int(row[1].split(":")[1], 16) == port)
    listening = "0A"
    return sum(
        int(row[4].split(":")[1], 16) for row in connections if row[3] != listening
    )


# --- the largest frames ---


def frames_of_64_mib(world):
    """frames of 64 MiB arrive whole both ways, in the default memory budget"""
    weft, laminar = meet(world)
    recv = world.raw_recv(weft)
    eventually("our address", lambda: laminar.ask("lookup 1")["addr"])
    sent = [laminar.ask(f"send-batch 1 {vnode} {LARGE_ROWS}") for vnode in (1, 2)]
    for vnode, answer in zip((1, 2), sent):
        peer, got_vnode, arrow = recv.record()
        expect("peer and vnode", (peer, got_vnode), (LAMINAR, vnode))
        check("it is large", 64 * MIB - 2048 < 4 + len(arrow) <= 64 * MIB)
        expect("the bytes", told(arrow), answer["arrow"])

    send = world.raw_send(weft, LAMINAR)
    for vnode in (3, 4):
        send.record(vnode, arrow)
    send.end()
    wanted = [data_row(1, vnode, LARGE_ROWS, told(arrow)) for vnode in (3, 4)]
    eventually("both", lambda: len(received(laminar)) == 2)
    expect("what arrived", received(laminar), wanted)


def told(arrow):
    """As LaminarDB's program tells of bytes that are too many for a line."""
    return f"{len(arrow)} bytes, adler32 {zlib.adler32(arrow):08x}"


def a_frame_above_64_mib_is_refused(world):
    """neither side sends a frame above 64 MiB, and ours says which one it is"""
    weft, laminar = meet(world)
    eventually("our address", lambda: laminar.ask("lookup 1")["addr"])
    refused = laminar.try_asking(f"send-batch 1 1 {8 * MIB + 128}")
    check(f"LaminarDB refuses: {refused}", "error" in refused)

    arrow = bytes(64 * MIB - 3)
    record = struct.pack("<II", 1, len(arrow)) + arrow
    done = weft.run("send", "laminar", "--raw", "--to", str(LAMINAR), data=record)
    wanted = (
        "weft: record 1 is longer than the 67,108,860 bytes that shuffle.max_frame allows on this "
        "node\n"
    )
    expect("weft send", (done.returncode, done.stderr.decode()), (1, wanted))
    check("our node is well", weft.is_ready())
    send_raw(weft, 2, bytes.fromhex(laminar.ask("encode 3 word")["arrow"]))
    eventually("the next record", lambda: len(received(laminar)) == 1)


# --- ends ---


def our_close_is_understood(world):
    """a Weft that leaves says Close behind its data, and LaminarDB takes both"""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE)
        host, port = listener.getsockname()
        settings = {"shuffle.peer": f"9@{host}:{port}"}
        weft, laminar = meet(world, settings=settings)
        arrow = bytes.fromhex(laminar.ask("encode 3 word")["arrow"])
        record = struct.pack("<II", 5, len(arrow)) + arrow
        for node_id in (LAMINAR, 9):
            to = ["--raw", "--to", str(node_id)]
            expect("sent", weft.run("send", "laminar", *to, data=record).returncode, 0)
        expect("exit code of weft leave", weft.run("leave").returncode, 0)
        connected, _ = listener.accept()
        with connected, connected.makefile("rb") as stream:
            expect("hello", frames.read(stream), frames.hello(1))
            expect("the data", frames.read(stream), frames.vnode_data(5, arrow))
            close = frames.read(stream)
            expect("the tag of the last", close[4], frames.CLOSE)
            check(f"its word: {close[5:]}", close[5:].startswith(b"leaving: "))
            expect("behind it", stream.read(), b"")
    row = data_row(1, 5, 3, arrow.hex())
    eventually("LaminarDB has the data", lambda: received(laminar) == [row])


def laminar_dies_inside_a_frame(world):
    """LaminarDB is killed inside a frame of 64 MiB: counted, and its next life taken"""
    weft, laminar = meet(world)
    eventually("our address", lambda: laminar.ask("lookup 1")["addr"])
    whole = laminar.ask(f"send-batch 1 1 {MIB_ROWS}")["arrow"]
    eventually("no more is read", lambda: waiting_bytes(weft) > MIB)
    laminar.tell(f"send-batch 1 2 {LARGE_ROWS}")
    eventually("its beginning", lambda: unread_bytes(weft.shuffle_addr) > MIB // 16)
    laminar.kill()
    recv = world.raw_recv(weft)
    record = recv.record()
    expect("the whole one", record[:2], (LAMINAR, 1))
    expect("its bytes", told(record[2]), whole)
    eventually("half a frame is counted", lambda: drops(weft)["cut"] == 1)
    expect("connections", weft.info()["shuffle"]["connections"], 0)

    reborn = world.laminar(LAMINAR, seed=weft.gossip_addr)
    eventually("our address", lambda: reborn.ask("lookup 1")["addr"])
    reborn.ask("send-batch 1 4 3")
    expect("of its next life", recv.record()[:2], (LAMINAR, 4))


def waiting_bytes(weft):
    """Of LaminarDB's records, for a sink."""
    stages = weft.info()["stages"]
    return sum(row["waiting_bytes"] for row in stages if row["name"] == "laminar")


def drops(weft):
    return weft.info()["shuffle"]["dropped"]


def a_receiver_dies_inside_our_frame(world):
    """LaminarDB is killed while we send it 64 MiB: a range is lost, then all is well"""
    weft, laminar = meet(world)
    laminar.ask("stall")
    send = world.raw_send(weft, LAMINAR)
    send.record(1, bytes(64 * MIB - 4))
    eventually("a part of it", lambda: unread_bytes(laminar.shuffle_addr) > MIB // 16)
    laminar.kill()
    send.end(code=1)
    said = send.said()
    check(f"a range: {said}", "between 1 and 1 frames may be lost" in said)

    reborn = world.laminar(LAMINAR, seed=weft.gossip_addr)
    arrow = reborn.ask("encode 3 word")["arrow"]
    there = reborn.shuffle_addr
    eventually("its new address", lambda: is_known_at(weft, there))
    send_raw(weft, 2, bytes.fromhex(arrow))
    row = data_row(1, 2, 3, arrow)
    eventually("the next record", lambda: received(reborn) == [row])
    expect("connected to", connection(weft, "out")["addr"], there)


def is_known_at(weft, addr):
    return any(row["shuffle_addr"] == addr and row["live"] for row in weft.members())


def weft_dies_inside_a_frame(world):
    """a Weft is killed inside a frame of 64 MiB: LaminarDB takes its next life"""
    weft, laminar = meet(world)
    laminar.ask("stall")
    arrow = bytes.fromhex(laminar.ask("encode 3 word")["arrow"])
    send = world.raw_send(weft, LAMINAR)
    send.record(1, arrow)
    send.record(2, bytes(64 * MIB - 4))
    eventually("a part of it", lambda: unread_bytes(laminar.shuffle_addr) > MIB // 16)
    weft.kill()
    laminar.ask("resume")
    wanted = [data_row(1, 1, 3, arrow.hex())]
    eventually("the whole record", lambda: received(laminar) == wanted)

    reborn = world.weft(1, seeds=[laminar.gossip_addr])
    eventually("LaminarDB is known", lambda: is_known_at(reborn, laminar.shuffle_addr))
    send_raw(reborn, 3, arrow)
    wanted.append(data_row(1, 3, 3, arrow.hex()))
    eventually("of its next life", lambda: received(laminar) == wanted)


# --- for long ---


def all_keep_streaming(world, minutes, progress):
    """Wefts and LaminarDB nodes stream to each other for long, some restart"""
    wefts, laminars = crowd(world, wefts=2, laminars=2)
    recvs = [world.raw_recv(weft) for weft in wefts]
    start = told_at = time.monotonic()
    rounds = 0
    while time.monotonic() < start + 60 * minutes:
        if rounds % 20 == 19:
            laminars[1] = restarted(world, wefts, laminars[1])
        a_round(world, wefts, recvs, laminars)
        rounds += 1
        if time.monotonic() > told_at + 60:
            told_at += 60
            most = [f"{memory_kib(weft)} KiB" for weft in wefts]
            progress(f"{rounds} rounds; memory at most {' and '.join(most)}")
    for weft in wefts:
        check(f"memory of {weft} is bounded", memory_kib(weft) < 64 << 10)
        expect("frames cut", drops(weft)["cut"], 0)


def restarted(world, wefts, laminar):
    """Its next life, at another port, when all Wefts know of it."""
    laminar.kill()
    reborn = world.laminar(laminar.id, seed=wefts[0].gossip_addr)
    for weft in wefts:
        there = reborn.shuffle_addr
        eventually(f"{weft}: its new address", lambda: is_known_at(weft, there))
    return reborn


def a_round(world, wefts, recvs, laminars):
    """Each sends to each of the other kind, and all arrives in order."""
    arrow = bytes.fromhex(laminars[0].ask("encode 100 word")["arrow"])
    sends = [Flood(world.raw_send(weft, laminar.id), arrow, EACH)
             for weft in wefts for laminar in laminars]
    for weft in wefts:
        for laminar in laminars:
            eventually("our address", lambda: laminar.ask(f"lookup {weft.id}")["addr"])
            laminar.ask(f"flood {weft.id} 500 {EACH}")
    for recv in recvs:
        expect_in_order(recv, laminars)
    for send in sends:
        send.end()
        send.send.close()
    for laminar in laminars:
        for weft in wefts:
            wanted = list(range(EACH))
            eventually("all of it", lambda: tally(laminar, weft.id)[-EACH:] == wanted)


STORIES = [
    three_senders_into_two_wefts,
    one_of_three_receivers_is_slow,
    a_slow_sink_slows_laminar,
    frames_of_64_mib,
    a_frame_above_64_mib_is_refused,
    our_close_is_understood,
    laminar_dies_inside_a_frame,
    a_receiver_dies_inside_our_frame,
    weft_dies_inside_a_frame,
]

LONG = [all_keep_streaming]
