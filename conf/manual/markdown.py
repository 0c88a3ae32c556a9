"""Prints the manual's page on commands or on settings. `./dev reference` runs this program.

usage: markdown.py commands|settings

The commands come from the man page, and the settings from the sample configuration. Both are in
the source tree, so nothing has to be compiled. Only the mdoc macros that the man page uses are
translated, and a line that begins with any other macro is an error.
"""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

CODE_MACROS = {"Ar", "Cm", "Ev", "Fl", "Ic", "In", "Nm", "Oo", "Op", "Pa", "Ql", "Sq", "Va", "Xr"}
TEXT_MACROS = {"Dq": '"', "Em": "*", "Sy": "**"}
MACROS = {*CODE_MACROS, *TEXT_MACROS, "Ns", "Oc", "Sx"}
PUNCTUATION = {".", ",", ";", ":", ")"}
# How the tables of settings abbreviate the sample configuration's phrases for valid values.
SHORT_RANGES = {
    r"a (?:whole number|number|duration|size) between (\S+) and (\S+)": r"\1 to \2",
    r"(?:text|a path) of at most": "up to",
    r"an IP address and a port, (?:as in|such as) [^,]+": "`IP:PORT`",
    r"host:port, with a host name .*": "`HOST:PORT`",
    r"id@address:port, with an IP address that has no": "`ID@IP:PORT`, without an",
    r"an IP address that other nodes can reach, with or without a port": "`IP[:PORT]`",
}


def expand(words: list[str]) -> str:
    """Returns the text of a macro line. Arguments are in capitals, as in `weft --help`."""
    text = macro = space = ""
    for word in words:
        if word in ("Oo", "Op"):
            text += space + "["
            space = ""
        elif word == "Oc":
            text += "]"
        elif word == "Ns":
            space = ""
        elif word == "Nm":
            text += space + "weft"
            space = " "
        elif word in MACROS:
            macro = word
        elif word in PUNCTUATION:
            text += word
        else:
            if macro == "Fl" and word != "|":
                word = "-" + word
            elif macro == "Ar":
                word = word.upper()
            text += space + word
            space = " "
    return text + "]" * words.count("Op")


def inline(words: list[str]) -> str:
    """Returns a macro line as Markdown, with its final punctuation outside the markup."""
    macro = words[0]
    if macro not in MACROS:
        sys.exit(f"markdown.py cannot translate the macro {macro} of the man page")
    if words[-1] in PUNCTUATION:
        return inline(words[:-1]) + words[-1]
    if macro == "Xr":
        return f"`{words[1]}({words[2]})`"

    text = expand(words)
    if macro == "Sx":
        return f"[{text.capitalize()}](commands.md#{text.lower().replace(' ', '-')})"
    if macro == "Pa" and text.startswith("docs/"):
        return f"[{pathlib.Path(text).name}](../{text.removeprefix('docs/')})"
    markup = TEXT_MACROS.get(macro, "`")
    return markup + text + markup


def table_row(words: list[str]) -> str:
    """Returns a row of a table whose cells are plain text. A row in bold is the table's heading."""
    cells = " ".join(word for word in words if word != "Sy").split(" Ta ")
    row = f"\n| {' | '.join(cells)} |"
    if words[0] == "Sy":
        row += "\n|" + "---|" * len(cells)
    return row


def section(title: str, heading: str = "##") -> str:
    """Returns a section of the man page without its title. Each command gets a heading."""
    source = (ROOT / "docs/weft.1.in").read_text(encoding="utf-8")
    source = source.replace("@COMMANDS@\n", (ROOT / "cli/commands.mdoc").read_text("utf-8"))
    lines = iter(source.split(f"\n.Sh {title}\n")[1].split("\n.Sh ")[0].splitlines())
    indents = [""]  # The indentation of the section, and of the current item of each open list.
    text = ""
    for line in lines:
        if line.startswith('.\\"'):
            continue
        if not line.startswith("."):
            text += re.sub(r"([*<_])", r"\\\1", line) + " "
            continue
        macro, *words = line[1:].replace('"', "").split()
        if macro == "Ss":
            text += f"\n\n{heading} {' '.join(words)}\n\n"
        elif macro == "Pp":
            text += "\n\n" + indents[-1]
        elif macro == "Bl":
            indents.append(indents[-1])
            text += "\n"
        elif macro == "El":
            indents.pop()
            text += "\n\n" + indents[-1]
        elif macro == "It" and "Ta" in words:
            text += table_row(words)
        elif macro == "It" and words[0] == "Cm" and len(indents) == 2:
            name = re.split(r" [^a-z]", expand(words))[0]
            text += f"\n\n### weft {name}\n\n    weft {expand(words)}\n\n"
        elif macro == "It":
            tag = inline(words) if words[0] in MACROS else expand(words)
            text += f"\n{indents[-2]}- {tag}: "
            indents[-1] = indents[-2] + "  "
        elif macro == "Bd":
            code = list(iter(lambda: next(lines), ".Ed"))
            text += f"\n{indents[-1]}".join(["", "", "```", *code, "```", "", ""])
        else:
            text += inline([macro, *words]) + " "
    text = text.replace("\\&", "").replace("\\e\n", "\\\n")
    return text.replace("@DOCDIR@", "PREFIX/share/doc/weft") + "\n\n"


def commands() -> str:
    text = "# Commands\n\nThis page is generated from `man weft`.\n\n"
    text += section("COMMANDS")
    for title in ("COMMON FLAGS", "ENVIRONMENT", "FILES", "EXIT STATUS"):
        text += f"## {title.capitalize()}\n\n{section(title, '###')}"
    return text


def setting_row(comment: str, assignment: str) -> str:
    """Returns the table row for one setting of the sample configuration."""
    name, value = assignment.removeprefix(";").split(" = ")
    meaning, rules = comment.split(" The value must be ")
    values = rules.removesuffix(".").split(". ")[0]
    default = f"`{value}`"
    if "The default is empty." in rules:
        default = "empty"
        values = values.removesuffix(", or empty")
    for phrase, short in SHORT_RANGES.items():
        values = re.sub(phrase, short, values)
    if "The setting can be repeated." in rules:
        values = f"a list of {values}"
    return f"| `{name}` | {default} | {values} | {meaning} |\n"


def settings() -> str:
    text = "# Settings\n\n" + section("SETTINGS").replace("@SETTINGS@", "")
    text += "The tables are generated from [weft.ini](../../conf/weft.ini), which has examples.\n"
    sample = (ROOT / "conf/weft.ini").read_text(encoding="utf-8")
    for paragraph in sample.split("\n\n")[1:]:
        *comments, last = paragraph.splitlines()
        if last.startswith("["):
            text += f"\n## {last.strip('[]')}\n\n"
            text += "| Setting | Default | Range | Meaning |\n|---|---|---|---|\n"
        else:
            text += setting_row(" ".join(line.removeprefix("# ") for line in comments), last)
    return text


if __name__ == "__main__":
    pages = {"commands": commands, "settings": settings}
    if len(sys.argv) != 2 or sys.argv[1] not in pages:
        sys.exit(__doc__)
    markdown = re.sub(r" +\n", "\n", pages[sys.argv[1]]())
    print(re.sub(r"\n{3,}", "\n\n", markdown).strip())
