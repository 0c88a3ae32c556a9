#!/usr/bin/env python3
"""The check for owners finds each kind of write in a small tree, and allows reading."""

import pathlib
import tempfile
import unittest

import owners

HEADER = """\
struct part {
    int count;
};

struct thing {
    /* Written by first.c. */
    int number; /* a comment; with a semicolon */
    char name[8];
    struct thing *next;

    /* Written by second.c. */
    struct part part;
};

void change(struct part *part);
"""


class Owners(unittest.TestCase):
    def violations(self, file, statement, header=HEADER):
        root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "lib").mkdir()
        (root / "lib/thing.h").write_text(header, encoding="utf-8")
        (root / "lib" / file).write_text(
            f'#include "lib/thing.h"\nvoid f(struct thing *t) {{ {statement} }}\n',
            encoding="utf-8")
        return list(owners.violations(root, ["lib"], {"lib/thing.h": "thing"}))

    def test_only_the_owner_may_write(self):
        for owner, statement in [("first.c", "t->number++;"), ("first.c", "t->name[0] = 0;"),
                                 ("first.c", "t->next = t;"), ("second.c", "t->part.count = 1;"),
                                 ("second.c", "change(&t->part);")]:
            with self.subTest(statement=statement):
                self.assertEqual(self.violations(owner, statement), [])
                self.assertIn("lib/other.c:2:", self.violations("other.c", statement)[0])

    def test_the_fields_of_other_owners_may_be_read(self):
        self.assertEqual(self.violations("second.c", "t->next->part.count = t->number;"), [])

    def test_a_field_without_an_owner_is_rejected(self):
        with self.assertRaisesRegex(ValueError, "has no owner"):
            self.violations("first.c", "", HEADER.replace("/* Written by first.c. */", ""))


if __name__ == "__main__":
    unittest.main()
