"""The programs that the manual tells its readers to save."""

import pathlib
import re

from support import ROOT


def saved_file(page, name):
    """Returns the code block that follows the comment `file: NAME` on the page."""
    text = pathlib.Path(ROOT, page).read_text(encoding="utf-8")
    return re.search(rf"<!-- file: {re.escape(name)} -->\n```\w*\n(.*?)```", text, re.DOTALL)[1]
