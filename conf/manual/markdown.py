"""Prints the manual's page on commands or on settings. `./dev reference` runs this program.

usage: markdown.py commands|settings

The commands come from the man page, which mandoc converts, and the settings from the sample
configuration. Both are in the source tree, so nothing has to be compiled. The program embeds the
page on commands for its help (cli/common/cli_help.c).
"""

import html
import pathlib
import re
import subprocess
import sys
from collections.abc import Callable

ROOT = pathlib.Path(__file__).resolve().parents[2]

# How the tables of settings abbreviate the sample configuration's phrases for valid values.
SHORT_RANGES = {
    r"a (?:whole number|number|duration|size) between (\S+) and (\S+)": r"\1 to \2",
    r"(?:text|a path) of at most": "up to",
    r"an IP address and a port, (?:as in|such as) [^,]+": "`IP:PORT`",
    r"host:port, with a host name .*": "`HOST:PORT`",
    r"id@address:port, with an IP address that has no": "`ID@IP:PORT`, without an",
    r"an IP address that other nodes can reach, with or without a port": "`IP[:PORT]`",
}
# These rules turn mandoc's HTML into Markdown, in this order. mandoc's own Markdown has no headings
# for the commands, and loses the nesting of lists after an example.
RULES: dict[str, str | Callable[[re.Match[str]], str]] = {
    r"(?s)<pre>(.*?)</pre>|\s+": lambda m: f"\n\n```\n{m[1]}\n```\n\n" if m[1] else " ",
    r'<a class="permalink"[^>]*>(.*?)</a>': r"\1",
    r' id="[^"]*"|&#x201[89];': "",
    r'<var class="Ar">(.*?)</var>': lambda m: f"<code>{m[1].upper()}</code>",
    r'<dt>(<code class="Cm">(.*?)</code>.*?)</dt> <dd>': lambda m: (
        f"\n\n### weft {m[2]}\n\n    weft {re.sub('<.*?>', '', m[1])}\n\n"),
    r'<dt>(<code class="Fl">.*?)</dt>': lambda m: f"<dt>`{re.sub('<.*?>', '', m[1])}`</dt>",
    r"<dt>(.*?)</dt> <dd>": r"\n- \1: ",
    r"<h2[^>]*>(.*?)</h2>": r"\n\n## \1\n\n",
    r'<span class="Pa">docs/((?:[^<]*/)?(.*?))</span>': r"[\2](../\1)",
    r"</(?:code|var|span)>([ _-]?)<(?:code|var|span)[^>]*>": r"\1",
    r"</?(code|var|span)[^>]*>": "`",
    r"</?b\b[^>]*>": "**",
    r"</?(p|dl)\b[^>]*>": "\n\n",
    r"<[^>]*>": "",
    r"(?m)^ (?=\S)": "",
    "@DOCDIR@": "PREFIX/share/doc/weft",
    "@MORE@": "<!--more-->",
}


def section(title: str) -> str:
    """Returns a section of the man page without its title."""
    source = (ROOT / "docs/weft.1.in").read_text(encoding="utf-8")
    source = source.replace("@COMMANDS@\n", (ROOT / "cli/commands.mdoc").read_text("utf-8"))
    source = source.replace('.\\" The help ends here.', "@MORE@")
    page = subprocess.check_output(["mandoc", "-T", "html"], input=source, text=True)
    text = page.split(f'<h1 class="Sh" id="{title.replace(" ", "_")}">')[1]
    text = text.split("</h1>")[1].split('<section class="Sh">')[0]
    for pattern, replacement in RULES.items():
        text = re.sub(pattern, replacement, text)
    return html.unescape(text) + "\n\n"


def commands() -> str:
    text = "# Commands\n\nThis page is generated from `man weft`.\n\n"
    text += section("COMMANDS")
    for title in ("COMMON FLAGS", "ENVIRONMENT", "FILES", "EXIT STATUS"):
        text += f"## {title.capitalize()}\n\n{section(title)}"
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
