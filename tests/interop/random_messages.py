"""Random gossip messages: as fields, and as bytes of a third
encoder, so that neither Weft's nor chitchat's is taken for right.

A message has the shape in which Weft's twin shows one (twin/twin_print.h):
members are [name, generation, address, ...], strings are hexadecimal."""

import ipaddress
import struct

U64_MAX = 2**64 - 1
TYPES = {"syn": 0, "synack": 1, "ack": 2, "badcluster": 3}
BLOCK_MAX = 0xFFFF


def message(chance, version):
    kind = chance.choice(["syn", "syn", "synack", "synack", "ack", "ack", "badcluster"])
    room = Room(chance.choice([300, 3000, 20000, 55000]))
    digest = random_digest(chance, room) if kind in ("syn", "synack") else []
    delta = random_delta(chance, room) if kind in ("synack", "ack") else []
    return {
        "version": version,
        "type": kind,
        "cluster": text(chance, 255) if kind == "syn" else "",
        "digest": digest,
        "delta": delta,
        "truncated": False,
    }


class Room:
    """What may still be put into the datagram."""

    def __init__(self, size):
        self.rest = size

    def takes(self, size):
        self.rest -= size
        return self.rest >= 0


def random_digest(chance, room):
    lines = {}
    for _ in range(chance.choice([0, 1, 2, 5, 50, 1000])):
        name, generation, addr = member(chance)
        if not room.takes(len(name) // 2 + 60):
            break
        line = [name, generation, addr, *(number(chance) for _ in range(3))]
        lines[order(line)] = line
    return [lines[key] for key in sorted(lines)]


def random_delta(chance, room):
    nodes = {}
    for _ in range(chance.choice([0, 1, 1, 2, 5, 50])):
        node = random_node(chance, room)
        if node is not None:
            nodes[order(node)] = node
    nodes = list(nodes.values())
    chance.shuffle(nodes)
    return nodes


def random_node(chance, room):
    """One node delta; None when it does not fit. A reset that brings nothing is
    no message of Weft's, which keeps it back."""
    name, generation, addr = member(chance)
    last_gc, floor = number(chance), chance.choice([0, number(chance)])
    if not room.takes(len(name) // 2 + 80):
        return None
    entries = random_entries(chance, room)
    if entries:
        highest = entries[-1][2]
    elif floor == 0 and last_gc > 0:
        highest = max(1, number(chance))
    else:
        highest = number(chance)
    return [name, generation, addr, last_gc, floor, highest, entries]


def random_entries(chance, room):
    count = chance.choice([0, 1, 2, 5, 50, 500])
    versions = sorted({max(1, number(chance)) for _ in range(count)})
    entries = []
    for version in versions:
        key, value = text(chance, 300), text(chance, chance.choice([20, 300, 30000]))
        if not room.takes((len(key) + len(value)) // 2 + 20):
            break
        entries.append([key, value, version, chance.randrange(3)])
    return entries


def member(chance):
    return text(chance, 40), number(chance), address(chance)


def number(chance):
    return chance.choice(
        [
            chance.choice([0, 1, 2, 2**31, 2**32, 2**63 - 1, 2**63, U64_MAX - 1, U64_MAX]),
            chance.randrange(1000),
            chance.randrange(2**64),
        ]
    )


LETTERS_MAX = 200  # drawn one by one; what is longer repeats them
ALPHABETS = [
    "abcdefghijklmnopqrstuvwxyz0123456789:-_./",
    "a",
    "\0\t\n\r\"'\\{}[]: ,\x7f",
    "äöüßéñ¿ЖΩ",
    "日本語語彙時間",
    "🦀🧵😀\U0010ffff",
    "aé日🦀",
]


def text(chance, size_max):
    """Hexadecimal UTF-8 of up to so many bytes, often little and seldom all."""
    size = chance.choice(
        [0, 1, chance.randrange(12), chance.randrange(size_max + 1)]
    )
    letters = chance.choice(ALPHABETS)
    whole = "".join(chance.choices(letters, k=min(size, LETTERS_MAX)))
    if size > LETTERS_MAX and chance.random() < 0.5:
        whole = chance.randbytes(size).hex()  # no zstd makes it much shorter
    whole = (whole * (size // LETTERS_MAX + 1)).encode()[:size]
    return whole.decode(errors="ignore").encode().hex()  # no letter is cut


def address(chance):
    port = chance.choice([0, 1, 7946, 65535])
    if chance.random() < 0.6:
        octets = chance.choice([b"\0\0\0\0", b"\xff\xff\xff\xff", chance.randbytes(4)])
        return f"{ipaddress.IPv4Address(octets)}:{port}"
    octets = chance.choice(
        [
            bytes(16),
            bytes(15) + b"\1",
            bytes.fromhex("20010db8") + bytes(11) + b"\7",
            chance.randbytes(16),
        ]
    )
    return f"[{ipaddress.IPv6Address(octets)}]:{port}"


def host_and_port(addr):
    host, port = addr.rsplit(":", 1)
    return ipaddress.ip_address(host.strip("[]")), int(port)


def order(row):
    """Where a member stands among others: name, generation, address."""
    host, port = host_and_port(row[2])
    return bytes.fromhex(row[0]), row[1], host.version, host.packed, port


# ---- bytes ----


def encode(message, chance):
    """The datagram, its blocks stored raw and cut anywhere."""
    out = struct.pack("<HBB", 0xB053, message["version"], TYPES[message["type"]])
    lines = b"".join(member_bytes(line) + struct.pack("<QQQ", *line[3:])
                     for line in message["digest"])
    if message["type"] in ("syn", "synack"):
        if message["version"] == 0:
            out += struct.pack("<H", len(message["digest"])) + lines
        else:
            out += blocks(lines, chance)
    if message["type"] == "syn":
        out += string(message["cluster"])
    if message["type"] in ("synack", "ack"):
        out += blocks(b"".join(map(node_bytes, message["delta"])), chance)
    return out


def string(hexadecimal):
    return struct.pack("<H", len(hexadecimal) // 2) + bytes.fromhex(hexadecimal)


def member_bytes(row):
    host, port = host_and_port(row[2])
    generation = struct.pack("<Q", row[1])
    address = bytes([host.version]) + host.packed + struct.pack("<H", port)
    return string(row[0]) + generation + address


def node_bytes(node):
    *_, last_gc, floor, highest, entries = node
    out = b"\0" + member_bytes(node) + struct.pack("<QQ", last_gc, floor)
    for key, value, version, status in entries:
        out += b"\1" + string(key) + string(value) + struct.pack("<QB", version, status)
    if not entries and highest > 0:
        out += b"\2" + struct.pack("<Q", highest)
    return out


def blocks(plain, chance):
    out = b""
    while plain:
        size = min(len(plain), chance.choice([0, 1, 100, 16384, BLOCK_MAX, BLOCK_MAX]))
        out += b"\2" + struct.pack("<H", size) + plain[:size]
        plain = plain[size:]
    return out + b"\0"


# ---- damage ----


def damaged(datagram, chance):
    """The same with up to three things done to it that a wire may do, or a
    program that means no good."""
    data = bytearray(datagram)
    for _ in range(chance.choice([1, 1, 2, 3])):
        # Behind the header, as a rule: that is short and soon told.
        first = min(4, len(data)) if chance.random() < 0.95 else 0
        at = chance.randrange(first, len(data) + 1)
        end = min(len(data), at + chance.choice([1, 2, 8, 40]))
        chance.choice(DAMAGES)(data, at, end, chance)
    return bytes(data[:65507])


def flip(data, at, end, chance):
    if at < end:
        data[at] ^= 1 << chance.randrange(8)


def put(data, at, end, chance):
    if at < end:
        data[at] = chance.choice([0, 1, 2, 3, 4, 6, 127, 128, 255])


def drop(data, at, end, chance):
    del data[at:end]


def insert(data, at, end, chance):
    data[at:at] = chance.randbytes(end - at)


def repeat(data, at, end, chance):
    data[at:at] = data[at:end]


def cut(data, at, end, chance):
    del data[at:]


DAMAGES = [flip, flip, put, drop, insert, repeat, cut]
