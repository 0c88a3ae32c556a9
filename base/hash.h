/* XXH3, 64 bits, seed 0: the hash of the wire formats.
 *
 * It maps keys to vnodes and vnodes to nodes (docs/internals/streams.md, "Placement"), so its
 * values are part of the protocol. */
#pragma once

#include "base/bytes.h"

uint64_t hash_xxh3(struct bytes b);

enum {
    HASH_WORDS_MAX = 8,
};

/* Hashes up to HASH_WORDS_MAX numbers, each encoded as a little-endian u64. */
uint64_t hash_words(const uint64_t *words, size_t count);

/* Computes the same hash as hash_xxh3 for bytes that arrive in pieces. */
struct hash_stream;

/* Returns NULL if there is no memory. */
struct hash_stream *hash_stream_open(void);
void hash_stream_close(struct hash_stream *stream);
void hash_stream_add(struct hash_stream *stream, struct bytes b);

/* Returns the hash of all bytes added so far. More bytes may be added afterwards. */
uint64_t hash_stream_value(const struct hash_stream *stream);
