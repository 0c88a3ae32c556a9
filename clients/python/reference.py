"""Prints docs/reference/python.md. Run `./dev reference` to update that page.

griffe reads the library's signatures and docstrings without importing it, and this script arranges
them on one page. The docstrings are Markdown, and link to pages of the manual by their file names.
A public name that has no docstring is an error. If a module's docstring has headings, those
sections follow the module's classes and functions. `weft.aio` mirrors `weft`, so only its own
docstring is shown.
"""

from __future__ import annotations

import pathlib
import re
import sys
import textwrap
from typing import Iterator

import griffe

WIDTH = 100
MANUAL = pathlib.Path(__file__).resolve().parents[2] / "docs"
# Peers come first, then groups, and then sources and sinks. Any other names of a module follow in
# the order of the source.
ORDER = ["start", "connect", "Node", "EmbeddedNode", "Peers", "Message", "Barrier", "Group",
         "Producer", "Source", "Batches", "Batch", "Sink", "Mark", "Outcome", "Keys", "Changes",
         "partition_of", "WeftError", "NoNodeError", "PeerError", "AbsentPeerError",
         "LostMessagesError", "NodeStoppingError", "PausedSendersError", "EndOfMessagesError",
         "GroupError", "StreamError", "LeftOutError"]
# The same for the members of a class.
MEMBER_ORDER = ["peers", "group", "source", "batches", "sink", "send", "send_to", "send_many",
                "fan_out_barrier", "recv", "drain", "barrier", "finish", "wait_for_commit", "text",
                "table", "csv", "lines", "get", "set", "delete", "list", "close", "committed",
                "position", "skip", "sent", "set_position"]
INTRODUCTION = """\
<!-- Do not edit this page. `./dev reference` generates it from the library's docstrings. -->

# Python reference

Begin with [the guide](../../clients/python/README.md). The rules for [errors](#errors),
[timeouts](#timeouts), [threads](#threads-and-processes), [signals](#ctrl-c-and-other-signals) and
[asyncio](#weftaio) follow the classes."""


def public_members(parent: griffe.Object) -> list[griffe.Object]:
    """Returns the members to describe. Attributes other than properties are omitted, because
    the docstring of their class or module describes them. So are the methods of a public base
    class, which has its own section."""
    members = [member.final_target if member.is_alias else member
               for name, member in parent.all_members.items()
               if member.is_public and not name.startswith("_") and not member.is_module]
    members = [member for member in members
               if not member.is_attribute or "property" in member.labels]
    if parent.is_class:
        members = [member for member in members
                   if member.parent is parent or member.parent.name not in ORDER]
    if parent.is_module:
        return sorted(members, key=lambda member: (ORDER + [member.name]).index(member.name))
    return sorted(members, key=lambda member: ((MEMBER_ORDER + [member.name]).index(member.name),
                                               member.lineno))


def parameters(function: griffe.Object) -> Iterator[str]:
    has_star = False
    for parameter in function.parameters:
        if parameter.kind is griffe.ParameterKind.keyword_only and not has_star:
            has_star = True
            yield "*"
        if parameter.kind is griffe.ParameterKind.var_keyword:
            yield f"**{parameter.name}"
        elif parameter.name != "self":
            default = parameter.default
            if isinstance(default, griffe.ExprName):  # Show the value of a private constant.
                default = function.modules_collection[default.canonical_path].value
            yield parameter.name + (f"={default}" if default else "")


def signature(member: griffe.Object) -> str:
    """Returns an indented code block that shows how to call a function."""
    line = f"{member.name}({', '.join(parameters(member))})"
    if str(member.returns) != "None":
        line += f" -> {member.returns}".replace("builtins.", "")
    return textwrap.fill(line, WIDTH, initial_indent=" " * 4, subsequent_indent=" " * 8)


def link(path: str) -> str:
    return f"[`{path}`](#{path.replace('.', '').lower()})"


def page_path(name: str) -> str:
    """Returns the path from the reference to a page, and prefers a page of the reference itself."""
    if (MANUAL / "reference" / name).exists():
        return name
    (page,) = MANUAL.glob(f"*/{name}")
    return f"../{page.relative_to(MANUAL)}"


def docstring(member: griffe.Object) -> str:
    if member.docstring is None:
        sys.exit(f"{member.path} is public, but has no docstring")
    return re.sub(r"(?<=\]\()[\w-]+\.md", lambda name: page_path(name[0]), member.docstring.value)


def is_error(member: griffe.Object) -> bool:
    return bool(member.name.endswith("Error"))


def list_item(member: griffe.Object) -> str:
    """Describes a property with its type, or an exception with its base classes."""
    types = member.bases if member.is_class else [member.annotation]
    text = f"- `{member.name}` (`{', '.join(map(str, types))}`): {docstring(member)}"
    return textwrap.fill(text, WIDTH, subsequent_indent="  ", break_on_hyphens=False)


def describe(member: griffe.Object, path: str, level: int) -> Iterator[str]:
    """Yields the paragraphs about a member, and about its own members."""
    text, heading, sections = docstring(member).partition("\n\n## ")
    yield f"{'#' * level} `{path}`"
    if member.is_function:
        yield signature(member)
    yield text
    children = public_members(member) if member.is_module or member.is_class else []
    properties = [child for child in children if child.is_attribute]
    errors = [child for child in children if is_error(child)]
    if properties:
        yield "\n".join(map(list_item, properties))
    for child in children:
        if child not in properties + errors:
            yield from describe(child, f"{path}.{child.name}", level + 1)
    if errors:
        yield "## Errors"
        yield "Base classes are in parentheses."
        yield "\n".join(map(list_item, errors))
    if sections:
        yield heading.lstrip() + sections


def main() -> None:
    weft = griffe.load("weft", search_paths=[pathlib.Path(__file__).parent / "src"],
                       allow_inspection=False)
    modules = [weft, weft["postgres"], weft["sqlalchemy"], weft["django"], weft["testing"]]
    contents = "\n".join(
        f"- {link(module.path)}: "
        + ", ".join(link(f"{module.path}.{member.name}") for member in public_members(module)
                    if not is_error(member))
        for module in modules).removesuffix(": ")  # The last module has only its docstring.
    paragraphs = [text for module in modules for text in describe(module, module.path, 2)]
    # Describing all members checks that they have docstrings.
    heading, differences, *_ = describe(weft["aio"], "weft.aio", 2)
    paragraphs += [heading, differences]
    sys.stdout.buffer.write("\n\n".join([INTRODUCTION, contents, *paragraphs]).encode() + b"\n")


if __name__ == "__main__":
    main()
