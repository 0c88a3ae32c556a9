/* Table-driven codec: the layout of each frame's payload, and its encoding and decoding. */
#include "shuffle/wire/wire.h"

#include <assert.h>
#include <stddef.h>

#include "base/macros.h"

/* --- placements --- */

static void put_sinks(struct writer *w, const struct shuffle_wire_sinks *sinks)
{
    size_t count = shuffle_wire_sinks_count(sinks);

    assert(sinks->packed.size % SHUFFLE_SINK_BYTES == 0);
    assert(count <= SHUFFLE_SINKS_MAX);
    if (count == 0) {
        return;
    }
    writer_u64le(w, sinks->epoch);
    writer_u16le(w, (uint16_t)count);
    writer_put(w, sinks->packed);
}

/* True if the placement is valid: it has at least one sink, and its node ids are ascending,
 * distinct and not 0. */
static bool are_ascending(const struct shuffle_wire_sinks *sinks)
{
    uint64_t previous = 0;

    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(sinks, i);

        if (sink.node <= previous) {
            return false;
        }
        previous = sink.node;
    }
    return previous != 0;
}

static bool get_sinks(struct reader *r, struct shuffle_wire_sinks *sinks)
{
    size_t count;

    *sinks = (struct shuffle_wire_sinks){.epoch = 0};
    if (r->rest.size == 0) {
        return true;
    }
    sinks->epoch = reader_u64le(r);
    count = reader_u16le(r);
    sinks->packed = reader_take(r, count * SHUFFLE_SINK_BYTES);
    return count <= SHUFFLE_SINKS_MAX && are_ascending(sinks);
}

/* --- layouts --- */

enum field {
    END,
    U8,
    U16,
    U32,
    U64,
    CODE, /* a U8 within bounds */
    OPTIONAL_U8, /* a U8 that is omitted if it and the following fields are all 0 */
    OPTIONAL_U32, /* a U32 that is omitted if it and the following fields are all 0 */
    OPTIONAL_U64, /* a U64 that is omitted if it is 0 */
    STRING, /* a length in one byte, and that many bytes */
    BYTES, /* the rest of the payload */
    TEXT, /* the rest of the payload, in UTF-8 */
    SINKS, /* the rest of the payload: a placement, or nothing */
    IGNORED, /* the rest of the payload: fields of later versions */
};

struct item {
    enum field field;
    size_t at; /* offset of the member in the frame's struct */
    uint8_t min; /* the lowest valid value of a CODE */
    uint8_t max;
};

#define AT(field, frame, member)                                                                   \
    {                                                                                              \
        field, offsetof(struct shuffle_wire_##frame, member), 0, 0                                 \
    }
#define CODE_AT(frame, member, min, max)                                                           \
    {                                                                                              \
        CODE, offsetof(struct shuffle_wire_##frame, member), min, max                              \
    }
#define REST                                                                                       \
    {                                                                                              \
        IGNORED, 0, 0, 0                                                                           \
    }

/* The fields of each payload in wire order, terminated by END. The payload of HELLO and PING is
 * a single uint64_t. */
static const struct item layouts[][12] = {
        [SHUFFLE_TAG_BARRIER] = {AT(U64, barrier, cut_id), AT(U64, barrier, epoch),
                AT(U64, barrier, flags)},
        [SHUFFLE_TAG_HELLO] = {{U64, 0, 0, 0}},
        [SHUFFLE_TAG_GREET] = {AT(U16, greet, version), AT(U16, greet, highest_version),
                AT(U64, greet, own_id), AT(U64, greet, own_generation), AT(U64, greet, peer_id),
                AT(U64, greet, peer_generation), AT(U16, greet, hash), AT(U32, greet, vnodes),
                AT(STRING, greet, cluster)},
        [SHUFFLE_TAG_CONTROL] = {AT(U8, control, kind), AT(BYTES, control, text)},
        [SHUFFLE_TAG_PING] = {{U64, 0, 0, 0}, REST},
        [SHUFFLE_TAG_OPEN] = {AT(U32, open, stream), AT(U64, open, source.node),
                AT(U64, open, source.generation), AT(U32, open, source.number),
                AT(U64, open, placement_id), AT(U8, open, format), AT(STRING, open, stage),
                AT(SINKS, open, sinks)},
        [SHUFFLE_TAG_OPENED] = {AT(U32, opened, stream),
                CODE_AT(opened, code, SHUFFLE_OPENED_OK, SHUFFLE_OPENED_FORMAT),
                AT(U64, opened, next), AT(U64, opened, limit), AT(SINKS, opened, sinks)},
        [SHUFFLE_TAG_DATA] = {AT(U32, data, stream), AT(U64, data, first),
                AT(BYTES, data, records)},
        [SHUFFLE_TAG_GRANT] = {AT(U32, grant, stream), AT(U64, grant, taken), AT(U64, grant, limit),
                AT(OPTIONAL_U8, grant, is_paused), AT(OPTIONAL_U32, grant, record_max),
                AT(OPTIONAL_U32, grant, interval_ms), AT(OPTIONAL_U32, grant, flags),
                AT(OPTIONAL_U32, grant, stored), AT(OPTIONAL_U32, grant, pace_serial),
                AT(OPTIONAL_U64, grant, pace_limit), REST},
        [SHUFFLE_TAG_NEED] = {AT(U32, need, stream), AT(U64, need, limit),
                AT(OPTIONAL_U64, need, returned), REST},
        [SHUFFLE_TAG_MARK] = {AT(U32, mark, stream), AT(U64, mark, records_before),
                AT(U64, mark, cut_id), AT(U64, mark, epoch), AT(U64, mark, flags),
                AT(BYTES, mark, header)},
        [SHUFFLE_TAG_DONE] = {AT(U32, done, stream), AT(U64, done, taken), REST},
        [SHUFFLE_TAG_FAIL] = {AT(U32, fail, stream), AT(U64, fail, taken),
                CODE_AT(fail, code, SHUFFLE_FAIL_NOT_STARTED, SHUFFLE_FAIL_SOURCE_LOST),
                AT(TEXT, fail, text)},
        [SHUFFLE_TAG_CALL] = {AT(U32, call, id), AT(BYTES, call, json)},
        [SHUFFLE_TAG_RESULT] = {AT(U32, result, id), AT(U8, result, exit),
                CODE_AT(result, last, false, true), AT(BYTES, result, json)},
        [SHUFFLE_TAG_ATTACH] = {CODE_AT(attach, role, SHUFFLE_ROLE_SOURCE, SHUFFLE_ROLE_MEMBER),
                AT(U8, attach, format), AT(U32, attach, want), AT(STRING, attach, stage),
                AT(BYTES, attach, name)},
        [SHUFFLE_TAG_STATE] = {CODE_AT(state, code, SHUFFLE_STATE_ATTACHED, SHUFFLE_STATE_REFUSED),
                AT(TEXT, state, text)},
        [SHUFFLE_TAG_OUTCOME] = {AT(U64, outcome, cut_id), AT(U64, outcome, epoch),
                CODE_AT(outcome, code, SHUFFLE_OUTCOME_COMMITTED, SHUFFLE_OUTCOME_UNKNOWN),
                AT(TEXT, outcome, text)},
        [SHUFFLE_TAG_HEADER] = {AT(BYTES, header, text)},
        [SHUFFLE_TAG_WORKER] = {AT(U32, worker, number), AT(OPTIONAL_U64, worker, epoch), REST},
        [SHUFFLE_TAG_POSITION] = {AT(U64, position, records), AT(BYTES, position, position)},
        [SHUFFLE_TAG_REASON] = {AT(U8, reason, code), AT(U64, reason, node), REST},
        [SHUFFLE_TAG_SOURCES] = {AT(BYTES, sources, text)},
        [SHUFFLE_TAG_MEMBERS] = {AT(U32, members, rank), AT(BYTES, members, nodes)},
        [SHUFFLE_TAG_RECORDS] = {AT(U32, records, rank), AT(BYTES, records, records)},
        [SHUFFLE_TAG_MEET] = {AT(U64, meet, id),
                CODE_AT(meet, kind, SHUFFLE_MEET_BARRIER, SHUFFLE_MEET_FINAL), REST},
        [SHUFFLE_TAG_SENDER] = {AT(U64, sender, node), AT(U8, sender, has_envelopes),
                AT(OPTIONAL_U64, sender, incarnation), REST},
        [SHUFFLE_TAG_PEERS] = {AT(U64, peers, self), AT(BYTES, peers, nodes)},
        [SHUFFLE_TAG_ROSTER] = {AT(BYTES, roster, sinks)},
        [SHUFFLE_TAG_CREDIT] = {AT(U64, credit, node), AT(U64, credit, bytes),
                AT(OPTIONAL_U32, credit, window), REST},
        [SHUFFLE_TAG_AREA] = {CODE_AT(area, code, SHUFFLE_AREA_WANT, SHUFFLE_AREA_RECALL),
                AT(U32, area, bytes), REST},
        [SHUFFLE_TAG_SHARED] = {AT(U32, shared, offset), AT(U32, shared, bytes), REST},
        [SHUFFLE_TAG_FREE] = {AT(BYTES, free, offsets)},
        [SHUFFLE_TAG_PROGRESS] = {AT(U64, progress, taken), AT(U8, progress, wait),
                AT(U64, progress, awaited), AT(U64, progress, alignments),
                AT(U64, progress, aligned_ms), REST},
        [SHUFFLE_TAG_GROUP_DATA] = {AT(U64, group_data, run), AT(U64, group_data, number),
                AT(BYTES, group_data, records)},
        [SHUFFLE_TAG_GROUP_MARK] = {AT(U64, group_mark, run), AT(U64, group_mark, number),
                AT(U64, group_mark, meet.id),
                CODE_AT(group_mark, meet.kind, SHUFFLE_MEET_BARRIER, SHUFFLE_MEET_FINAL), REST},
        [SHUFFLE_TAG_GROUP_GRANT] = {AT(U64, group_grant, run), AT(U64, group_grant, ticket),
                AT(U64, group_grant, taken), AT(U32, group_grant, window), REST},
        [SHUFFLE_TAG_GROUP_FAIL] = {AT(U64, group_fail, run), AT(TEXT, group_fail, text)},
};

/* Returns true if the item is an OPTIONAL_U32 that must be written, because it or a later one is
 * not 0. */
static bool has_optional_u32(const struct item *item, const void *frame)
{
    for (; item->field == OPTIONAL_U32; item++) {
        if (*(const uint32_t *)((const uint8_t *)frame + item->at) != 0) {
            return true;
        }
    }
    return item->field == OPTIONAL_U64 &&
           *(const uint64_t *)((const uint8_t *)frame + item->at) != 0;
}

void shuffle_wire_encode(struct writer *w, uint8_t tag, const void *frame)
{
    assert(tag < COUNT_OF(layouts));
    for (const struct item *i = layouts[tag]; i->field != END; i++) {
        const void *value = (const uint8_t *)frame + i->at;

        switch (i->field) {
        case END:
        case IGNORED:
            break;
        case U8:
        case CODE:
            writer_u8(w, *(const uint8_t *)value);
            break;
        case OPTIONAL_U8:
            if (*(const uint8_t *)value != 0 || has_optional_u32(i + 1, frame)) {
                writer_u8(w, *(const uint8_t *)value);
            }
            break;
        case OPTIONAL_U32:
            if (has_optional_u32(i, frame)) {
                writer_u32le(w, *(const uint32_t *)value);
            }
            break;
        case OPTIONAL_U64:
            if (*(const uint64_t *)value != 0) {
                writer_u64le(w, *(const uint64_t *)value);
            }
            break;
        case U16:
            writer_u16le(w, *(const uint16_t *)value);
            break;
        case U32:
            writer_u32le(w, *(const uint32_t *)value);
            break;
        case U64:
            writer_u64le(w, *(const uint64_t *)value);
            break;
        case STRING:
            writer_string8(w, *(const struct bytes *)value);
            break;
        case BYTES:
            writer_put(w, *(const struct bytes *)value);
            break;
        case TEXT:
            writer_put(w, bytes_trim_partial_utf8(*(const struct bytes *)value));
            break;
        case SINKS:
            put_sinks(w, value);
            break;
        }
    }
}

/* Reads one field. Returns false if its value is invalid. */
static bool get_item(struct reader *r, const struct item *item, void *value)
{
    uint8_t *code = value;
    struct bytes *text = value;

    switch (item->field) {
    case END:
        break;
    case U8:
        *code = reader_u8(r);
        break;
    case OPTIONAL_U8:
        *code = r->rest.size == 0 ? 0 : reader_u8(r);
        break;
    case OPTIONAL_U32:
        *(uint32_t *)value = r->rest.size < sizeof(uint32_t) ? 0 : reader_u32le(r);
        break;
    case OPTIONAL_U64:
        *(uint64_t *)value = r->rest.size < sizeof(uint64_t) ? 0 : reader_u64le(r);
        break;
    case U16:
        *(uint16_t *)value = reader_u16le(r);
        break;
    case U32:
        *(uint32_t *)value = reader_u32le(r);
        break;
    case U64:
        *(uint64_t *)value = reader_u64le(r);
        break;
    case CODE:
        *code = reader_u8(r);
        return *code >= item->min && *code <= item->max;
    case STRING:
        *text = reader_string8(r);
        break;
    case BYTES:
        *text = reader_take(r, r->rest.size);
        break;
    case TEXT:
        *text = reader_take(r, r->rest.size);
        return bytes_is_utf8(*text);
    case SINKS:
        return get_sinks(r, value);
    case IGNORED:
        (void)reader_take(r, r->rest.size);
        break;
    }
    return true;
}

/* Checks the constraints that the layout table cannot express. */
static bool is_consistent(uint8_t tag, const void *frame)
{
    const struct shuffle_wire_open *open = frame;
    const struct shuffle_wire_opened *opened = frame;
    const struct shuffle_wire_position *position = frame;

    switch (tag) {
    case SHUFFLE_TAG_OPEN:
        return open->sinks.packed.size > 0 && shuffle_wire_is_stage(open->stage);
    case SHUFFLE_TAG_OPENED:
        return (opened->code == SHUFFLE_OPENED_OTHER_PLACEMENT) == (opened->sinks.packed.size > 0);
    case SHUFFLE_TAG_POSITION:
        return position->position.size <= SHUFFLE_POSITION_MAX;
    default:
        return true;
    }
}

bool shuffle_wire_decode(uint8_t tag, struct bytes payload, void *frame)
{
    struct reader r = reader_of(payload);

    assert(tag < COUNT_OF(layouts));
    for (const struct item *i = layouts[tag]; i->field != END; i++) {
        if (!get_item(&r, i, (uint8_t *)frame + i->at)) {
            return false;
        }
    }
    if (tag == SHUFFLE_TAG_ATTACH) {
        struct shuffle_wire_attach *attach = frame;

        attach->options = shuffle_sink_options_parse(attach->role, attach->name);
    }
    return !r.failed && r.rest.size == 0 && is_consistent(tag, frame);
}

bool shuffle_wire_decode_stream(uint8_t tag, struct bytes payload, union shuffle_wire_frame *frame)
{
    return tag >= SHUFFLE_TAG_OPEN && tag <= SHUFFLE_TAG_NEED &&
           shuffle_wire_decode(tag, payload, frame);
}
