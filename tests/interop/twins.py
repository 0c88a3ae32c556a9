"""Twins: a Weft core and a real chitchat node of the same identity, in virtual
time, that are given the same datagrams, writes and moments.

Whatever the one does, the other must do. Messages of an exchange are written by
both twins of its one end, compared, and then one of the two, by chance, is given
to both twins of the other end; so they stay together even where chance decides
(which of equals a delta begins with), and each decodes what the other wrote."""

import json
import pathlib
import subprocess
import time

import peers
from processes import PATIENCE, Failure, Process, read_some, write_all

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent


def add_places(parser):
    """Where the programs are."""
    parser.add_argument("--tools", type=pathlib.Path, metavar="DIR",
                        default=ROOT / "build/release/tests/interop",
                        help="Weft's, built by the target interop_tools")
    parser.add_argument("--target-dir", type=pathlib.Path, metavar="DIR",
                        default=peers.TARGET_DIR, help="where cargo builds chitchat's")


class Program(Process):
    """A twin program: a command a line in, a JSON object a line out."""

    def __init__(self, path):
        self.name = path.name
        self.process = subprocess.Popen(
            [path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
        )
        self.unread = b""

    def ask(self, *words):
        line = " ".join(word if word != "" else "-" for word in map(str, words))
        try:
            write_all(self.process.stdin, line.encode() + b"\n")
        except BrokenPipeError:
            raise Failure(f"{self.name} has ended") from None
        return json.loads(self._line())

    def _line(self):
        deadline = time.monotonic() + PATIENCE
        pieces = [self.unread]
        while b"\n" not in pieces[-1]:
            pieces.append(read_some(self.process.stdout, deadline, self.name))
        line, self.unread = b"".join(pieces).split(b"\n", 1)
        return line


class Difference(Failure):
    """The twins are not alike; says where, and shows both."""

    def __init__(self, claim, weft, reference):
        super().__init__(claim)
        self.weft = weft
        self.reference = reference

    def __str__(self):
        rows = first_difference(self.weft, self.reference)
        return "\n    ".join([super().__str__(), *rows])


def first_difference(weft, reference, place=""):
    """The first field in which they differ, and both its values."""
    pairs = None
    if isinstance(weft, dict) and isinstance(reference, dict):
        keys = sorted(weft.keys() | reference.keys())
        pairs = [(key, weft.get(key), reference.get(key)) for key in keys]
    elif isinstance(weft, list) and isinstance(reference, list):
        if len(weft) == len(reference):
            pairs = [(i, *both) for i, both in enumerate(zip(weft, reference))]
        else:
            place += f" ({len(weft)} and {len(reference)} of them)"
    for key, one, other in pairs or []:
        if one != other:
            return first_difference(one, other, f"{place}/{key}")
    return [
        f"at {place or '/'}:",
        f"weft:      {readable(weft)}",
        f"reference: {readable(reference)}",
    ]


def readable(value):
    return json.dumps(with_text(value), ensure_ascii=False)[:2000]


def with_text(value):
    """Hexadecimal as the text it is."""
    if isinstance(value, list):
        return [with_text(item) for item in value]
    if isinstance(value, dict):
        return {key: with_text(item) for key, item in value.items()}
    if isinstance(value, str):
        try:
            return bytes.fromhex(value).decode()
        except ValueError:
            pass
    return value


def alike(claim, weft, reference):
    if weft != reference:
        raise Difference(claim, weft, reference)
