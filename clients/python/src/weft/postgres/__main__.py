"""Inspects the records that PostgreSQL workers keep in their database. Without a command, it prints
the SQL that creates or upgrades the workers' tables."""

from __future__ import annotations

import argparse
import pkgutil
import signal
import sys
from typing import Iterable, Optional

from .._protocol import WeftError
from . import _inspection, retry_failed
from ._database import read_schema

_COMMANDS = {
    "wait": "Wait until all records that are committed now have been processed.",
    "waiting": "Print the committed records that have not been processed.",
    "failed": "Print the failed records, and write their errors to standard error.",
    "retry": "Process the failed records again.",
    "keys": "List the failing and the most delayed keys, or release a failing key.",
}


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m weft.postgres", description=__doc__)
    commands = parser.add_subparsers(dest="command")
    for name, text in _COMMANDS.items():
        command = commands.add_parser(name, help=text, description=text)
        command.add_argument("stage")
        command.add_argument("database", help="a libpq connection string")
    commands.choices["wait"].add_argument("--timeout", type=float, metavar="SECONDS")
    commands.choices["retry"].add_argument("function", help="the function, as module:function")
    keys = commands.choices["keys"]
    keys.add_argument("key", nargs="?", help="a key, or the id that the list shows for it")
    actions = keys.add_mutually_exclusive_group()
    actions.add_argument("--retry", dest="action", action="store_const",
                         const=_inspection.retry_key, help="try the key's next record now")
    actions.add_argument("--set-aside", dest="action", action="store_const",
                         const=_inspection.set_aside,
                         help="move the key's next record to weft_failed")
    arguments = parser.parse_args()
    if arguments.command == "keys" and arguments.action and arguments.key is None:
        keys.error("--retry and --set-aside need a key")
    return arguments


def _print(records: Iterable[_inspection.Record]) -> None:
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    header = b""
    for record in records:
        if record.header not in (header, b""):
            sys.stdout.buffer.write(record.header + b"\n")
        header = record.header
        sys.stdout.buffer.write(record.data + b"\n")
        if record.error:
            sys.stdout.flush()
            print(f"    {record.error}", file=sys.stderr)


def _wait(stage: str, database: str, timeout: Optional[float]) -> None:
    def show(line: str) -> None:
        print(f"\r{line}\033[K", end="", file=sys.stderr, flush=True)

    if not sys.stderr.isatty():
        return _inspection.wait(stage, database, timeout)
    try:
        _inspection.wait(stage, database, timeout, show)
    finally:
        show("")


def _retry(stage: str, database: str, name: str) -> None:
    def refuse(*arguments: object, **options: object) -> None:
        raise WeftError(f"importing {name} would start a worker; call weft.postgres.process under "
                        '`if __name__ == "__main__":`')

    setattr(sys.modules[__package__], "process", refuse)  # noqa: B010
    try:
        function = pkgutil.resolve_name(name)
    except (ImportError, AttributeError) as error:
        raise WeftError(f"cannot import {name}: {error}") from error
    for orm in sorted({"weft.django", "weft.sqlalchemy"}.intersection(sys.modules)):
        raise WeftError(f"{name} uses {orm}, but this command passes a plain connection; call "
                        f"{orm}.retry_failed instead")
    if failed := retry_failed(stage, database, function):
        raise WeftError(f"{failed:,} of the records of stage {stage} failed again")


def _run(arguments: argparse.Namespace) -> None:
    if arguments.command is None:
        print(read_schema(), end="")
    elif arguments.command == "wait":
        _wait(arguments.stage, arguments.database, arguments.timeout)
    elif arguments.command == "waiting":
        _print(_inspection.waiting(arguments.stage, arguments.database))
    elif arguments.command == "failed":
        _print(_inspection.failed(arguments.stage, arguments.database))
    elif arguments.command == "keys":
        action = arguments.action or _inspection.list_keys
        print(action(arguments.stage, arguments.database, arguments.key))
    elif any(_inspection.failed(arguments.stage, arguments.database)):
        _retry(arguments.stage, arguments.database, arguments.function)


if __name__ == "__main__":
    try:
        _run(_parse())
    except (WeftError, OSError, ValueError, TypeError) as failure:
        sys.exit(f"weft.postgres: {failure}")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
