#include "shuffle/control/control_json.h"

#include <stddef.h>

#include "base/macros.h"
#include "shuffle/control/codec.h"

/* The phases in which a field appears. All of LaminarDB's fields are in every phase. */
enum {
    PREPARE = 1 << CHECKPOINT_PREPARE,
    COMMIT = 1 << CHECKPOINT_COMMIT,
    ABORT = 1 << CHECKPOINT_ABORT,
    ALL = PREPARE | COMMIT | ABORT,
};

#define A(member) offsetof(struct control_announcement, member)
#define K(member) offsetof(struct control_ack, member)
#define R(member) offsetof(struct control_request, member)
#define L(member) offsetof(struct control_placing, member)

static const struct field ANNOUNCEMENT[] = {
        {"epoch", NUMBER, A(epoch), 0, 0},
        {"checkpoint_id", NUMBER, A(checkpoint_id), 0, 0},
        {"phase", PHASE, A(phase), 0, 0},
        {"flags", NUMBER, A(flags), 0, 0},
        {"min_watermark_ms", WATERMARK, A(min_watermark), 0, 0},
        {"leader", ID, A(leader), 0, ALL},
        {"generation", DIGITS, A(generation), 0, ALL},
        {"term", RESERVED, 0, 0, ALL},
        {"attempt", ID, A(attempt), 0, ALL},
        {"round", RESERVED, 0, 0, ALL},
        {"members", ASCENDING_IDS, A(members), A(members_count), PREPARE},
        {"generations", GENERATIONS, A(generations), A(members_count), PREPARE},
        {"rotate", STAGES, A(rotate), A(rotate_count), PREPARE},
        {"left_ms", NUMBER, A(left_ms), 0, PREPARE},
        {"asked", ASKED, A(asked), A(asked_count), PREPARE},
        {"left_out", ASCENDING_IDS, A(left_out), A(left_out_count), PREPARE},
        {"place", PLACES, A(placements), A(placements_count), COMMIT},
        {"reason", TEXT, A(reason), 0, ABORT},
        {"missing", IDS, A(missing), A(missing_count), ABORT},
};

static const struct field ACK[] = {
        {"epoch", NUMBER, K(epoch), 0, 0},
        {"ok", BOOLEAN, K(ok), 0, 0},
        {"error", TEXT_OR_NULL, K(error), K(has_error), 0},
        {"local_watermark_ms", WATERMARK, K(local_watermark), 0, 0},
        {"checkpoint_id", DIGITS, K(checkpoint_id), 0, ALL},
        {"leader", ID, K(leader), 0, ALL},
        {"attempt", ID, K(attempt), 0, ALL},
        {"sinks", SINKS, K(sinks), K(sinks_count), ALL},
        {"missing", IDS, K(missing), K(missing_count), ALL},
        {"outcome", UNUSED, 0, 0, ALL},
};

static const struct field REQUEST[] = {
        {"why", WHY, R(why), 0, 0},
        {"stages", STAGES, R(stages), R(stages_count), 0},
        {"asked", DIGITS, R(asked), 0, 0},
        {"leader", DIGITS, R(leader), 0, 0},
        {"generation", DIGITS, R(generation), 0, 0},
        {"epoch", DIGITS, R(epoch), 0, 0},
};

static const struct field PLACING_FIELDS[] = {
        {"step", PLACING, L(step), 0, 0},
        {"stage", STAGE, L(stage), 0, 0},
        {"ballot", DIGITS, L(ballot), 0, 0},
        {"generation", DIGITS, L(generation), 0, 0},
        {"number", DIGITS, L(number), 0, 0},
        {"place", PLACES, L(placements), L(placements_count), 0},
};

/* --- messages --- */

/* Returns whether two ascending lists have an id in common. */
static bool share_id(const uint64_t *a, size_t a_count, const uint64_t *b, size_t b_count)
{
    size_t at = 0;

    for (size_t i = 0; i < a_count; i++) {
        while (at < b_count && b[at] < a[i]) {
            at++;
        }
        if (at < b_count && b[at] == a[i]) {
            return true;
        }
    }
    return false;
}

/* Only the commit protocol places partitions, so other messages must not contain owners. */
static bool has_owners(const struct shuffle_cut_placement *placements, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (placements[i].sinks.owners.size > 0) {
            return true;
        }
    }
    return false;
}

/* Checkpoints are numbered from 1. A Prepare lists its leader, and no member in
 * `left_out`. */
static bool is_consistent(const struct control_announcement *a)
{
    return a->checkpoint_id != 0 && !has_owners(a->placements, a->placements_count) &&
           (a->phase != CHECKPOINT_PREPARE ||
                   (share_id(&a->leader, 1, a->members, a->members_count) &&
                           !share_id(
                                   a->left_out, a->left_out_count, a->members, a->members_count)));
}

static unsigned announced_phase(const void *announcement)
{
    return 1U << ((const struct control_announcement *)announcement)->phase;
}

static unsigned all_phases(const void *ack)
{
    (void)ack;
    return ALL;
}

bool control_read_announcement(
        struct control_memory *m, struct bytes json, struct control_announcement *a)
{
    size_t count = COUNT_OF(ANNOUNCEMENT);

    a->is_weft = codec_read_message(m, json, ANNOUNCEMENT, count, announced_phase, a, sizeof(*a)) &&
                 is_consistent(a);
    return a->is_weft || codec_read_message(m, json, ANNOUNCEMENT, count, NULL, a, sizeof(*a));
}

bool control_read_ack(struct control_memory *m, struct bytes json, struct control_ack *ack)
{
    ack->is_weft = codec_read_message(m, json, ACK, COUNT_OF(ACK), all_phases, ack, sizeof(*ack));
    return ack->is_weft || codec_read_message(m, json, ACK, COUNT_OF(ACK), NULL, ack, sizeof(*ack));
}

bool control_read_request(
        struct control_memory *m, struct bytes json, struct control_request *request)
{
    return codec_read_message(m, json, REQUEST, COUNT_OF(REQUEST), NULL, request, sizeof(*request));
}

bool control_read_placing(
        struct control_memory *m, struct bytes json, struct control_placing *placing)
{
    struct control_placing read;
    bool ok = codec_read_message(m, json, PLACING_FIELDS, COUNT_OF(PLACING_FIELDS), NULL, &read,
                      sizeof(read)) &&
              read.placements_count <= 1 && !has_owners(read.placements, read.placements_count);

    *placing = ok ? read : (struct control_placing){.ballot = 0};
    return ok;
}

bool control_read_sinks(struct control_memory *m, struct bytes json,
        const struct shuffle_member_sink **sinks, size_t *count)
{
    struct bytes object;
    bool ok = codec_begin(m, json, &object) && codec_read_value(m, SINKS, object, sinks, count);

    *count = ok ? *count : 0;
    return ok;
}

bool control_read_placement(
        struct control_memory *m, struct bytes json, struct shuffle_wire_sinks *place)
{
    struct shuffle_cut_placement read = {.sinks.epoch = 0};
    struct bytes object;
    bool ok = codec_begin(m, json, &object) && codec_read_value(m, PLACE, object, &read, NULL) &&
              !has_owners(&read, 1);

    *place = read.sinks;
    return ok;
}

int control_write_announcement(const struct control_announcement *a, char *text, size_t capacity)
{
    return codec_write_message(ANNOUNCEMENT, COUNT_OF(ANNOUNCEMENT),
            a->is_weft ? 1U << a->phase : 0, a, text, capacity);
}

int control_write_ack(const struct control_ack *ack, char *text, size_t capacity)
{
    return codec_write_message(ACK, COUNT_OF(ACK), ack->is_weft ? ALL : 0, ack, text, capacity);
}

int control_write_request(const struct control_request *request, char *text, size_t capacity)
{
    return codec_write_message(REQUEST, COUNT_OF(REQUEST), 0, request, text, capacity);
}

int control_write_placing(const struct control_placing *placing, char *text, size_t capacity)
{
    return codec_write_message(
            PLACING_FIELDS, COUNT_OF(PLACING_FIELDS), 0, placing, text, capacity);
}

int control_write_sinks(
        const struct shuffle_member_sink *sinks, size_t count, char *text, size_t capacity)
{
    return codec_write_value(SINKS, &sinks, count, text, capacity);
}

int control_write_placement(const struct shuffle_wire_sinks *place, char *text, size_t capacity)
{
    const struct shuffle_cut_placement placement = {.sinks = *place};

    return codec_write_value(PLACE, &placement, 0, text, capacity);
}

/* --- copies --- */

const struct bytes *control_copy_stages(struct actions *q, const struct bytes *stages, size_t count)
{
    struct bytes *copy = actions_copy(q, stages, count * sizeof(*copy));

    for (size_t i = 0; i < count; i++) {
        copy[i] = actions_copy_bytes(q, copy[i]);
    }
    return copy;
}

const struct shuffle_cut_placement *control_copy_placements(
        struct actions *q, const struct shuffle_cut_placement *placements, size_t count)
{
    struct shuffle_cut_placement *copy = actions_copy(q, placements, count * sizeof(*copy));

    for (size_t i = 0; i < count; i++) {
        copy[i].stage = actions_copy_bytes(q, copy[i].stage);
        copy[i].sinks.packed = actions_copy_bytes(q, copy[i].sinks.packed);
        copy[i].sinks.owners = actions_copy_bytes(q, copy[i].sinks.owners);
    }
    return copy;
}
