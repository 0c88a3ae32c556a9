#!/usr/bin/env python3
"""Fails on an #include that goes against the arrows between the folders.

    layers.py [ROOT]

A core includes what its arrows allow and what ISO C offers without a clock, a
thread or an errno. An adaptor, named by the end of its file name, includes its one
library besides, and may see the system. Files named *_json.c and *_sodium.c may
include their library too, but are cores in all other respects. A function is defined
in the folder of the header that declares it, so folders call each other only along
the arrows, and never in a circle. Tests and generators of documents are not checked.
"""

import graphlib
import pathlib
import re
import sys
from collections.abc import Iterator

# An arrow means "may include", and includes what its end may include.
ARROWS = {
    "base": [],
    "kv": ["base"],
    "gossip/wire": ["kv"],
    "gossip/members": ["gossip/wire"],
    "gossip": ["gossip/members"],
    "shuffle/wire": ["base/frames"],
    "shuffle/tables": ["base/text", "shuffle/wire"],
    "shuffle/data_path": ["base/text", "shuffle/tables"],
    "shuffle/peers": ["shuffle/data_path"],
    "shuffle/sources_sinks": ["shuffle/peers"],
    "shuffle/cut": ["shuffle/sources_sinks"],
    "shuffle/alignment": ["shuffle/cut"],
    "shuffle/exactly_once/tables": ["shuffle/tables"],
    "shuffle/exactly_once": ["shuffle/cut", "shuffle/exactly_once/tables"],
    "shuffle": ["shuffle/alignment", "shuffle/exactly_once"],
    "shuffle/group": ["shuffle/data_path"],
    "shuffle/link": ["shuffle/wire"],
    "base/frames": ["base"],
    "base/text": ["base"],
    "base/files": ["base"],
    "base/http": ["base/text"],
    "conf": ["base/text"],
    "conf/manual": ["conf"],
    "packaging/static": [],
    "api": ["base/text", "conf", "shuffle/wire"],
    "clients/c": ["base/files", "api"],
    "clients/c/exactly_once/files": ["clients/c"],
    "clients/c/exactly_once/lifecycle": ["clients/c/exactly_once/files"],
    "clients/c/exactly_once": ["clients/c/exactly_once/lifecycle"],
    "clients/c/sources_sinks": ["clients/c/exactly_once"],
    "clients/c/batches": ["clients/c/sources_sinks"],
    "clients/c/groups": ["clients/c"],
    "clients/c/peers": ["clients/c"],
    "clients/c/peers/posix": ["clients/c/peers"],
    "clients/python/native": ["clients/c", "embedded"],
    "shuffle/control": ["base/text", "shuffle/exactly_once/tables"],
    "shuffle/checkpoint/state": ["shuffle/control"],
    "shuffle/checkpoint/participant": ["shuffle/checkpoint/state"],
    "shuffle/checkpoint/leader": ["shuffle/checkpoint/participant"],
    "shuffle/checkpoint/vote": ["shuffle/checkpoint/leader"],
    "shuffle/checkpoint": ["shuffle/checkpoint/vote"],
    "commit/wire": ["shuffle/control"],
    "commit/tables": ["commit/wire"],
    "commit/state": ["commit/tables"],
    "commit/policy": ["commit/state"],
    "commit/diagnosis": ["commit/policy"],
    "commit/acceptor": ["commit/state"],
    "commit/learner": ["commit/acceptor", "commit/policy"],
    "commit/leader": ["commit/diagnosis", "commit/learner"],
    "commit": ["commit/leader"],
    "shuffle/placement": ["shuffle/control"],
    "node/local": ["commit"],
    "node/core/state": ["shuffle/checkpoint", "node/local", "shuffle/placement", "api",
                        "gossip", "shuffle", "shuffle/group", "shuffle/link"],
    "node/core/cluster": ["node/core/state"],
    "node/monitor/health": ["node/core/cluster"],
    # No guarantee may depend on the monitor, so admission lies below it.
    "node/admission": ["node/core/cluster"],
    "node/monitor/programs": ["node/admission"],
    "node/monitor/stages": ["node/monitor/programs", "node/monitor/health"],
    "node/monitor/sampling": ["node/monitor/stages"],
    "node/monitor/metrics": ["node/monitor/sampling"],
    "node/monitor/answers": ["node/monitor/metrics"],
    "node/core/requests": ["node/monitor/answers"],
    "node/core": ["node/core/requests"],
    "node/http": ["base/http", "node/core"],
    "node/daemon": ["base/files", "node/http"],
    "embedded": ["clients/c/peers/posix", "node/daemon"],
    "sim": ["node/core"],
    "sim/scenario": ["sim"],
    "connectors/formats": ["base/text", "shuffle/wire"],
    "connectors/common": ["clients/c"],
    "connectors/spool": ["base/files", "api", "connectors/formats"],
    "connectors/input": ["connectors/spool", "clients/c"],
    "connectors/follow": ["connectors/input"],
    "connectors/send": ["connectors/common", "connectors/follow"],
    "connectors/pipe": ["connectors/send", "clients/c/batches"],
    "connectors/listen": ["connectors/send", "base/http"],
    "cli/common": ["connectors/common", "clients/c/exactly_once/files"],
    "cli/admin": ["cli/common"],
    "cli/send": ["cli/common", "connectors/listen", "connectors/pipe"],
    "cli/recv": ["cli/common", "clients/c/sources_sinks"],
    "cli/run": ["cli/common", "clients/c/sources_sinks", "node/daemon", "sim/scenario"],
    "cli": ["cli/admin", "cli/recv", "cli/run", "cli/send"],
}

# Each outside library, and the only files that may include it; one asks them all
# for their versions.
LIBRARIES = {
    r"uv\.h": r".*_uv\.[ch]",
    r"sanitizer/asan_interface\.h": r"base/frames/block\.c",
    r"stdatomic\.h":
        r"shuffle/wire/area_frames\.h|clients/c/peers/peer_buffers\.h|.*_(posix|uv)\.[ch]",
    r"Python\.h": r"clients/python/native/stable_abi_posix\.h",
    r"bsd/sys/tree\.h": r"kv/tree\.h",
    r"ini\.h": r"conf/ini\.c",
    r"json-c/.*|json\.h": r".*_json\.[ch]|cli/run/cmd_version_uv\.c",
    r"sodium\.h|sodium/.*": r".*_sodium\.[ch]|cli/run/cmd_version_uv\.c",
    r"microhttpd\.h": r"base/http/microhttpd_posix\.h",
    r"zstd.*\.h":
        r"gossip/wire/blocks\.c|connectors/formats/decompress\.c|cli/run/cmd_version_uv\.c",
    r"zlib\.h": r"node/http/answer\.c|connectors/formats/decompress\.c|cli/run/cmd_version_uv\.c",
    r"arpa/inet\.h": r"base/addr\.c|.*_(posix|uv)\.c",
    r"xxhash\.h|xxh3\.h":
        r"base/hash\.c|clients/c/(owner|packer)\.c|cli/run/cmd_version_uv\.c",
}

# What a core may have of ISO C. Not here: errno, locale, setjmp, signal,
# stdatomic, threads, time.
CORE_HEADERS = {
    "assert.h", "ctype.h", "float.h", "inttypes.h", "limits.h", "math.h",
    "stdalign.h", "stdarg.h", "stdbool.h", "stddef.h", "stdint.h", "stdio.h",
    "stdlib.h", "stdnoreturn.h", "string.h",
}

# The library has a single public header, so other folders define some of its functions.
SECOND_HOMES = dict.fromkeys(
    ("clients/c/weft.h", "clients/c/weft_extra.h"),
    ("clients/c/batches", "clients/c/groups", "clients/c/peers/posix", "clients/c/sources_sinks"))
# The installed headers lie side by side, so they cannot name each other from the root.
INSTALLED_INCLUDES = {("clients/c/weft.h", "weft_extra.h")}

# These folders reach the rules of exactly-once stages only through struct shuffle_mode. Their
# code may not name the state of those rules either, which a declaration without an include allows.
WITHOUT_EXACTLY_ONCE = {"shuffle/data_path", "shuffle/group", "shuffle/link", "shuffle/peers"}
EXACTLY_ONCE_NAME = re.compile(r"(?<![a-z])(job|claim)s?(?![a-z])", re.IGNORECASE)
# The data path reads the properties of a mode, and never asks which mode it has.
MODE_TEST = re.compile(r"(->|\.)is_exactly_once\b")

ADAPTOR = re.compile(r".*[/_](uv|ini|posix)\.[ch]")
SYSTEM_ADAPTOR = re.compile(r".*_(uv|ini|sodium|posix)\.h")
INCLUDE = re.compile(r"\s*#\s*include\b\s*(.*)")
COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
COMMENT_OR_STRING = re.compile(rf'{COMMENT.pattern}|"(\\.|[^"\\\n])*"', re.DOTALL)
FUNCTION = re.compile(
    r"^(?!static|typedef)[a-z][\w *]*?(\w+)\([^;{}]*?(;|\n\{)", re.MULTILINE)


def top_of(folder):
    """Returns the top-level folder. Python's library counts as one of its own, because it contains
    the embedded node, which in turn uses the C library."""
    return "clients/python" if folder.startswith("clients/python/") else folder.partition("/")[0]


def reachable(arrows):
    """Maps each folder to all that it may include.

    Raises CycleError if the arrows form a circle, either of folders or of top-level folders.
    """
    top_level = graphlib.TopologicalSorter()
    for folder, ends in arrows.items():
        top = top_of(folder)
        top_level.add(top, *set(map(top_of, ends)) - {top})
    top_level.prepare()
    allowed = {}
    for folder in graphlib.TopologicalSorter(arrows).static_order():
        allowed[folder] = {folder}.union(*(allowed[end] for end in arrows[folder]))
    return allowed


ALLOWED = reachable(ARROWS)


def folder_of(path):
    return path.rpartition("/")[0]


def is_private_to_library(folder, target):
    """The connectors use the library as a user's program does. The pipe is the exception, because
    it extends the library's directory of batches."""
    return (folder.startswith("connectors/") and folder != "connectors/pipe"
            and target.startswith("clients/") and target != "clients/c/weft.h")


def check_ours(path, target, root):
    """What is wrong with `path` including our own `target`, or None."""
    folder, target_folder = folder_of(path), folder_of(target)
    if target.endswith(".inc"):  # an array of bytes that CMake makes from a file
        return None
    if (path, target) in INSTALLED_INCLUDES:
        return None
    if not (root / target).is_file() or target_folder not in ARROWS:
        return f'"{target}" is not a header, named from the root'
    if target_folder not in ALLOWED[folder]:
        return f"{folder} may not include {target_folder}"
    if is_private_to_library(folder, target):
        return f"{folder} may use the library only through weft.h"
    if SYSTEM_ADAPTOR.fullmatch(target) and not ADAPTOR.fullmatch(path):
        return f"a core may not include the adaptor {target}"
    return None


def check_outside(path, header):
    """What is wrong with `path` including the system's `header`, or None."""
    for library, files in LIBRARIES.items():
        if re.fullmatch(library, header):
            if re.fullmatch(files, path):
                return None
            return f"<{header}> belongs to {files} alone"
    if header in CORE_HEADERS or ADAPTOR.fullmatch(path):
        return None
    return f"a core may not include <{header}>"


def check_include(path, operand, root):
    ours = re.match(r'"([^"]*)"', operand)
    outside = re.match(r"<([^>]*)>", operand)
    if re.match(r'["<]/|.*\.\./', operand):
        return f"{operand} is a path of one machine"
    if ours:
        return check_ours(path, ours.group(1), root)
    if outside:
        return check_outside(path, outside.group(1))
    return f"{operand} is neither a header of ours nor of the system"


def check_includes(path, text, root):
    if folder_of(path) not in ARROWS:
        yield f"{path}:1: {folder_of(path)} has no arrows"
        return
    for number, line in enumerate(text.splitlines(), start=1):
        include = INCLUDE.match(line)
        wrong = include and check_include(path, include.group(1), root)
        if wrong:
            yield f"{path}:{number}: {wrong}"


def check_names(path: str, text: str) -> Iterator[str]:
    """Identifiers of jobs, claims and modes in the folders that must not know them."""
    if folder_of(path) not in WITHOUT_EXACTLY_ONCE:
        return
    code = COMMENT_OR_STRING.sub(lambda found: "\n" * found.group().count("\n"), text)
    for number, line in enumerate(code.splitlines(), start=1):
        if found := EXACTLY_ONCE_NAME.search(line):
            yield f"{path}:{number}: a {found.group(1).lower()} belongs to shuffle/exactly_once"
        if folder_of(path) == "shuffle/data_path" and MODE_TEST.search(line):
            yield f"{path}:{number}: the data path must read a specific property of the mode"


def functions(text, end):
    """The names that a header declares (`end` is ";") or a source file defines."""
    for found in FUNCTION.finditer(COMMENT.sub("", text)):
        if found.group(2).strip() == end:
            yield found.group(1)


def check_homes(texts):
    """Functions that are declared in one folder and defined in another."""
    home = {name: path for path, text in texts.items() if path.endswith(".c")
            for name in functions(text, "{")}
    for path, text in texts.items():
        for name in functions(text, ";") if path.endswith(".h") else ():
            if name in home and folder_of(home[name]) not in (
                    folder_of(path), *SECOND_HOMES.get(path, ())):
                yield f"{path}:1: {name} is defined in {home[name]}"


def violations(root):
    """Each as `FILE:LINE: sentence`, in the order of the files."""
    top = sorted({folder.partition("/")[0] for folder in ARROWS})
    files = [file for folder in top for file in sorted((root / folder).rglob("*.[ch]"))]
    texts = {file.relative_to(root).as_posix(): file.read_text(encoding="utf-8")
             for file in files}
    for path, text in texts.items():
        yield from check_includes(path, text, root)
        yield from check_names(path, text)
    yield from check_homes(texts)


def main():
    root = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else ".")
    found = list(violations(root))
    for line in found:
        print(line)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
