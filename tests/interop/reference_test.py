"""reference.md names tests of ours: each is where it says, and each row of the
reference's has one or a reason. With the crates' sources at hand,

    reference_test.py DIR        such as ~/.cargo/registry/src/index.crates.io-*

also compares the rows with the tests that the crates really have."""

import pathlib
import re
import sys

HERE = pathlib.Path(__file__).resolve().parent
TESTS = HERE.parent
ROW = re.compile(r"^\| (?!its test)(?!---)(.+?) \| (.+?) \| (.+) \|$")
CITED = re.compile(r"`((?:[a-z0-9_]+/)+[a-z0-9_]+\.(?:c|py))` ([a-z0-9_]+(?:, [a-z0-9_]+)*)")
TEST = re.compile(
    r"#\[(?:tokio::)?test[^\n]*\]\s*(?:#\[[^\n]*\]\s*)*(?:async )?fn ([a-z0-9_]+)")
CRATES = ("chitchat-0.10.0", "chitchat-0.13.0", "laminar-core-0.21.10")
# Of LaminarDB's core, what has to do with nodes.
PARTS = ("shuffle", "cluster/control", "cluster/discovery", "checkpoint/barrier",
         "state/vnode", "tests")


def rows():
    """The three cells of each row."""
    text = (HERE / "reference.md").read_text(encoding="utf-8")
    return [found.groups() for found in map(ROW.match, text.splitlines()) if found]


def complaints():
    """Of what the table says of our tests."""
    found = rows()
    if len(found) < 100:
        yield f"reference.md has {len(found)} rows; its form has changed"
    for theirs, _, ours in found:
        cited = CITED.findall(ours)
        if not cited and not ours.startswith("none: "):
            yield f"{theirs}: neither a test of ours nor a reason"
        for path, names in cited:
            yield from missing(theirs, path, names.split(", "))


def missing(theirs, path, names):
    source = TESTS / path
    if not source.is_file():
        yield f"{theirs}: tests/{path} is not there"
        return
    text = source.read_text(encoding="utf-8")
    for name in names:
        if not re.search(rf"^(\w*TEST\w*\(\s*|static void |def ){name}\b", text, re.MULTILINE):
            yield f"{theirs}: tests/{path} has no test {name}"


def unlisted(registry):
    """Tests of the crates that no row names."""
    listed = set()
    for theirs, _, _ in rows():
        names = re.findall(r"[a-z0-9_]+", theirs.replace("`", ""))
        listed.update(names)
        listed.update(names[0].rstrip("0123456789_") + name for name in names)
        listed.update(re.sub(r"_[a-z0-9]+$", "", names[0]) + name for name in names)
    for crate in CRATES:
        for source in sorted((registry / crate).rglob("*.rs")):
            path = str(source.relative_to(registry / crate)).removeprefix("src/")
            if crate.startswith("laminar") and not path.startswith(PARTS):
                continue
            if "static_discovery" in path or "control/snapshot" in path:
                continue  # one row for the whole file
            for name in TEST.findall(source.read_text(encoding="utf-8")):
                if name not in listed:
                    yield f"{crate} {path}: {name} has no row"


def main():
    # what this looks for can be missed
    assert [*missing("", "interop/reference_test.py", ["no_such_test"])]
    assert [*missing("", "interop/no_such_file.py", ["main"])]
    wrong = [*complaints()]
    if len(sys.argv) > 1:
        wrong += unlisted(pathlib.Path(sys.argv[1]))
    print("\n".join(wrong) or f"{len(rows())} rows, each with a test or a reason")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
