#include "base/hash.h"

#include <assert.h>

#include <xxhash.h>

#include "base/writer.h"

uint64_t hash_xxh3(struct bytes b)
{
    return XXH3_64bits(b.data, b.size);
}

uint64_t hash_words(const uint64_t *words, size_t count)
{
    uint8_t memory[HASH_WORDS_MAX * sizeof(*words)];
    struct writer w = writer_of(memory, sizeof(memory));

    for (size_t i = 0; i < count; i++) {
        writer_u64le(&w, words[i]);
    }
    assert(!w.failed);
    return hash_xxh3(writer_bytes(&w));
}

struct hash_stream *hash_stream_open(void)
{
    XXH3_state_t *state = XXH3_createState();

    if (state != NULL) {
        (void)XXH3_64bits_reset(state);
    }
    return (struct hash_stream *)state;
}

void hash_stream_close(struct hash_stream *stream)
{
    (void)XXH3_freeState((XXH3_state_t *)stream);
}

void hash_stream_add(struct hash_stream *stream, struct bytes b)
{
    (void)XXH3_64bits_update((XXH3_state_t *)stream, b.data, b.size);
}

uint64_t hash_stream_value(const struct hash_stream *stream)
{
    return XXH3_64bits_digest((const XXH3_state_t *)stream);
}
