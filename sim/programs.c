/* Programs at the local sockets of simulated nodes: the protocol of `weft send`,
 * `weft recv` and `weft barrier`, as the node sees it. */
#include "base/hash.h"
#include "base/list.h"
#include "base/macros.h"
#include "shuffle/wire/record.h"
#include "sim/internal.h"

enum {
    RECORD_BYTES = 16, /* A record holds its program and its number, followed by padding. */
    WINDOW_BYTES = 64 * 1024, /* The credit that a sink grants. */
    BATCH_MAX = 64, /* The most records that a source sends in one frame. */
};

struct world_program *world_program(const struct world *w, size_t number)
{
    assert(number < w->programs_count);
    return w->programs[number];
}

static void on_step(struct world *w, const struct world_event *event);

void world_schedule(struct world *w, struct world_program *c, uint64_t at_us)
{
    if (at_us < c->at_us) {
        c->at_us = at_us;
        world_at(w, at_us, on_step)->about = c->number;
    }
}

/* --- frames to the node ------------------------------------------------------ */

void world_put_frame(struct world *w, struct world_program *c, uint8_t tag, struct bytes payload)
{
    uint8_t header[FRAME_HEADER_BYTES];

    frame_put_header(header, tag, payload.size);
    world_bytes_add(&c->to_node, bytes_of(header, sizeof(header)));
    world_bytes_add(&c->to_node, payload);
    world_wake(w, w->nodes[c->node]);
}

void world_put(struct world *w, struct world_program *c, uint8_t tag, const void *message)
{
    struct writer payload = writer_of(w->scratch, WORLD_SCRATCH_BYTES);

    shuffle_wire_encode(&payload, tag, message);
    assert(!payload.failed);
    world_put_frame(w, c, tag, writer_bytes(&payload));
}

void world_put_attach(
        struct world *w, struct world_program *c, uint8_t role, uint32_t want, struct bytes name)
{
    const struct shuffle_wire_attach attach = {.role = role,
            .format = c->keys > 0 ? SHUFFLE_FORMAT_HASHED : SHUFFLE_FORMAT_WHOLE,
            .want = want,
            .stage = bytes_text(c->stage),
            .name = name};

    world_put(w, c, SHUFFLE_TAG_ATTACH, &attach);
}

void world_put_grant(struct world *w, struct world_program *c)
{
    const struct shuffle_wire_grant grant = {.taken = c->taken,
            .limit = c->taken_bytes + c->window_bytes,
            .record_max = SHUFFLE_RECORD_MAX,
            .interval_ms = c->interval_ms};

    world_put(w, c, SHUFFLE_TAG_GRANT, &grant);
}

/* --- connection and end --------------------------------------------------------- */

static const char *role_name(const struct world_program *c)
{
    static const char *const names[] = {"source", "sink", "caller"};

    return names[c->role];
}

void world_exit_program(
        struct world *w, struct world_program *c, enum world_program_state state, struct bytes text)
{
    if (world_has_ended(c)) {
        return;
    }
    c->state = state;
    if (text.size > 0) {
        (void)snprintf(c->text, sizeof(c->text), "%.*s", (int)text.size, (const char *)text.data);
    }
    world_trace(w, c->node, "%s %zu is over (%d), %" PRIu64 " taken of %" PRIu64 ": %s",
            role_name(c), c->number, (int)state, c->taken, c->sent, c->text);
    world_wake(w, w->nodes[c->node]);
    if (c->on.ended != NULL) {
        c->on.ended(w, c);
    } else if (c->role == WORLD_SOURCE) {
        world_check_source_end(w, c);
    }
}

/* The program can still read the data that has already arrived. */
void world_cut_off(struct world *w, struct world_program *c)
{
    LIST_UNLINK(world_program, &w->nodes[c->node]->first_client, c, next);
    c->is_cut_off = true;
    world_schedule(w, c, w->now_us + world_random(w, WORLD_DELAY_US));
}

/* --- frames from the node --------------------------------------------------------- */

union message {
    struct shuffle_wire_state state;
    struct shuffle_wire_data data;
    struct shuffle_wire_mark mark;
    struct shuffle_wire_outcome outcome;
    struct shuffle_wire_done done;
    struct shuffle_wire_fail fail;
    struct shuffle_wire_result result;
};

static void on_state(struct world *w, struct world_program *c, const union message *m)
{
    const struct shuffle_wire_state *state = &m->state;

    world_trace(w, c->node, "%s %zu: state %d, %.*s", role_name(c), c->number, state->code,
            (int)state->text.size, (const char *)state->text.data);
    (void)snprintf(c->state_text, sizeof(c->state_text), "%.*s", (int)state->text.size,
            (const char *)state->text.data);
    if (state->code == SHUFFLE_STATE_ATTACHED) {
        c->state = WORLD_RUNNING;
        c->next_us = w->now_us;
    } else if (state->code == SHUFFLE_STATE_REFUSED) {
        world_exit_program(w, c, WORLD_FAILED, state->text);
    }
}

static void add_record(struct world *w, struct world_program *c, struct bytes body)
{
    struct world_record record;
    uint64_t words[2];
    size_t source;

    if (body.size < sizeof(words)) {
        world_fail(w, 0, "sink %zu was sent a record of %zu bytes", c->number, body.size);
    }
    memcpy(words, body.data, sizeof(words));
    source = (size_t)words[0];
    if (source >= w->programs_count || w->programs[source]->role != WORLD_SOURCE ||
            words[1] >= w->programs[source]->last) {
        world_fail(w, 0, "sink %zu was sent record %" PRIu64 " of program %zu", c->number, words[1],
                source);
    }
    record = (struct world_record){.source = source, .number = words[1]};
    if (c->on.record != NULL) {
        c->on.record(w, c, &record);
        return;
    }
    *ARRAY_PUSH(c->records, c->records_count) = record;
    world_check_record(w, c);
}

static void on_data(struct world *w, struct world_program *c, const union message *m)
{
    struct shuffle_records records =
            shuffle_records_of(m->data.records, SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX);
    struct shuffle_record record;
    size_t count = 0;

    while (shuffle_records_next(&records, &record)) {
        add_record(w, c, record.body);
        c->taken_bytes += record.whole.size;
        c->taken++;
        count++;
    }
    c->next_us = w->now_us + count * c->pace_us;
    world_put_grant(w, c);
}

static void add_mark(
        struct world_program *c, const struct shuffle_wire_mark *mark, uint64_t records)
{
    *ARRAY_PUSH(c->marks, c->marks_count) = (struct world_mark){
            .checkpoint = mark->cut_id, .epoch = mark->epoch, .records = records};
}

static void on_mark(struct world *w, struct world_program *c, const union message *m)
{
    const struct shuffle_wire_mark *mark = &m->mark;
    uint64_t records = c->role == WORLD_SOURCE ? c->base + mark->records_before : c->taken;

    world_trace(w, c->node,
            "%s %zu: mark of epoch %" PRIu64 " (%" PRIx64 ") at %" PRIu64 ", flags %" PRIu64,
            role_name(c), c->number, mark->epoch, mark->cut_id, records, mark->flags);
    if (c->role == WORLD_SOURCE) {
        add_mark(c, mark, records);
        if (world_is_committed(w, mark->cut_id)) {
            world_check_cut(w, c, mark->cut_id);
        }
    } else if ((mark->flags & SHUFFLE_FLAG_DRAIN) != 0) {
        const struct shuffle_wire_done done = {.taken = c->taken};

        world_put(w, c, SHUFFLE_TAG_DONE, &done);
        world_exit_program(
                w, c, c->lost_sources > 0 ? WORLD_FAILED : WORLD_DONE, bytes_of(NULL, 0));
    } else if (c->on.mark != NULL) {
        c->on.mark(w, c, mark);
    } else {
        add_mark(c, mark, records);
        world_put(w, c, SHUFFLE_TAG_MARK, mark);
    }
}

static void on_outcome(struct world *w, struct world_program *c, const union message *m)
{
    world_trace(w, c->node, "%s %zu: outcome %d of epoch %" PRIu64, role_name(c), c->number,
            m->outcome.code, m->outcome.epoch);
    if (c->on.outcome != NULL) {
        c->on.outcome(w, c, &m->outcome);
    }
    world_check_outcome(w, c, &m->outcome);
}

static void on_done(struct world *w, struct world_program *c, const union message *m)
{
    c->taken = c->base + m->done.taken;
    world_exit_program(w, c, c->taken == c->sent ? WORLD_DONE : WORLD_FAILED, bytes_of(NULL, 0));
}

static void on_fail(struct world *w, struct world_program *c, const union message *m)
{
    const struct shuffle_wire_fail *fail = &m->fail;

    if (c->role == WORLD_SINK && fail->code == SHUFFLE_FAIL_SOURCE_LOST) {
        c->lost_sources++;
        world_trace(w, c->node, "sink %zu: %.*s", c->number, (int)fail->text.size,
                (const char *)fail->text.data);
        return;
    }
    if (c->role == WORLD_SOURCE) {
        c->taken = c->base + fail->taken;
    }
    c->is_excluded = fail->code == SHUFFLE_FAIL_NODE_LOST;
    world_exit_program(w, c, WORLD_FAILED, fail->text);
}

static void on_result(struct world *w, struct world_program *c, const union message *m)
{
    if (c->role == WORLD_CALLER) {
        world_exit_program(w, c, m->result.exit == 0 ? WORLD_DONE : WORLD_FAILED, m->result.json);
    }
}

/* Handles the next frame from the node. Returns false if no complete frame has arrived. */
static bool read_frame(struct world *w, struct world_program *c)
{
    static void (*const handlers[UINT8_MAX + 1])(
            struct world *, struct world_program *, const union message *) = {
            [SHUFFLE_TAG_STATE] = on_state,
            [SHUFFLE_TAG_DATA] = on_data,
            [SHUFFLE_TAG_MARK] = on_mark,
            [SHUFFLE_TAG_OUTCOME] = on_outcome,
            [SHUFFLE_TAG_DONE] = on_done,
            [SHUFFLE_TAG_FAIL] = on_fail,
            [SHUFFLE_TAG_RESULT] = on_result,
    };
    union message message;
    struct frame frame;
    size_t size;

    if (frame_peek(byte_queue_peek(&c->from_node), &frame, &size) != FRAME_WHOLE) {
        return false;
    }
    if (handlers[frame.tag] != NULL) {
        if (!shuffle_wire_decode(frame.tag, frame.payload, &message)) {
            world_fail(
                    w, c->node, "sends a %s an invalid frame of tag %02x", role_name(c), frame.tag);
        }
        handlers[frame.tag](w, c, &message);
    } else if (w->hooks.other_frame != NULL) {
        w->hooks.other_frame(w, c, &frame);
    }
    world_bytes_drop(&c->from_node, size);
    world_wake(w, w->nodes[c->node]);
    return true;
}

/* --- steps ------------------------------------------------------------------------- */

/* Returns true for a sink that is still processing its latest records. */
static bool is_busy(const struct world *w, const struct world_program *c)
{
    return c->role == WORLD_SINK && c->next_us > w->now_us;
}

uint64_t world_key_hash(const struct world_program *source, uint64_t record)
{
    uint64_t key = record % source->keys;

    return hash_xxh3(bytes_of(&key, sizeof(key)));
}

static void write_record(struct writer *payload, const struct world_program *c)
{
    static const uint8_t zeros[1024];
    const uint64_t words[2] = {c->origin, c->sent};

    if (c->keys > 0) {
        writer_u64le(payload, world_key_hash(c, c->sent));
    }
    writer_u32le(payload, (uint32_t)c->record_bytes);
    writer_put(payload, bytes_of(words, sizeof(words)));
    for (size_t size = sizeof(words); size < c->record_bytes; size += sizeof(zeros)) {
        writer_put(payload, bytes_of(zeros, MIN(c->record_bytes - size, sizeof(zeros))));
    }
}

static bool has_record_due(const struct world *w, const struct world_program *c)
{
    return c->sent < c->records_max && c->next_us <= w->now_us;
}

/* Sends the records that are due, up to a random number of them. */
static void send_batch(struct world *w, struct world_program *c)
{
    uint64_t end = c->sent + 1 + world_random(w, BATCH_MAX - 1);
    struct writer payload = writer_of(w->scratch, WORLD_SCRATCH_BYTES);
    struct world_program *origin = w->programs[c->origin];

    shuffle_wire_encode_data_head(&payload, 0, c->sent - c->base);
    do {
        write_record(&payload, c);
        if (c->name[0] == '\0') {
            c->seen = array_grow(c->seen, (size_t)c->sent, sizeof(c->seen[0]));
            c->seen[c->sent] = false;
        }
        c->sent++;
        origin->last = MAX(c->sent, origin->last);
        c->next_us += c->pace_us;
    } while (has_record_due(w, c) && c->sent < end &&
             payload.size + SHUFFLE_HASHED_HEAD_BYTES + c->record_bytes <= SHUFFLE_DATA_FRAME_MAX);
    assert(!payload.failed);
    world_put_frame(w, c, SHUFFLE_TAG_DATA, writer_bytes(&payload));
}

static void step_source(struct world *w, struct world_program *c)
{
    while (has_record_due(w, c) && byte_queue_size(&c->to_node) < WORLD_LOCAL_BYTES / 2) {
        send_batch(w, c);
        if (w->hooks.sent_batch != NULL) {
            w->hooks.sent_batch(w, c);
        }
    }
    if (c->sent == c->records_max) {
        const struct shuffle_wire_mark mark = {
                .records_before = c->sent - c->base, .flags = SHUFFLE_FLAG_DRAIN};

        c->has_drained = true;
        world_put(w, c, SHUFFLE_TAG_MARK, &mark);
    } else if (c->next_us > w->now_us) {
        world_schedule(w, c, c->next_us);
    }
}

/* A rerun that has nothing to add reports its end without waiting for sinks. */
static bool may_send(const struct world_program *c)
{
    return c->state == WORLD_RUNNING || (c->has_promised_end && c->sent == c->records_max);
}

static void on_step(struct world *w, const struct world_event *event)
{
    struct world_program *c = world_program(w, event->about);

    if (c->at_us > w->now_us) {
        return; /* This event has been superseded. */
    }
    c->at_us = UINT64_MAX;
    while (!world_has_ended(c) && !c->hangs && !is_busy(w, c) &&
            ((c->on.step != NULL && c->on.step(w, c)) || read_frame(w, c))) {
    }
    if (world_has_ended(c) || c->hangs) {
        return;
    }
    if (is_busy(w, c)) {
        world_schedule(w, c, c->next_us);
    } else if (c->is_cut_off) {
        world_exit_program(
                w, c, WORLD_FAILED, bytes_text("the node ended before the end of the input"));
    } else if (c->role == WORLD_SOURCE && may_send(c) && !c->has_drained) {
        step_source(w, c);
    }
}

/* --- starting ---------------------------------------------------------------------------- */

struct world_program *world_add_program(
        struct world *w, enum world_role role, uint64_t node, const char *stage)
{
    struct world_program *c = xcalloc(1, sizeof(*c));

    assert(w->nodes[node]->is_up);
    c->at_us = UINT64_MAX;
    c->window_bytes = WINDOW_BYTES;
    c->role = role;
    c->node = node;
    c->number = w->programs_count;
    (void)snprintf(c->stage, sizeof(c->stage), "%s", stage);
    c->next = w->nodes[node]->first_client;
    w->nodes[node]->first_client = c;
    *ARRAY_PUSH(w->programs, w->programs_count) = c;
    world_wake(w, w->nodes[node]);
    return c;
}

struct world_program *world_add_source(
        struct world *w, uint64_t node, const char *stage, uint64_t pace_us, size_t record_bytes)
{
    struct world_program *c = world_add_program(w, WORLD_SOURCE, node, stage);

    c->origin = c->number;
    c->records_max = UINT64_MAX;
    c->pace_us = pace_us;
    c->record_bytes = MAX(record_bytes, RECORD_BYTES);
    assert(c->record_bytes < WORLD_SCRATCH_BYTES - SHUFFLE_DATA_FRAME_MAX);
    return c;
}

size_t world_call(struct world *w, uint64_t node, const char *json)
{
    struct world_program *c = world_add_program(w, WORLD_CALLER, node, "");
    const struct shuffle_wire_call call = {.id = 1, .json = bytes_text(json)};

    world_put(w, c, SHUFFLE_TAG_CALL, &call);
    c->state = WORLD_RUNNING;
    return c->number;
}

void world_end_source(struct world *w, size_t program)
{
    struct world_program *c = world_program(w, program);

    c->records_max = c->sent;
    world_schedule(w, c, w->now_us);
}

void world_free_programs(struct world *w)
{
    for (size_t i = 0; i < w->programs_count; i++) {
        struct world_program *c = w->programs[i];

        byte_queue_close(&c->to_node);
        byte_queue_close(&c->from_node);
        free(c->records);
        free(c->marks);
        free(c->nexts);
        free(c->seen);
        free(c);
    }
    free(w->programs);
}
