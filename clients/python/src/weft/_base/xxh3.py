"""XXH3 with 64 bits and seed 0, the hash by which nodes assign keys to sinks.

`fastest_xxh3` selects one of three implementations: the `xxhash` package, the system's
libxxhash, or `portable_xxh3`, which needs only Python. All three return the same values. The
algorithm is specified in doc/xxhash_spec.md of the xxHash project."""

from __future__ import annotations

import functools
import importlib
import struct
from typing import Callable, Optional

Hash = Callable[[bytes], int]

_MASK = (1 << 64) - 1
_PRIME32_1, _PRIME32_2, _PRIME32_3 = 0x9E3779B1, 0x85EBCA77, 0xC2B2AE3D
_PRIME64_1, _PRIME64_2, _PRIME64_3 = 0x9E3779B185EBCA87, 0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9
_PRIME64_4, _PRIME64_5 = 0x85EBCA77C2B2AE63, 0x27D4EB2F165667C5
_PRIME_MX1, _PRIME_MX2 = 0x165667919E3779F9, 0x9FB21C651E98DF25
_SECRET = bytes.fromhex(
    "b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671f"
    "cb79e64eccc0e578825ad07dccff7221b8084674f743248ee03590e6813a264c"
    "3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8"
    "a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364"
    "eac5ac8334d3ebc3c581a0fffa1363eb170ddd51b7f0da49d316552629d4689e"
    "2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e")
_STRIPE_BYTES = 64
_BLOCK_STRIPES = 16

_read_u32 = struct.Struct("<I").unpack_from
_read_u64 = struct.Struct("<Q").unpack_from
_read_pair = struct.Struct("<2Q").unpack_from
_read_stripe = struct.Struct("<8Q").unpack_from

_WORDS = struct.unpack("<24Q", _SECRET)
_FLIP_3: int = _read_u32(_SECRET, 0)[0] ^ _read_u32(_SECRET, 4)[0]
_FLIP_8: int = _WORDS[1] ^ _WORDS[2]
_FLIP_16_LOW: int = _WORDS[3] ^ _WORDS[4]
_FLIP_16_HIGH: int = _WORDS[5] ^ _WORDS[6]


def _avalanche(value: int) -> int:
    value &= _MASK
    value = (value ^ value >> 37) * _PRIME_MX1 & _MASK
    return value ^ value >> 32


def _avalanche_xxh64(value: int) -> int:
    value = (value ^ value >> 33) * _PRIME64_2 & _MASK
    value = (value ^ value >> 29) * _PRIME64_3 & _MASK
    return value ^ value >> 32


def _fold(product: int) -> int:
    return (product ^ product >> 64) & _MASK


def _mix(key: bytes, at: int, secret_at: int) -> int:
    low, high = _read_pair(key, at)
    secret_low, secret_high = _read_pair(_SECRET, secret_at)
    return _fold((low ^ secret_low) * (high ^ secret_high))


def _hash_up_to_3(key: bytes, size: int) -> int:
    if size == 0:
        return _avalanche_xxh64(_WORDS[7] ^ _WORDS[8])
    return _avalanche_xxh64((key[-1] | size << 8 | key[0] << 16 | key[size >> 1] << 24) ^ _FLIP_3)


def _hash_up_to_8(key: bytes, size: int) -> int:
    value: int = (_read_u32(key)[0] << 32 | _read_u32(key, size - 4)[0]) ^ _FLIP_8
    value ^= (value << 49 ^ value << 24) & _MASK ^ value >> 15 ^ value >> 40
    value = value * _PRIME_MX2 & _MASK
    value = (value ^ (value >> 35) + size) * _PRIME_MX2 & _MASK
    return value ^ value >> 28


def _hash_up_to_16(key: bytes, size: int) -> int:
    low = _read_u64(key)[0] ^ _FLIP_16_LOW
    high = _read_u64(key, size - 8)[0] ^ _FLIP_16_HIGH
    swapped = int.from_bytes(low.to_bytes(8, "little"), "big")
    return _avalanche(size + swapped + high + _fold(low * high))


def _hash_up_to_128(key: bytes, size: int) -> int:
    total = size * _PRIME64_1
    for i in range((size + 31) // 32):
        total += _mix(key, 16 * i, 32 * i) + _mix(key, size - 16 * (i + 1), 32 * i + 16)
    return _avalanche(total)


def _hash_up_to_240(key: bytes, size: int) -> int:
    total = _avalanche(size * _PRIME64_1 + sum(_mix(key, 16 * i, 16 * i) for i in range(8)))
    total += sum(_mix(key, 16 * i, 16 * (i - 8) + 3) for i in range(8, size // 16))
    return _avalanche(total + _mix(key, size - 16, 119))


def _accumulate(lanes: list[int], key: bytes, at: int, secret_at: int) -> None:
    secret = _read_stripe(_SECRET, secret_at)
    for i, word in enumerate(_read_stripe(key, at)):
        mixed = word ^ secret[i]
        lanes[i ^ 1] += word
        lanes[i] += (mixed & 0xFFFFFFFF) * (mixed >> 32)


def _scramble(lanes: list[int]) -> None:
    for i, secret in enumerate(_WORDS[-8:]):
        lane = lanes[i] & _MASK
        lanes[i] = (lane ^ lane >> 47 ^ secret) * _PRIME32_1


def _hash_long(key: bytes, size: int) -> int:
    lanes = [_PRIME32_3, _PRIME64_1, _PRIME64_2, _PRIME64_3,
             _PRIME64_4, _PRIME32_2, _PRIME64_5, _PRIME32_1]
    for stripe in range((size - 1) // _STRIPE_BYTES):
        _accumulate(lanes, key, stripe * _STRIPE_BYTES, stripe % _BLOCK_STRIPES * 8)
        if (stripe + 1) % _BLOCK_STRIPES == 0:
            _scramble(lanes)
    _accumulate(lanes, key, size - _STRIPE_BYTES, len(_SECRET) - _STRIPE_BYTES - 7)
    merged = struct.pack("<8Q", *(lane & _MASK for lane in lanes))
    return _avalanche(size * _PRIME64_1 + sum(_mix(merged, at, 11 + at) for at in range(0, 64, 16)))


# Keys tend to repeat, and a lookup is much faster than the hash. The cache stays below 8 MB.
@functools.lru_cache(maxsize=16384)
def _hash_short(key: bytes) -> int:
    size = len(key)
    if size <= 8:
        return _hash_up_to_3(key, size) if size <= 3 else _hash_up_to_8(key, size)
    if size <= 16:
        return _hash_up_to_16(key, size)
    return _hash_up_to_128(key, size) if size <= 128 else _hash_up_to_240(key, size)


def portable_xxh3(key: bytes) -> int:
    return _hash_short(key) if len(key) <= 240 else _hash_long(key, len(key))


def _from_package() -> Optional[Hash]:
    try:
        function: Hash = importlib.import_module("xxhash").xxh3_64_intdigest
    except (ImportError, AttributeError):
        return None
    return function


def _from_library() -> Optional[Hash]:
    try:
        import ctypes  # some builds of Python do not have this module

        # This kind of call keeps the interpreter lock, which is cheaper than releasing it.
        library = ctypes.PyDLL("libxxhash.so.0")
        signature = ctypes.PYFUNCTYPE(ctypes.c_uint64, ctypes.c_char_p, ctypes.c_size_t)
        function: Callable[[bytes, int], int] = signature(("XXH3_64bits", library))
    except (ImportError, OSError, AttributeError):
        return None
    return lambda key: function(key, len(key))


@functools.cache
def fastest_xxh3() -> Hash:
    """Rejects an implementation with other values, because XXH3 changed until xxHash 0.8."""
    samples = [bytes(range(size)) for size in (0, 3, 8, 16, 128, 240, 255)]
    for load in (_from_package, _from_library):
        function = load()
        if function is not None and all(function(key) == portable_xxh3(key) for key in samples):
            return function
    return portable_xxh3
