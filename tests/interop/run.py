#!/usr/bin/env python3
"""Weft in one cluster with the real chitchat and LaminarDB crates.

    run.py --weft build/release/weft [STORY...]
    run.py --selftest [STORY...]     the foreign peers among themselves
    run.py --soak MINUTES [STORY...] the long stories, side by side
    run.py --list

Builds the peers with cargo, then runs the stories, four at a time, and prints the
outcome and time of each; the clusters (cluster_stories.py) run last, side by side.
A STORY may also be a kind of cluster or one of their chapters. README.md has the
details."""

import argparse
import functools
import pathlib
import sys

sys.dont_write_bytecode = True  # leave the source tree as it is

import checkpoint_stories
import cluster_stories
import gossip_stories
import laminar_stories
import noise_stories
import peer_stories
import peers
import shuffle_stories
import version_stories
from cluster import KINDS
from runner import run_long_story, run_story, side_by_side

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
WITH_WEFT = [
    *gossip_stories.STORIES,
    *version_stories.STORIES,
    *shuffle_stories.STORIES,
    *checkpoint_stories.STORIES,
    *laminar_stories.STORIES,
    *noise_stories.STORIES,
]
LONG = [*cluster_stories.LONG, *laminar_stories.LONG]


def main():
    options = parse_arguments()
    if options.soak is not None:
        return soak(options)
    stories = peer_stories.STORIES if options.selftest else WITH_WEFT
    kinds, chapters, others = ([], [], options.stories)
    if not options.selftest:
        kinds, chapters, others = chosen_clusters(options.stories)
    if others or not options.stories:
        stories = chosen(stories, others)
    else:
        stories = []
    if options.list:
        return list_all(stories, kinds, chapters)
    programs = peers.build(options.target_dir)

    failed = side_by_side([
        functools.partial(run_story, story, programs, options.weft)
        for story in stories
    ], at_once=4)
    failed += side_by_side([
        functools.partial(cluster_stories.run_kind,
                          kind, chapters, programs, options.weft)
        for kind in kinds
    ])
    return count(len(stories) + len(kinds) * len(chapters), failed)


def soak(options):
    stories = chosen(LONG, options.stories)
    programs = peers.build(options.target_dir)
    failed = side_by_side([
        functools.partial(run_long_story, story, programs, options.weft, options.soak)
        for story in stories
    ])
    return count(len(stories), failed)


def count(run, failed):
    print(f"{run - failed} passed, {failed} failed")
    return 1 if failed else 0


def list_all(stories, kinds, chapters):
    for story in (*stories, *LONG, *chapters):
        print(f"{story.__name__:36} {story.__doc__}")
    print(f"kinds of cluster: {', '.join(kinds)}")
    return 0


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--weft", type=pathlib.Path, metavar="PROGRAM",
                        default=ROOT / "build/release/weft")
    parser.add_argument("--target-dir", type=pathlib.Path, metavar="DIR",
                        default=peers.TARGET_DIR, help="where cargo builds the peers")
    parser.add_argument("--selftest", action="store_true",
                        help="only the peers, without Weft")
    parser.add_argument("--soak", type=float, metavar="MINUTES",
                        help="the long stories, each for that long")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("stories", nargs="*", metavar="STORY")
    options = parser.parse_args()
    options.weft = options.weft.resolve()
    if not (options.selftest or options.list or options.weft.is_file()):
        parser.error(f"{options.weft} is not there: build it first")
    return options


def chosen_clusters(names):
    """The kinds of cluster and the chapters to run, and the names that are neither.
    A kind alone means all chapters, a chapter alone all kinds."""
    chapters = {chapter.__name__: chapter for chapter in cluster_stories.CHAPTERS}
    kinds = [name for name in names if name in KINDS]
    named = [chapters[name] for name in names if name in chapters]
    others = [name for name in names if name not in KINDS and name not in chapters]
    if others and not kinds and not named:
        return [], [], others
    return kinds or list(KINDS), named or cluster_stories.CHAPTERS, others


def chosen(stories, names):
    known = {story.__name__: story for story in stories}
    unknown = [name for name in names if name not in known]
    if unknown:
        sys.exit(f"run.py: no story {', '.join(unknown)}; --list shows them")
    return [known[name] for name in names] or stories


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)  # each World has ended its processes
