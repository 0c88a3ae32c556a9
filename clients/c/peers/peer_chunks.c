#include "clients/c/peers/peer_chunks.h"

#include <stdlib.h>

enum {
    /* Chunks between these sizes are reused. Their capacity is a multiple of the smaller one. */
    SPARE_MIN_BYTES = 16 << 10,
    SPARE_MAX_BYTES = 2 << 20,
};

static struct peer_chunk *take_spare(struct peer_chunks *pool, size_t capacity)
{
    for (size_t i = 0; i < PEER_CHUNKS_SPARES; i++) {
        struct peer_chunk *spare = pool->spares[i];

        if (spare != NULL && spare->capacity == capacity) {
            pool->spares[i] = NULL;
            return spare;
        }
    }
    return NULL;
}

struct peer_chunk *peer_chunks_new(struct peer_chunks *pool, size_t size, struct bytes start)
{
    struct peer_chunk *chunk = NULL;
    size_t capacity = size;

    if (size >= SPARE_MIN_BYTES) {
        capacity = (size + SPARE_MIN_BYTES - 1) / SPARE_MIN_BYTES * SPARE_MIN_BYTES;
        chunk = take_spare(pool, capacity);
    }
    if (chunk == NULL) {
        chunk = malloc(sizeof(*chunk) + capacity);
    }
    if (chunk == NULL) {
        return NULL;
    }
    *chunk = (struct peer_chunk){.size = size, .capacity = capacity};
    if (start.size > 0) {
        memcpy(chunk->data, start.data, start.size);
    }
    return chunk;
}

void peer_chunks_retire(struct peer_chunks *pool, struct peer_chunk *chunk)
{
    chunk->next = pool->retired;
    pool->retired = chunk;
}

void peer_chunks_release(struct peer_chunks *pool)
{
    while (pool->retired != NULL) {
        struct peer_chunk *chunk = pool->retired;

        pool->retired = chunk->next;
        if (chunk->capacity < SPARE_MIN_BYTES || chunk->capacity > SPARE_MAX_BYTES) {
            free(chunk);
            continue;
        }
        free(pool->spares[pool->next_spare]);
        pool->spares[pool->next_spare] = chunk;
        pool->next_spare = (pool->next_spare + 1) % PEER_CHUNKS_SPARES;
    }
}

void peer_chunks_close(struct peer_chunks *pool)
{
    peer_chunks_release(pool);
    for (size_t i = 0; i < PEER_CHUNKS_SPARES; i++) {
        free(pool->spares[i]);
    }
}
