/* The collective calls of weft.h (docs/internals/local.md, "Whole buffers").
 *
 * An exchange is one round. An allreduce works through its array in segments, which bounds the
 * memory for the other members' values. Every member reduces a small segment itself, in one round.
 * A large segment takes a reduce-scatter and an allgather, so each member reduces one share. */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/macros.h"
#include "clients/c/groups/group_posix.h"
#include "clients/c/groups/reduce.h"
#include "clients/c/packer.h"

/* These sizes are part of the protocol. */
enum {
    SEGMENT_BYTES = 4 << 20,
    SMALL_BYTES = 128 << 10, /* The limit for all copies of a small segment that a member sends. */
};

/* --- exchange --- */

static int check_buffer(struct weft_group *g, uint32_t rank, const struct weft_record *buffer)
{
    if (buffer->size > WEFT_GROUP_BUFFER_MAX) {
        return group_refuse(g,
                "the buffer for rank %" PRIu32 " has %zu bytes; a group accepts at most %d", rank,
                buffer->size, WEFT_GROUP_BUFFER_MAX);
    }
    if (buffer->size > 0 && buffer->data == NULL) {
        return group_refuse(
                g, "the buffer for rank %" PRIu32 " is NULL, but its size is not 0", rank);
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
    int rc;

    if (group_begin_call(g) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (to == NULL || from == NULL) {
        return group_refuse(
                g, "an exchange needs two arrays with an element for each rank, not NULL");
    }
    for (uint32_t i = 0; i < g->size; i++) {
        if (check_buffer(g, i, &to[i]) != WEFT_OK) {
            return WEFT_ERROR;
        }
        buffers[i] = bytes_of(to[i].data == NULL ? "" : to[i].data, to[i].size);
    }
    rc = group_begin_collective(g, &(struct piece_call){.kind = PIECE_EXCHANGE});
    if (rc == WEFT_OK) {
        rc = group_run_round(g, buffers);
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
    size_t start;
    size_t end;

    assert(g->size > 0);
    start = segment.size / width * rank / g->size * width;
    end = segment.size / width * (rank + 1) / g->size * width;
    return is_small(g, segment) ? segment : (struct range){segment.start + start, end - start};
}

/* `parts` has the values of each rank for this member's share. */
static int check_sums(struct weft_group *g, const uint8_t *const *parts, size_t size)
{
    long double sum;

    for (size_t at = 0; at < size; at += sizeof(int64_t)) {
        if (!reduce_sum_fits(parts, g->size, at, &sum)) {
            (void)group_fail(g,
                    "the sum %.0Lf does not fit into an int64; add floating-point numbers, or "
                    "reduce an array whose sums may wrap around",
                    sum);
            g->stream.error.system_error = ERANGE;
            return stream_error(&g->stream.error);
        }
    }
    return WEFT_OK;
}

static int reduce_share(struct weft_group *g, const struct weft_reduction *r, struct range own)
{
    uint8_t *totals = g->collective.result + own.start;
    const uint8_t *values = (const uint8_t *)r->values + own.start;
    const uint8_t *parts[SHUFFLE_GROUP_SIZE_MAX];

    for (uint32_t i = 0; i < g->size; i++) {
        parts[i] = i == g->rank ? values : g->incoming[i].data;
        if (i != g->rank && g->incoming[i].size != own.size) {
            return group_fail(g, "member %" PRIu32 " has sent a share of the wrong size", i);
        }
    }
    if (r->refuses_overflow && r->type == WEFT_INT64 && r->operation == WEFT_SUM &&
            check_sums(g, parts, own.size) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (g->size == 1) {
        memcpy(totals, values, own.size);
    }
    for (uint32_t i = 1; i < g->size; i++) {
        reduce_pair(totals, i == 1 ? parts[0] : totals, parts[i], own.size, r->type, r->operation);
    }
    return WEFT_OK;
}

static void clear_incoming(struct weft_group *g)
{
    for (uint32_t i = 0; i < g->size; i++) {
        piece_buffer_clear(&g->incoming[i]);
    }
}

static int reduce_scatter(
        struct weft_group *g, const struct weft_reduction *r, struct range segment)
{
    struct bytes to[SHUFFLE_GROUP_SIZE_MAX];
    int rc;

    for (uint32_t i = 0; i < g->size; i++) {
        struct range share = share_of(g, segment, i);

        to[i] = bytes_of((const uint8_t *)r->values + share.start, share.size);
    }
    rc = group_run_round(g, to);
    if (rc == WEFT_OK) {
        rc = reduce_share(g, r, share_of(g, segment, g->rank));
    }
    if (rc == WEFT_OK) {
        clear_incoming(g);
        g->collective.has_own_share = true;
    }
    return rc;
}

/* The other members' shares are received directly into the result. */
static int allgather(struct weft_group *g, struct range segment)
{
    const struct group_collective *c = &g->collective;
    struct range own = share_of(g, segment, g->rank);
    struct bytes to[SHUFFLE_GROUP_SIZE_MAX];
    int rc;

    for (uint32_t i = 0; i < g->size; i++) {
        struct range share = share_of(g, segment, i);

        to[i] = bytes_of(c->result + own.start, own.size);
        if (i != g->rank && g->phase == GROUP_SENDING) {
            g->incoming[i] = (struct piece_buffer){.call = c->call,
                    .data = c->result + share.start,
                    .total = share.size,
                    .is_borrowed = true};
        }
    }
    rc = group_run_round(g, to);
    if (rc == WEFT_OK) {
        clear_incoming(g);
    }
    return rc;
}

/* A repeated call may pass another result as long as nothing has been written to it. */
static int choose_result(struct weft_group *g, const struct weft_reduction *r, size_t size)
{
    struct group_collective *c = &g->collective;

    if (c->owns_result) {
        return WEFT_OK;
    }
    if (c->has_own_share || c->done_bytes > 0) {
        return c->result == r->result ? WEFT_OK : group_refuse_while_pending(g);
    }
    c->owns_result = r->result == r->values;
    c->result = c->owns_result ? group_allocate(g, size) : r->result;
    return c->result == NULL ? WEFT_ERROR : WEFT_OK;
}

/* An empty array has one segment too, because every call is a barrier. */
static int reduce_segments(struct weft_group *g, const struct weft_reduction *r, size_t size)
{
    struct group_collective *c = &g->collective;

    if (choose_result(g, r, size) != WEFT_OK) {
        return WEFT_ERROR;
    }
    do {
        struct range segment = {c->done_bytes, MIN(size - c->done_bytes, SEGMENT_BYTES)};
        int rc = c->has_own_share ? WEFT_OK : reduce_scatter(g, r, segment);

        if (rc == WEFT_OK && !is_small(g, segment)) {
            rc = allgather(g, segment);
        }
        if (rc != WEFT_OK) {
            return rc;
        }
        c->done_bytes += segment.size;
        c->has_own_share = false;
    } while (c->done_bytes < size);
    if (c->owns_result) {
        memcpy(r->result, c->result, size);
    }
    group_end_collective(g);
    return WEFT_OK;
}

/* Returns the number of values, or SIZE_MAX if it is larger. */
static size_t count_values(const struct weft_reduction *r)
{
    size_t count = 1;

    for (size_t i = 0; i < r->dimensions; i++) {
        if (__builtin_mul_overflow(count, r->shape[i], &count)) {
            count = SIZE_MAX;
        }
    }
    return count;
}

/* Returns the field `shape` of struct piece_call. */
static uint32_t hash_shape(const struct weft_reduction *r)
{
    uint8_t lengths[WEFT_DIMENSIONS_MAX * sizeof(uint64_t)];
    struct writer w = writer_of(lengths, sizeof(lengths));
    uint32_t hash;

    if (r->dimensions < 2) {
        return 0;
    }
    for (size_t i = 0; i < r->dimensions; i++) {
        writer_u64le(&w, r->shape[i]);
    }
    hash = (uint32_t)packer_hash(writer_bytes(&w));
    return MAX(hash, 1);
}

static int check_reduction(struct weft_group *g, const struct weft_reduction *r)
{
    size_t count;

    if (r == NULL || r->dimensions > WEFT_DIMENSIONS_MAX ||
            (r->dimensions > 0 && r->shape == NULL)) {
        return group_refuse(
                g, "an allreduce needs a shape of at most %d dimensions", WEFT_DIMENSIONS_MAX);
    }
    if (!reduce_is_known(r->type, r->operation)) {
        return group_refuse(g,
                "an allreduce needs a type such as WEFT_DOUBLE, and then an operation such as "
                "WEFT_SUM");
    }
    count = count_values(r);
    if (count > WEFT_GROUP_BUFFER_MAX / reduce_value_bytes(r->type)) {
        return group_refuse(g,
                "an array of %zu values is too long; a group accepts at most %d bytes", count,
                WEFT_GROUP_BUFFER_MAX);
    }
    if (count > 0 && (r->values == NULL || r->result == NULL)) {
        return group_refuse(g, "the array is NULL, but its count is not 0");
    }
    return WEFT_OK;
}

int weft_group_allreduce_with(struct weft_group *g, const struct weft_reduction *reduction)
{
    struct weft_reduction r;
    struct piece_call call;
    int64_t nothing = 0; /* It stands in for an empty array, which may be NULL. */
    int rc;

    if (group_begin_call(g) != WEFT_OK || check_reduction(g, reduction) != WEFT_OK) {
        return WEFT_ERROR;
    }
    r = *reduction;
    call = (struct piece_call){PIECE_ALLREDUCE, (uint8_t)r.type, (uint8_t)r.operation,
            (uint32_t)count_values(&r), hash_shape(&r)};
    if (call.count == 0) {
        r.values = r.result = &nothing;
    }
    rc = group_begin_collective(g, &call);
    if (rc != WEFT_OK) {
        return rc;
    }
    return reduce_segments(g, &r, call.count * reduce_value_bytes(r.type));
}

int weft_group_allreduce(struct weft_group *g, void *values, size_t count, enum weft_type type,
        enum weft_operation operation)
{
    return weft_group_allreduce_with(g, &(struct weft_reduction){.values = values,
                                                .result = values,
                                                .shape = &count,
                                                .dimensions = 1,
                                                .type = type,
                                                .operation = operation});
}
