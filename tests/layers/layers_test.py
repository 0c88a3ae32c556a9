#!/usr/bin/env python3
"""The layers test on small trees of its own: it finds what was planted, and
nothing else."""

import graphlib
import pathlib
import tempfile
import unittest

import layers

# What stands in every tree; nothing here is wrong.
CLEAN = {
    "base/bytes.h": "#include <stdint.h>",
    "base/hash.c": '#include "base/bytes.h"\n#include <xxhash.h>',
    "base/addr_posix.h": '#include "base/bytes.h"\n#include <netinet/in.h>',
    "kv/kv.h": '#include "base/bytes.h"',
    "gossip/gossip.h": '#include "kv/kv.h"\n#include "base/bytes.h"',
    "gossip/wire/blocks.c": "#include <zstd.h>",
    "gossip/udp_uv.h": '#include "gossip/gossip.h"\n#include <uv.h>',
    "gossip/udp_uv.c": '#include "gossip/udp_uv.h"\n#include <errno.h>',
    "shuffle/wire/wire.h": '#include "base/bytes.h"\nint decode(void);',
    "shuffle/wire/wire.c": '#include "shuffle/wire/wire.h"\nint decode(void)\n{\n}',
    "shuffle/streams.h": '#include "shuffle/wire/wire.h"',
    "conf/conf.h": '#include "base/bytes.h"',
    "conf/ini.c": '#include "conf/conf.h"\n#include <ini.h>',
    "node/core/node.h": '#include "gossip/gossip.h"\n#include "shuffle/streams.h"\n'
                   '#include "conf/conf.h"\n#include "kv/kv.h"',
    "node/core/node_json.c": "#include <json-c/json.h>",
    "sim/world.h": '#include "node/core/node.h"',
    "sim/world.c": '#include "sim/world.h"\n#include <stdio.h>',
    "cli/run/cmd_sim_posix.c": '#include "sim/world.h"\n#include <unistd.h>',
    "connectors/send/send_posix.h": "",
    "cli/main_posix.c": '#include "connectors/send/send_posix.h"\n#include <signal.h>',
    "tests/unit/any_test.c": '#include "no/such.h"\n#include <uv.h>',
}

# A file, what it includes, and what is said of it.
PLANTED = [
    ("base/x.c", '#include "kv/kv.h"', "base may not include kv"),
    ("kv/x.c", '#include "gossip/gossip.h"', "kv may not include gossip"),
    ("kv/x.h", '#include "conf/conf.h"', "kv may not include conf"),
    ("gossip/x.c", '#include "shuffle/wire/wire.h"',
     "gossip may not include shuffle/wire"),
    ("gossip/x.c", '#include "node/core/node.h"', "gossip may not include node/core"),
    ("gossip/wire/x.c", '#include "gossip/gossip.h"', "gossip/wire may not include gossip"),
    ("shuffle/wire/x.c", '#include "shuffle/streams.h"',
     "shuffle/wire may not include shuffle"),
    ("shuffle/link/x.c", '#include "gossip/gossip.h"',
     "shuffle/link may not include gossip"),
    ("shuffle/link/x.h", '#  include "kv/kv.h"', "shuffle/link may not include kv"),
    ("conf/x.c", '#include "shuffle/wire/wire.h"',
     "conf may not include shuffle/wire"),
    ("shuffle/link/x_uv.c", '#include "conf/conf.h"',
     "shuffle/link may not include conf"),
    ("gossip/x.c", "#include <uv.h>", "<uv.h> belongs to "),
    ("gossip/x_json.c", "#include <uv.h>", "<uv.h> belongs to "),
    ("conf/x_ini.c", "#include <ini.h>", "<ini.h> belongs to "),
    ("node/core/x.c", "#include <json-c/json.h>", "<json-c/json.h> belongs to "),
    ("node/core/x.c", "#include <sodium.h>", "<sodium.h> belongs to "),
    ("gossip/x.c", "#include <zstd.h>", "<zstd.h> belongs to "),
    ("gossip/x.c", "#include <zstd_errors.h>", "<zstd_errors.h> belongs to "),
    ("base/x.c", "#include <xxhash.h>", "<xxhash.h> belongs to "),
    ("base/x.c", "#include <unistd.h>", "a core may not include <unistd.h>"),
    ("kv/x.c", "#include <sys/socket.h>",
     "a core may not include <sys/socket.h>"),
    ("gossip/x.c", "#include <time.h>", "a core may not include <time.h>"),
    ("node/core/x_json.c", "#include <time.h>", "a core may not include <time.h>"),
    ("gossip/x_sodium.c", "#include <unistd.h>", "a core may not include <unistd.h>"),
    ("node/core/x_json.c", '#include "base/addr_posix.h"',
     "a core may not include the adaptor base/addr_posix.h"),
    ("gossip/x.c", "#include <errno.h>", "a core may not include <errno.h>"),
    ("gossip/x.c", '#include "base/addr_posix.h"',
     "a core may not include the adaptor base/addr_posix.h"),
    ("node/core/x.c", '#include "sim/world.h"',
     "node/core may not include sim"),
    ("node/daemon/x_uv.c", '#include "sim/world.h"',
     "node/daemon may not include sim"),
    ("sim/x.c", "#include <time.h>", "a core may not include <time.h>"),
    ("gossip/x.c", '#include "gossip.h"',
     '"gossip.h" is not a header, named from the root'),
    ("base/x.c", '#include "base/none.h"',
     '"base/none.h" is not a header, named from the root'),
    ("base/x.c", '#include "base/../kv/kv.h"',
     '"base/../kv/kv.h" is a path of one machine'),
    ("gossip/x_uv.c", "#include </usr/include/uv.h>",
     "</usr/include/uv.h> is a path of one machine"),
    ("base/x.c", "#include HEADER",
     "HEADER is neither a header of ours nor of the system"),
]


class Layers(unittest.TestCase):
    def tree(self, extra):
        root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for path, text in {**CLEAN, **extra}.items():
            file = root / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text + "\n", encoding="utf-8")
        return root

    def test_a_clean_tree_passes(self):
        self.assertEqual(list(layers.violations(self.tree({}))), [])

    def test_each_planted_include_is_found_on_its_line(self):
        for path, include, sentence in PLANTED:
            with self.subTest(path=path, include=include):
                root = self.tree({path: "int x;\n" + include})
                found = list(layers.violations(root))
                self.assertEqual(len(found), 1, found)
                self.assertTrue(found[0].startswith(f"{path}:2: {sentence}"),
                                found[0])

    def test_no_arrows_lead_from_the_node_or_the_libraries_to_their_users(self):
        users = {"clients": {"connectors", "cli"}, "connectors": {"cli"}}
        users["sim"] = {"clients", *users["clients"]}
        users["node"] = {"sim", *users["sim"]}
        users.update(dict.fromkeys(["commit", "api"], {"node", *users["node"]}))
        for folder, allowed in layers.ALLOWED.items():
            with self.subTest(folder=folder):
                forbidden = users.get(folder.split("/")[0], set())
                self.assertEqual([end for end in allowed if end.split("/")[0] in forbidden], [])

    def test_circle_of_top_level_folders_is_rejected(self):
        arrows = {"kv": [], "gossip": ["kv"], "kv/entries": []}
        layers.reachable(arrows)
        with self.assertRaises(graphlib.CycleError):
            layers.reachable({**arrows, "kv/entries": ["gossip"]})

    def test_private_header_of_the_library_in_a_connector_is_found(self):
        include = '#include "clients/c/packer.h"'
        tree = self.tree({"clients/c/packer.h": "", "connectors/send/x.c": include,
                          "connectors/pipe/x.c": include})
        self.assertEqual(list(layers.violations(tree)), [
            "connectors/send/x.c:1: connectors/send may use the library only through weft.h"])

    def test_admission_cannot_include_the_monitor(self):
        self.assertEqual([end for end in layers.ALLOWED["node/admission"] if "monitor" in end], [])

    def test_connectors_reach_a_node_only_through_the_library(self):
        for folder, allowed in layers.ALLOWED.items():
            if folder.startswith("connectors/"):
                with self.subTest(folder=folder):
                    tops = {end.split("/")[0] for end in allowed}
                    self.assertEqual(tops & {"cli", "node", "sim", "embedded"}, set())

    def test_alignment_and_exactly_once_cannot_include_each_other(self):
        self.assertNotIn("shuffle/exactly_once", layers.ALLOWED["shuffle/alignment"])
        self.assertNotIn("shuffle/alignment", layers.ALLOWED["shuffle/exactly_once"])

    def test_no_other_subfolder_of_the_shuffle_can_include_exactly_once(self):
        for folder, allowed in layers.ALLOWED.items():
            if folder.startswith(("shuffle/", "gossip")) and "exactly_once" not in folder:
                with self.subTest(folder=folder):
                    self.assertNotIn("shuffle/exactly_once", allowed)
                    # Control messages carry the lists of source names and partitions.
                    self.assertEqual("shuffle/exactly_once/tables" in allowed,
                                     "shuffle/control" in allowed)

    def test_a_job_or_a_claim_in_the_data_path_is_found(self) -> None:
        tree = self.tree({"shuffle/data_path/x.h": '/* A job\n * may "claim". */\n'
                                                   "struct shuffle_job *j;\nint reclaims;",
                          "shuffle/peers/x.c": "int claims_count;"})
        self.assertEqual(list(layers.violations(tree)),
                         ["shuffle/data_path/x.h:3: a job belongs to shuffle/exactly_once",
                          "shuffle/peers/x.c:1: a claim belongs to shuffle/exactly_once"])

    def test_a_test_of_the_mode_in_the_data_path_is_found(self):
        code = "bool is_exactly_once;\nint x = mode->is_exactly_once;"
        tree = self.tree({"shuffle/data_path/x.c": code, "shuffle/peers/x.c": code})
        self.assertEqual(list(layers.violations(tree)), [
            "shuffle/data_path/x.c:2: the data path must read a specific property of the mode"])

    def test_peers_and_groups_of_the_library_cannot_include_exactly_once(self):
        for folder in "clients/c/peers", "clients/c/peers/posix", "clients/c/groups":
            self.assertEqual([end for end in layers.ALLOWED[folder] if "exactly_once" in end], [])

    def test_a_folder_without_arrows_is_found(self):
        self.assertEqual(list(layers.violations(self.tree({"gossip/new/x.c": "int x;"}))),
                         ["gossip/new/x.c:1: gossip/new has no arrows"])

    def test_a_function_that_another_folder_declares_is_found(self):
        tree = self.tree({"node/core/x.c": '#include "shuffle/wire/wire.h"\nint far(void)\n{\n}',
                          "shuffle/wire/far.h": "int far(void);"})
        self.assertEqual(list(layers.violations(tree)),
                         ["shuffle/wire/far.h:1: far is defined in node/core/x.c"])


if __name__ == "__main__":
    unittest.main()
