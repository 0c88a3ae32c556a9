#!/usr/bin/env python3
"""Fails if a field of a program, source, sink or job is written by a file that does not own it.

    owners.py [ROOT]

In the structs below, a comment `/* Written by FILE. */` names the owner of the fields
that follow it. Each C file of the streams is compiled against a copy of the headers in
which the fields of all other owners are const. The compiler then finds every
assignment, and every pointer through which another function could write.
"""

import os
import pathlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator

FOLDERS = ["shuffle/data_path", "shuffle/peers", "shuffle/sources_sinks", "shuffle/cut",
           "shuffle/alignment", "shuffle/exactly_once", "shuffle"]
STRUCTS = {
    "shuffle/data_path/programs.h": "shuffle_program",
    "shuffle/data_path/source_state.h": "shuffle_source",
    "shuffle/data_path/sink_state.h": "shuffle_sink",
    "shuffle/exactly_once/stage_state.h": "shuffle_job",
}

OWNER = re.compile(r"/\* Written by (\w+\.c)\. \*/")
COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
# An embedded `program` is skipped, because its own fields have owners.
FIELD_NAME = re.compile(r"\b(?!program;)\w+(\[[^]]*\])?;")


def protect(header: str, struct: str, writer: str) -> str:
    """Returns the header with const added to the fields that `writer` does not own."""
    start = header.index(f"struct {struct} {{\n")
    end = header.index("\n};", start)
    opening, *sections = OWNER.split(header[start:end])
    if ";" in COMMENT.sub("", opening):
        raise ValueError(f"the first field of struct {struct} has no owner")
    body = opening
    for owner, section in zip(sections[::2], sections[1::2]):
        fields = COMMENT.sub("", section)
        body += fields if owner == writer else FIELD_NAME.sub(r"const \g<0>", fields)
    return header[:start] + body + header[end:]


def compile_errors(root: pathlib.Path, file: pathlib.Path, structs: dict[str, str]) -> list[str]:
    """Returns the errors that the compiler finds in `file` with the protected headers."""
    with tempfile.TemporaryDirectory() as copies:
        for path, struct in structs.items():
            copy = pathlib.Path(copies, path)
            copy.parent.mkdir(parents=True, exist_ok=True)
            header = (root / path).read_text(encoding="utf-8")
            copy.write_text(protect(header, struct, file.name), encoding="utf-8")
        command = [os.environ.get("CC", "cc"), "-std=c11", "-fsyntax-only", "-Werror",
                   f"-I{copies}", "-I.", str(file.relative_to(root))]
        result = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    if result.returncode == 0:
        return []
    return [line for line in result.stderr.splitlines() if "error" in line] or [result.stderr]


def violations(root: pathlib.Path, folders: list[str], structs: dict[str, str]) -> Iterator[str]:
    for folder in folders:
        for file in sorted((root / folder).glob("*.c")):
            yield from compile_errors(root, file, structs)


def main() -> int:
    root = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else ".")
    found = list(violations(root, FOLDERS, STRUCTS))
    for line in found:
        print(line)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
