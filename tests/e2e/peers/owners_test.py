"""owners() gives each key of a column the owner that owner() gives it, or refuses the column."""

import array
import importlib
import os
import random
import struct
import sys
import unittest
from unittest import mock

import weft
import weft.aio
from support import ROOT
from support.machine import needs

# So many nodes make it unlikely that a wrong key gets the right owner.
NODES = [*range(1, 100), 2**63 + 5, 2**64 - 1]
WORDS = ["", "a", "twelve bytes", "thirteen byte", "naïve 🧶", "x" * 300, None, "42", "a\0b"] * 3
INTEGER_TYPES = [f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)]
owner, owners = weft.Peers.owner, weft.Peers.owners


def integers_of(kind):
    bits = int(kind.rpartition("t")[2])
    least, most = (0, 2**bits - 1) if kind[0] == "u" else (-2**(bits - 1), 2**(bits - 1) - 1)
    chance = random.Random(bits)
    return [least, most, 0, 9, 10, 42, *(chance.randint(least, most) for _ in range(20))]


class Checks(unittest.TestCase):
    def check(self, column, keys):
        texts = ["" if key is None else key if isinstance(key, bytes) else str(key) for key in keys]
        self.assertEqual(owners(NODES, column).tolist(), [owner(NODES, text) for text in texts],
                         column)


class WithoutLibraries(Checks):
    def setUp(self):
        without_numpy = mock.patch.dict(sys.modules, numpy=None)
        without_numpy.start()
        self.addCleanup(without_numpy.stop)

    def test_integer_is_the_same_key_as_its_decimal_text(self):
        for key in 0, 42, -42, 2**64 - 1, -2**63, 10**40:
            self.assertEqual(owner(NODES, key), owner(NODES, str(key)))
            self.assertEqual(owner(iter(NODES), key), owner(NODES, str(key)))

    def test_other_keys_are_refused(self):
        for key in True, 42.0, None, (1,):
            self.assertRaisesRegex(TypeError, "a key must be", owner, NODES, key)
        self.assertRaisesRegex(TypeError, "not float", owners, NODES, [1, 2.0])
        for keys in "text", b"bytes", {1, 2}, 7:
            self.assertRaisesRegex(TypeError, "keys must be", owners, NODES, keys)
        self.assertRaisesRegex(ValueError, "nodes is empty", owners, [], [1])

    def test_result_can_be_compared_with_a_node(self):
        self.check([*WORDS, 7, b"\xff"], [*WORDS, 7, b"\xff"])
        result = weft.aio.Peers.owners(map(str, NODES), ["a", "b"])
        self.assertIsInstance(result, array.array)
        self.assertEqual(result == owner(NODES, "a"), [True, False])
        self.assertEqual(result != owner(NODES, "a"), [False, True])


@needs("readers")
class Columns(Checks):
    def setUp(self):
        sys.path.insert(0, os.path.join(ROOT, "build/readers"))
        self.np, self.pa, self.pl = map(importlib.import_module, ("numpy", "pyarrow", "polars"))

    def check_arrow(self, column):
        """Checks the column itself, its slices, its chunks, and its dictionary encoding."""
        pa = self.pa
        chunks = pa.chunked_array([column[:0], column[3:11], column, column[9:]])
        for each in column, column[:0], column[1:], column[9:17], chunks, chunks[5:-2]:
            self.check(each, each.to_pylist())
        for indices in "int8", "uint16", "int32", "uint64":
            positions = pa.array([None, *range(len(column) - 2), 0, 3, None], indices)
            encoded = pa.DictionaryArray.from_arrays(positions, column[2:])
            self.check(encoded[1:], encoded[1:].to_pylist())

    def test_numpy_integers_of_any_width_stride_and_byte_order(self):
        for kind in INTEGER_TYPES:
            keys = self.np.array(integers_of(kind), kind)
            unaligned = self.np.frombuffer(b"\0" + keys.tobytes(), kind, offset=1)
            for each in (keys, keys[:0], keys[::-3], keys.reshape(2, -1)[:, 1], unaligned,
                         keys.astype(keys.dtype.newbyteorder()), self.np.ma.masked_equal(keys, 42)):
                self.check(each, each.tolist())
            self.assertEqual(owner(NODES, keys[1]), owner(NODES, str(keys[1])))

    def test_numpy_texts_and_objects(self):
        np, words = self.np, [word for word in WORDS if word is not None]
        for keys in (np.array(words), np.array([word.encode() for word in words]),
                     np.array(words, np.dtypes.StringDType()), np.array([*WORDS, 5], object)):
            self.check(keys[::2], keys[::2].tolist())

    def test_arrow_integers(self):
        for kind in INTEGER_TYPES:
            self.check_arrow(self.pa.array([*integers_of(kind), None, 1], kind))

    def test_arrow_strings_binaries_and_nulls(self):
        pa = self.pa
        for kind in (pa.string(), pa.large_string(), pa.string_view(), pa.binary(),
                     pa.large_binary(), pa.binary_view()):
            self.check_arrow(pa.array(WORDS, kind))
            self.check_arrow(pa.array([""] * 20, kind))
        self.check_arrow(pa.array([b"abc", None, b"\0\0\0", b"xyz"] * 5, pa.binary(3)))
        self.check_arrow(pa.nulls(20))
        self.check(pa.chunked_array([], pa.string()), [])

    def test_polars_series(self):
        pl = self.pl
        words = pl.Series(WORDS)
        for series in (words, words.cast(pl.Binary), words.cast(pl.Categorical),
                       words.cast(pl.Enum(words.drop_nulls().unique())), pl.Series([None] * 9),
                       pl.Series([*integers_of("int64"), None])):
            for each in series, pl.concat([series[5:], series], rechunk=False)[1:-1]:
                self.check(each, each.to_list())

    def test_result_filters_a_table(self):
        columns = {"key": range(1000)}
        for table in self.pa.table(columns), self.pl.DataFrame(columns):
            result = owners(NODES, table["key"])
            self.assertEqual(sum(len(table.filter(result == node)) for node in NODES), 1000)

    def test_columns_of_other_types_are_refused(self):
        np, pa, pl = self.np, self.pa, self.pl
        for keys in (np.array([1.0]), np.array([True]), np.array([1], "M8[ns]"), pa.array([1.0]),
                     pa.array([True]), pa.array([1], pa.timestamp("s")), pa.array([[1]]),
                     pa.array([1.0]).dictionary_encode(), pa.chunked_array([], pa.float32()),
                     pa.array([bytes(16)], pa.uuid()), pl.Series([1], dtype=pl.Int128),
                     pl.Series([object()], dtype=pl.Object)):
            self.assertRaisesRegex(TypeError, "cast them", owners, NODES, keys)
        for table in pa.table({"a": [1]}), pa.record_batch({"a": [1]}), pl.DataFrame({"a": [1]}):
            self.assertRaisesRegex(TypeError, "pass one column", owners, NODES, table)
        self.assertRaisesRegex(ValueError, "pass one column", owners, NODES, np.eye(2, dtype=int))

    def test_malformed_columns_are_refused(self):
        pa, text = self.pa, self.pa.py_buffer(bytes(20))
        columns = [pa.DictionaryArray.from_arrays([index], ["a"], safe=False) for index in (1, -1)]
        offsets = pa.py_buffer(struct.pack("3i", 0, 1 << 30, 20))
        columns.append(pa.Array.from_buffers(pa.binary(), 2, [None, offsets, text]))
        for size, buffer, start in (13, 1, 0), (13, 0, 8), (13, 0, -1), (-1, 0, 0):
            views = pa.py_buffer(struct.pack("4i", size, 0, buffer, start))
            columns.append(pa.Array.from_buffers(pa.binary_view(), 1, [None, views, text]))
        for column in columns:
            self.assertRaisesRegex(ValueError, "malformed", owners, NODES, column)
