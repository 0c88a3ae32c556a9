/* The collective calls of weft.h (docs/internals/local.md, "Whole buffers").
 *
 * An exchange is one round. An allreduce works through its array in segments, which bounds the
 * memory for the other members' values. Every member reduces a small segment itself, in one round.
 * A large segment takes a reduce-scatter and an allgather, so each member reduces one share. */
#include <inttypes.h>
#include <string.h>

#include "base/macros.h"
#include "clients/c/groups/group_posix.h"
#include "clients/c/groups/reduce.h"

/* These sizes are part of the protocol. */
enum {
    SEGMENT_BYTES = 4 << 20,
    SMALL_BYTES = 128 << 10, /* The limit for all copies of a small segment that a member sends. */
};

/* --- exchange --- */

static int check_buffer(struct weft_group *g, uint32_t rank, const struct weft_record *buffer)
{
    if (buffer->size > WEFT_GROUP_BUFFER_MAX) {
        return error_set(&g->stream.error, WEFT_ERROR,
                "the buffer for rank %" PRIu32 " has %zu bytes; a group accepts at most %d", rank,
                buffer->size, WEFT_GROUP_BUFFER_MAX);
    }
    if (buffer->size > 0 && buffer->data == NULL) {
        return error_set(&g->stream.error, WEFT_ERROR,
                "the buffer for rank %" PRIu32 " is NULL, but its size is not 0", rank);
    }
    return WEFT_OK;
}

/* The previous result is freed last, because `own` may be a part of it. */
static int return_buffers(struct weft_group *g, struct bytes own, struct weft_record *from)
{
    const struct piece whole = {g->collective.call, (uint32_t)own.size, own};

    if (group_add_piece(g, g->rank, &whole) != WEFT_OK) {
        return WEFT_ERROR;
    }
    for (uint32_t i = 0; i < g->size; i++) {
        piece_buffer_clear(&g->returned[i]);
        g->returned[i] = g->incoming[i];
        g->incoming[i] = (struct piece_buffer){.data = NULL};
        from[i] = (struct weft_record){(const char *)g->returned[i].data, g->returned[i].size};
    }
    group_end_collective(g);
    return WEFT_OK;
}

int weft_group_exchange(
        struct weft_group *g, const struct weft_record *to, struct weft_record *from)
{
    struct bytes buffers[SHUFFLE_GROUP_SIZE_MAX];
    uint64_t deadline_ms;
    int rc;

    if (group_check_call(g) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (to == NULL || from == NULL) {
        return error_set(&g->stream.error, WEFT_ERROR,
                "an exchange needs two arrays with an element for each rank, not NULL");
    }
    for (uint32_t i = 0; i < g->size; i++) {
        if (check_buffer(g, i, &to[i]) != WEFT_OK) {
            return WEFT_ERROR;
        }
        buffers[i] = bytes_of(to[i].data == NULL ? "" : to[i].data, to[i].size);
    }
    deadline_ms = stream_deadline_ms(g->stream.timeout_ms);
    rc = group_begin_collective(g, &(struct piece_call){.kind = PIECE_EXCHANGE}, deadline_ms);
    if (rc == WEFT_OK) {
        rc = group_run_round(g, buffers, deadline_ms);
    }
    return rc == WEFT_OK ? return_buffers(g, buffers[g->rank], from) : rc;
}

/* --- allreduce --- */

/* A range of bytes in the values and in the result. */
struct range {
    size_t start;
    size_t size;
};

static bool is_small(const struct weft_group *g, struct range segment)
{
    return segment.size * (g->size - 1) <= SMALL_BYTES;
}

/* Returns the part of the segment that the rank reduces. */
static struct range share_of(const struct weft_group *g, struct range segment, uint32_t rank)
{
    size_t width = reduce_value_bytes(g->collective.call.type);
    size_t start = segment.size / width * rank / g->size * width;
    size_t end = segment.size / width * (rank + 1) / g->size * width;

    return is_small(g, segment) ? segment : (struct range){segment.start + start, end - start};
}

static int check_share(struct weft_group *g, uint32_t rank, struct range share)
{
    if (rank != g->rank && g->incoming[rank].size != share.size) {
        return group_fail(g, "member %" PRIu32 " has sent a share of the wrong size", rank);
    }
    return WEFT_OK;
}

static int reduce_scatter(
        struct weft_group *g, const uint8_t *values, struct range segment, uint64_t deadline_ms)
{
    const struct piece_call *call = &g->collective.call;
    struct range own = share_of(g, segment, g->rank);
    uint8_t *totals = g->collective.result + own.start;
    struct bytes to[SHUFFLE_GROUP_SIZE_MAX];
    int rc;

    for (uint32_t i = 0; i < g->size; i++) {
        struct range share = share_of(g, segment, i);

        to[i] = bytes_of(values + share.start, share.size);
    }
    rc = group_run_round(g, to, deadline_ms);
    if (rc != WEFT_OK) {
        return rc;
    }
    for (uint32_t i = 0; i < g->size; i++) {
        const uint8_t *next = i == g->rank ? values + own.start : g->incoming[i].data;

        if (check_share(g, i, own) != WEFT_OK) {
            return WEFT_ERROR;
        }
        if (i == 0) {
            memcpy(totals, next, own.size);
        } else {
            reduce_into(totals, next, own.size / reduce_value_bytes(call->type), call->type,
                    call->operation);
        }
        piece_buffer_clear(&g->incoming[i]);
    }
    g->collective.has_own_share = true;
    return WEFT_OK;
}

static int allgather(struct weft_group *g, struct range segment, uint64_t deadline_ms)
{
    struct range own = share_of(g, segment, g->rank);
    struct bytes to[SHUFFLE_GROUP_SIZE_MAX];
    int rc;

    for (uint32_t i = 0; i < g->size; i++) {
        to[i] = bytes_of(g->collective.result + own.start, own.size);
    }
    rc = group_run_round(g, to, deadline_ms);
    if (rc != WEFT_OK) {
        return rc;
    }
    for (uint32_t i = 0; i < g->size; i++) {
        struct range share = share_of(g, segment, i);

        if (check_share(g, i, share) != WEFT_OK) {
            return WEFT_ERROR;
        }
        if (i != g->rank) {
            memcpy(g->collective.result + share.start, g->incoming[i].data, share.size);
            piece_buffer_clear(&g->incoming[i]);
        }
    }
    return WEFT_OK;
}

/* An empty array has one segment too, because every call is a barrier. */
static int reduce_segments(struct weft_group *g, void *values, size_t size, uint64_t deadline_ms)
{
    struct group_collective *c = &g->collective;

    if (c->result == NULL) {
        c->result = group_allocate(g, size);
    }
    if (c->result == NULL) {
        return WEFT_ERROR;
    }
    do {
        struct range segment = {c->done_bytes, MIN(size - c->done_bytes, SEGMENT_BYTES)};
        int rc = c->has_own_share ? WEFT_OK : reduce_scatter(g, values, segment, deadline_ms);

        if (rc == WEFT_OK && !is_small(g, segment)) {
            rc = allgather(g, segment, deadline_ms);
        }
        if (rc != WEFT_OK) {
            return rc;
        }
        c->done_bytes += segment.size;
        c->has_own_share = false;
    } while (c->done_bytes < size);
    memcpy(values, c->result, size);
    group_end_collective(g);
    return WEFT_OK;
}

int weft_group_allreduce(struct weft_group *g, void *values, size_t count, enum weft_type type,
        enum weft_operation operation)
{
    const struct piece_call call = {.kind = PIECE_ALLREDUCE,
            .type = (uint8_t)type,
            .operation = (uint8_t)operation,
            .count = (uint32_t)count};
    size_t width = reduce_value_bytes(type);
    int64_t nothing = 0; /* It stands in for an empty array, which may be NULL. */
    uint64_t deadline_ms;
    int rc;

    if (group_check_call(g) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (!reduce_is_known(type, operation)) {
        return error_set(&g->stream.error, WEFT_ERROR,
                "an allreduce needs a type such as WEFT_DOUBLE, and then an operation such as "
                "WEFT_SUM");
    }
    if (count > WEFT_GROUP_BUFFER_MAX / width) {
        return error_set(&g->stream.error, WEFT_ERROR,
                "an array of %zu values is too long; a group accepts at most %d bytes", count,
                WEFT_GROUP_BUFFER_MAX);
    }
    if (count > 0 && values == NULL) {
        return error_set(&g->stream.error, WEFT_ERROR, "the array is NULL, but its count is not 0");
    }
    deadline_ms = stream_deadline_ms(g->stream.timeout_ms);
    rc = group_begin_collective(g, &call, deadline_ms);
    if (rc != WEFT_OK) {
        return rc;
    }
    return reduce_segments(g, count > 0 ? values : &nothing, count * width, deadline_ms);
}
