#include "clients/c/peers/peer_chunks.h"

#include <stdlib.h>

enum {
    /* Chunks between these sizes are reused. */
    SPARE_MIN_BYTES = 16 << 10,
    SPARE_MAX_BYTES = 5 << 20,
    ALL_SPARES_BYTES = 16 << 20,
    /* The inbox's limit counts sizes, so a chunk may be too large only by its size divided by this.
     * A new chunk has half of that room, which lets it be reused for larger and smaller frames. */
    UNUSED_SHARE = 8,
};

static struct peer_chunk *take_spare(struct peer_chunks *pool, size_t size)
{
    for (size_t i = 0; i < PEER_CHUNKS_SPARES; i++) {
        struct peer_chunk *spare = pool->spares[i];

        if (spare != NULL && spare->capacity >= size &&
                spare->capacity <= size + size / UNUSED_SHARE) {
            pool->spares[i] = NULL;
            pool->spare_bytes -= spare->capacity;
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
        chunk = take_spare(pool, size);
        capacity = chunk != NULL ? chunk->capacity : size + size / UNUSED_SHARE / 2;
    }
    if (chunk == NULL) {
        chunk = malloc(sizeof(*chunk) + capacity + PEER_CHUNK_SLACK_BYTES);
    }
    if (chunk == NULL) {
        return NULL;
    }
    *chunk =
            (struct peer_chunk){.size = size, .capacity = capacity, .data = (uint8_t *)(chunk + 1)};
    if (start.size > 0) {
        memcpy(chunk->data, start.data, start.size);
    }
    return chunk;
}

struct peer_chunk *peer_chunks_wrap(struct peer_socket *socket, uint8_t *data, size_t size)
{
    struct peer_chunk *chunk = malloc(sizeof(*chunk));

    if (chunk != NULL) {
        *chunk = (struct peer_chunk){.size = size, .capacity = size, .socket = socket};
        chunk->data = data;
    }
    return chunk;
}

void peer_chunks_retire(struct peer_chunks *pool, struct peer_chunk *chunk)
{
    chunk->next = pool->retired;
    pool->retired = chunk;
}

/* Caches the chunk for reuse, and frees the oldest cached chunks as needed to make room. */
static void keep_spare(struct peer_chunks *pool, struct peer_chunk *chunk)
{
    struct peer_chunk **slot;

    pool->spare_bytes += chunk->capacity;
    do {
        slot = &pool->spares[pool->next_spare++ % PEER_CHUNKS_SPARES];
        if (*slot != NULL) {
            pool->spare_bytes -= (*slot)->capacity;
            free(*slot);
            *slot = NULL;
        }
    } while (pool->spare_bytes > ALL_SPARES_BYTES);
    *slot = chunk;
}

void peer_chunks_release(struct peer_chunks *pool)
{
    while (pool->retired != NULL) {
        struct peer_chunk *chunk = pool->retired;

        pool->retired = chunk->next;
        if (chunk->socket != NULL) {
            peer_socket_release(chunk->socket, chunk->data);
        }
        if (chunk->socket != NULL || chunk->capacity < SPARE_MIN_BYTES ||
                chunk->capacity > SPARE_MAX_BYTES) {
            free(chunk);
            continue;
        }
        keep_spare(pool, chunk);
    }
}

void peer_chunks_close(struct peer_chunks *pool)
{
    peer_chunks_release(pool);
    for (size_t i = 0; i < PEER_CHUNKS_SPARES; i++) {
        free(pool->spares[i]);
    }
}
