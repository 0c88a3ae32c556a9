"""Encrypted connections between Weft and the crate `snow`, an implementation of Noise
that knows nothing of Weft. Keys and prologue are derived here, as docs/internals/transport.md
says."""

import hashlib
import secrets
import struct

from processes import check, eventually, expect
from twins import Program

SNOW = 77  # its node id
CLUSTER = "noise"
HELLO, VNODE_DATA = 4, 5
REKEY_MESSAGES = 65536
TURN = 4096  # messages that are sent before they are read
ARROW = struct.pack("<II", 0xFFFFFFFF, 4) + b"abcd"  # looks like the start of a stream


def derive(key, number, size):
    """crypto_kdf_derive_from_key of libsodium, with Weft's context."""
    return hashlib.blake2b(key=key, digest_size=size, person=b"weft-key".ljust(16, b"\0"),
                           salt=number.to_bytes(16, "little")).digest()


def noise_words(key):
    """Pre-shared key, preamble and prologue, for the program."""
    gossip = derive(key, 1, 32)
    tag = hashlib.blake2b(CLUSTER.encode(), key=gossip, digest_size=16).digest()[:4]
    preamble = b"WEFT\1" + derive(key, 3, 16)[:8] + tag
    words = derive(key, 2, 32), preamble, preamble + CLUSTER.encode()
    return " ".join(word.hex() for word in words)


def frame(tag, payload):
    return struct.pack(">IB", 1 + len(payload), tag) + payload


def vnode_data(vnode):
    return frame(VNODE_DATA, struct.pack("<I", vnode) + ARROW)


def begin(world, settings=None):
    """A Weft with a key, and the other implementation with what it needs to know."""
    key = secrets.token_bytes(32)
    key_file = world.directory / "weft.key"
    key_file.write_text(key.hex())
    key_file.chmod(0o600)
    snow = world.keep(Program(world.programs / "interop-noise"))
    words = noise_words(key)
    port = ask(snow, "listen", words)["port"]
    weft = world.weft(1, settings={
        "security.key_file": key_file, "cluster.name": CLUSTER,
        "shuffle.peer": f"{SNOW}@127.0.0.1:{port}", **(settings or {})})
    eventually("ready", weft.is_ready)
    return weft, snow, words


def ask(program, *words):
    answer = program.ask(*words)
    check(f"{words[0]}: {answer}", "error" not in answer)
    return answer


def records_from_snow_arrive(world):
    """snow connects to Weft, and its records arrive, also after the keys have changed"""
    weft, snow, words = begin(world)
    recv = world.raw_recv(weft)
    ask(snow, "connect", weft.shuffle_addr, words)
    ask(snow, "send", frame(HELLO, struct.pack("<Q", SNOW)).hex())
    ask(snow, "send", vnode_data(7).hex())
    expect("the first record", recv.record(), (SNOW, 7, ARROW))
    for _ in range(0, REKEY_MESSAGES, TURN):
        ask(snow, "send", vnode_data(8).hex(), TURN)
        for _ in range(TURN):
            expect("one of many", recv.record(), (SNOW, 8, ARROW))
    ask(snow, "send", vnode_data(9).hex())
    expect("the last record", recv.record(), (SNOW, 9, ARROW))


def records_from_weft_arrive(world):
    """Weft connects to snow, and its records arrive"""
    weft, snow, _ = begin(world)
    send = world.raw_send(weft, SNOW)
    send.record(3, ARROW)
    ask(snow, "accept")
    wanted = frame(HELLO, struct.pack("<Q", 1)) + vnode_data(3)
    expect("Hello and the record", ask(snow, "receive", len(wanted))["plain"], wanted.hex())
    send.end()


STORIES = [records_from_snow_arrive, records_from_weft_arrive]
