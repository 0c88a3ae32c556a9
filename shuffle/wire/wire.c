#include "shuffle/wire/wire.h"

#include <assert.h>
#include <stddef.h>

#include "base/sort.h"
#include "shuffle/wire/record.h"

/* A receiver skips an unknown frame if its tag is in this range. */
enum {
    SKIPPABLE_TAG_MIN = 0x80,
    SKIPPABLE_TAG_MAX = 0xBF,
};

/* True for the tags of Weft, and for Close. */
static bool is_weft(uint8_t tag)
{
    return (tag >= SHUFFLE_TAG_GREET && tag <= SHUFFLE_TAG_INTRODUCE) ||
           (tag >= SHUFFLE_TAG_CONTROL && tag <= SHUFFLE_TAG_PONG) ||
           (tag >= SHUFFLE_TAG_OPEN && tag <= SHUFFLE_TAG_GROUP_FAIL) ||
           (tag >= SHUFFLE_TAG_CALL && tag <= SHUFFLE_TAG_RESET) || tag == SHUFFLE_TAG_CLOSE;
}

size_t shuffle_wire_payload_max(uint8_t tag, size_t max_frame_bytes)
{
    switch (tag) {
    case SHUFFLE_TAG_BARRIER:
        return SHUFFLE_BARRIER_BYTES;
    case SHUFFLE_TAG_HELLO:
        return SHUFFLE_HELLO_BYTES;
    case SHUFFLE_TAG_VNODE_DATA:
        return max_frame_bytes;
    case SHUFFLE_TAG_DATA:
        return SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_RECORD_MAX;
    default:
        return is_weft(tag) || shuffle_wire_is_skippable(tag) ? SHUFFLE_FRAME_MAX - 1 : 0;
    }
}

size_t shuffle_wire_local_payload_max(uint8_t tag, size_t max_frame_bytes)
{
    size_t most = shuffle_wire_payload_max(tag, max_frame_bytes);
    size_t laminar = max_frame_bytes + SHUFFLE_MAX_FRAME_EXTRA - 1;

    return tag == SHUFFLE_TAG_DATA && laminar > most ? laminar : most;
}

bool shuffle_wire_is_skippable(uint8_t tag)
{
    return tag >= SKIPPABLE_TAG_MIN && tag <= SKIPPABLE_TAG_MAX;
}

static bool is_stage_character(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' ||
           c == '_' || c == '-';
}

bool shuffle_wire_is_stage(struct bytes name)
{
    if (name.size == 0 || name.size > SHUFFLE_STAGE_MAX) {
        return false;
    }
    for (size_t i = 0; i < name.size; i++) {
        if (!is_stage_character(name.data[i])) {
            return false;
        }
    }
    return true;
}

bool shuffle_wire_decode_vnode_data(struct bytes payload, struct shuffle_wire_vnode_data *data)
{
    struct reader r = reader_of(payload);

    data->vnode = reader_u32le(&r);
    data->body = r.rest;
    return !r.failed;
}

void shuffle_wire_encode_data_head(struct writer *w, uint32_t stream, uint64_t first)
{
    writer_u32le(w, stream);
    writer_u64le(w, first);
}

const char *shuffle_outcome_name(enum shuffle_outcome_code outcome)
{
    static const char *const names[] = {
            [SHUFFLE_OUTCOME_COMMITTED] = "committed",
            [SHUFFLE_OUTCOME_ABORTED] = "aborted",
            [SHUFFLE_OUTCOME_UNKNOWN] = "unknown",
    };

    return names[outcome];
}

size_t shuffle_wire_sinks_count(const struct shuffle_wire_sinks *sinks)
{
    return sinks->packed.size / SHUFFLE_SINK_BYTES;
}

struct shuffle_sink_id shuffle_wire_sink_at(const struct shuffle_wire_sinks *sinks, size_t index)
{
    struct shuffle_sink_id sink;
    struct reader r;

    assert(index < shuffle_wire_sinks_count(sinks));
    r = reader_of(bytes_skip(sinks->packed, index * SHUFFLE_SINK_BYTES));
    sink.node = reader_u64le(&r);
    sink.generation = reader_u64le(&r);
    sink.number = reader_u64le(&r);
    return sink;
}

bool shuffle_wire_is_same_sink(const struct shuffle_sink_id *a, const struct shuffle_sink_id *b)
{
    return a->node == b->node && a->generation == b->generation && a->number == b->number;
}

static int compare_node(const void *node, const void *packed_sink)
{
    struct reader r = reader_of(bytes_of(packed_sink, SHUFFLE_SINK_BYTES));
    uint64_t id = reader_u64le(&r);

    return sort_compare_id(node, &id);
}

size_t shuffle_wire_find_node(const struct shuffle_wire_sinks *sinks, uint64_t node)
{
    size_t count = shuffle_wire_sinks_count(sinks);
    size_t at = sort_position(&node, sinks->packed.data, count, SHUFFLE_SINK_BYTES, compare_node);

    return at < count && shuffle_wire_sink_at(sinks, at).node == node ? at : count;
}

bool shuffle_wire_has_sink(
        const struct shuffle_wire_sinks *sinks, const struct shuffle_sink_id *sink)
{
    size_t at = shuffle_wire_find_node(sinks, sink->node);
    struct shuffle_sink_id found;

    if (at == shuffle_wire_sinks_count(sinks)) {
        return false;
    }
    found = shuffle_wire_sink_at(sinks, at);
    return shuffle_wire_is_same_sink(&found, sink);
}

bool shuffle_wire_has_all_sinks(
        const struct shuffle_wire_sinks *sinks, const struct shuffle_wire_sinks *wanted)
{
    for (size_t i = 0; i < shuffle_wire_sinks_count(wanted); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(wanted, i);

        if (!shuffle_wire_has_sink(sinks, &id)) {
            return false;
        }
    }
    return true;
}

void shuffle_wire_put_sink(struct writer *w, const struct shuffle_sink_id *sink)
{
    writer_u64le(w, sink->node);
    writer_u64le(w, sink->generation);
    writer_u64le(w, sink->number);
}
