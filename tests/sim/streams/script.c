#include "tests/sim/streams/cluster.h"

#include "base/hash.h"
#include "node/core/node_internal.h"

enum {
    CREDIT_BYTES = 256 << 10, /* of a sink, beyond its acks */
    RECORD_MAX = 2 << 20,
};

struct script *scripts;

/* --- sources --- */

struct bytes script_body(const struct script *source, uint64_t number)
{
    static uint64_t words[RECORD_MAX / sizeof(uint64_t)];

    words[0] = source->program->number;
    words[1] = number;
    return bytes_of(words, source->record_bytes);
}

static void put_record(struct writer *w, struct script *s)
{
    struct world_program *p = s->program;
    struct bytes body = script_body(s, s->sent);

    if (s->format == SHUFFLE_FORMAT_KEYED) {
        writer_u32le(w, (uint32_t)body.size);
        writer_u32le(w, 0);
    } else if (s->format == SHUFFLE_FORMAT_HASHED) {
        writer_u64le(w, hash_xxh3(body));
    }
    shuffle_record_put_whole(w, body);
    p->seen = array_grow(p->seen, s->sent, sizeof(p->seen[0]));
    p->seen[s->sent] = false;
    p->sent = ++s->sent;
}

/* The payload of the next DATA, valid until the next call. */
static struct bytes next_records(struct script *s)
{
    static uint8_t payload[RECORD_MAX + 64];
    struct writer w = writer_of(payload, sizeof(payload));
    size_t size = shuffle_record_head_bytes(s->format) + s->record_bytes;
    uint64_t first = s->sent;

    shuffle_wire_encode_data_head(&w, 0, first);
    do {
        put_record(&w, s);
    } while (s->sent < s->total && s->sent - first < s->pace &&
             w.size + size < SHUFFLE_DATA_FRAME_MAX);
    assert_false(w.failed);
    return writer_bytes(&w);
}

/* Writes only to an empty socket that the node reads, so that `sent` follows the node. */
static void step_source(struct script *s)
{
    struct world_program *p = s->program;

    if (s->input != NULL) {
        s->total = s->input->received;
    }
    if (p->state != WORLD_RUNNING || !p->is_read || byte_queue_size(&p->to_node) > 0 ||
            s->has_drained) {
        return;
    }
    if (s->sent < s->total && s->pace > 0) {
        world_put_frame(world, p, SHUFFLE_TAG_DATA, next_records(s));
    }
    if (s->sent == s->total && (s->input == NULL || s->input->has_drained)) {
        s->has_drained = true;
        world_put(world, p, SHUFFLE_TAG_MARK,
                &(struct shuffle_wire_mark){
                        .records_before = s->sent, .flags = SHUFFLE_FLAG_DRAIN});
    }
}

struct shuffle_summary_row script_summary(const struct script *source)
{
    struct shuffle_summary_row sum = {0};

    for (size_t i = 0; i < source->rows_count; i++) {
        sum.records += source->rows[i].records;
        sum.confirmed += source->rows[i].confirmed;
    }
    return sum;
}

/* --- sinks --- */

void script_grant(struct script *sink, uint64_t limit)
{
    sink->limit = limit;
    world_put(world, sink->program, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){.taken = sink->confirmed,
                    .limit = limit,
                    .record_max = SHUFFLE_RECORD_MAX,
                    .flags = sink->grant_flags});
}

static void step_sink(struct script *s)
{
    struct world_program *p = s->program;
    uint64_t due = (s->output != NULL ? s->output->sent : s->received) - s->confirmed;

    if (due > 0 && s->pace > 0) {
        uint64_t limit;

        s->confirmed += due < s->pace ? due : s->pace;
        limit = s->received_bytes * s->confirmed / s->received + CREDIT_BYTES;
        script_grant(s, limit > s->limit ? limit : s->limit);
    }
    while (!s->is_mute && s->echoed < p->marks_count &&
            p->marks[s->echoed].records <= s->confirmed) {
        const struct world_mark *mark = &p->marks[s->echoed++];

        world_put(world, p, SHUFFLE_TAG_MARK,
                &(struct shuffle_wire_mark){.records_before = mark->records,
                        .cut_id = mark->checkpoint,
                        .epoch = mark->epoch});
    }
    if (s->has_drained && !s->is_done && s->confirmed == s->received &&
            s->echoed == p->marks_count) {
        s->is_done = true;
        world_put(world, p, SHUFFLE_TAG_DONE, &(struct shuffle_wire_done){.taken = s->confirmed});
    }
}

uint64_t script_records_from(const struct script *sink, const struct script *source)
{
    uint64_t count = 0;

    for (size_t i = 0; i < sink->received; i++) {
        count += sink->program->records[i].source == source->program->number;
    }
    return count;
}

/* --- frames from the node --- */

#define COPY_TEXT(to, text)                                                                        \
    (void)snprintf(to, sizeof(to), "%.*s", (int)(text).size,                                       \
            (text).size == 0 ? "" : (const char *)(text).data)

static void on_data(struct script *s, const struct shuffle_wire_data *data)
{
    struct world_program *p = s->program;
    struct shuffle_records records =
            shuffle_records_of(data->records, s->format, SHUFFLE_RECORD_MAX);
    struct shuffle_record record;

    assert_int_equal(data->stream, 0);
    assert_int_equal(data->first, s->received);
    s->received_bytes += data->records.size;
    assert_true(s->received_bytes <= s->limit || data->records.size > SHUFFLE_RECORD_COMMON_MAX);
    while (shuffle_records_next(&records, &record)) {
        uint64_t words[2];

        memcpy(words, record.body.data, sizeof(words));
        assert_true(words[1] < world_program(world, words[0])->sent);
        assert_int_equal(s->sender, world_program(world, words[0])->node);
        p->records = array_grow(p->records, p->records_count, sizeof(p->records[0]));
        p->records[p->records_count++] = (struct world_record){words[0], words[1]};
        world_check_record(world, p);
    }
    s->received = p->records_count;
    assert_false(records.failed);
    assert_true(s->received == data->first + 1 ||
                SHUFFLE_DATA_HEAD_BYTES + data->records.size < SHUFFLE_DATA_FRAME_MAX);
}

static void on_state(struct script *s, const struct shuffle_wire_state *state)
{
    s->attached_us = s->state < 0 ? world->now_us : s->attached_us;
    s->state = state->code;
    COPY_TEXT(s->state_text, state->text);
    if (state->code == SHUFFLE_STATE_ATTACHED) {
        s->program->state = WORLD_RUNNING;
    }
}

/* A lost source is reported behind all its records, with their number. A restarted node
 * numbers its sources from 1 again, so several may match. */
static void check_lost(const struct script *sink)
{
    const struct script *s = scripts;
    uint32_t number;
    uint64_t node;

    assert_int_equal(
            sscanf(sink->fail_text, "source %" SCNu32 " of node %" SCNu64, &number, &node), 2);
    assert_int_equal(sink->sender, node);
    while (s != NULL && (s->number != number || s->program->node != node ||
                                script_records_from(sink, s) != sink->fail_taken)) {
        s = s->next;
    }
    assert_non_null(s);
}

static void on_fail(struct script *s, const struct shuffle_wire_fail *fail)
{
    s->fails++;
    s->fail_code = fail->code;
    s->fail_taken = fail->taken;
    COPY_TEXT(s->fail_text, fail->text);
    if (s->is_sink && fail->code == SHUFFLE_FAIL_SOURCE_LOST) {
        check_lost(s);
        s->lost++;
    }
}

static void on_mark(struct script *s, const struct shuffle_wire_mark *mark)
{
    struct world_program *p = s->program;

    assert_int_equal(mark->stream, 0);
    assert_true(s->is_sink ? mark->records_before == s->received : mark->records_before <= s->sent);
    if (mark->flags == SHUFFLE_FLAG_DRAIN) {
        assert_true(s->is_sink);
        s->has_drained = true;
        return;
    }
    assert_int_equal(mark->flags, 0);
    assert_int_equal(mark->epoch, tap_attempt(mark->cut_id)->epoch);
    assert_false(s->is_sink && s->has_drained);
    p->marks = array_grow(p->marks, p->marks_count, sizeof(p->marks[0]));
    p->marks[p->marks_count++] =
            (struct world_mark){mark->cut_id, mark->epoch, mark->records_before};
}

static void on_frame(struct script *s, const struct frame *frame)
{
    union {
        struct shuffle_wire_reason reason;
        struct shuffle_wire_state state;
        struct shuffle_wire_data data;
        struct shuffle_wire_grant grant;
        struct shuffle_wire_mark mark;
        struct shuffle_wire_outcome outcome;
        struct shuffle_wire_sender sender;
        struct shuffle_wire_peers peers;
        struct shuffle_wire_progress progress;
        struct shuffle_wire_done done;
        struct shuffle_wire_fail fail;
        struct shuffle_wire_result result;
    } m;

    assert_true(shuffle_wire_decode(frame->tag, frame->payload, &m));
    switch (frame->tag) {
    case SHUFFLE_TAG_DATA:
        on_data(s, &m.data);
        if ((s->grant_flags & SHUFFLE_GRANT_PER_SENDER) != 0) {
            world_put(world, s->program, SHUFFLE_TAG_CREDIT,
                    &(struct shuffle_wire_credit){.node = s->sender, .bytes = m.data.records.size});
        }
        break;
    case SHUFFLE_TAG_REASON:
        assert_int_not_equal(m.reason.code, SHUFFLE_REASON_UNKNOWN);
        s->reason = m.reason;
        break;
    case SHUFFLE_TAG_SENDER:
        s->sender = m.sender.node;
        break;
    case SHUFFLE_TAG_ROSTER:
        assert_int_equal(frame->payload.size % 24, 0);
        break;
    case SHUFFLE_TAG_RESET:
        break;
    case SHUFFLE_TAG_PEERS:
        assert_int_equal(m.peers.self, s->program->node);
        break;
    case SHUFFLE_TAG_PROGRESS:
        assert_true((s->grant_flags & SHUFFLE_GRANT_REPORTS) != 0);
        break;
    case SHUFFLE_TAG_STATE:
        on_state(s, &m.state);
        break;
    case SHUFFLE_TAG_FAIL:
        on_fail(s, &m.fail);
        break;
    case SHUFFLE_TAG_MARK:
        on_mark(s, &m.mark);
        break;
    case SHUFFLE_TAG_OUTCOME:
        s->outcomes[m.outcome.code]++;
        s->outcome_checkpoint = m.outcome.cut_id;
        COPY_TEXT(s->outcome_text, m.outcome.text);
        break;
    case SHUFFLE_TAG_DONE:
        assert_int_equal(m.done.taken, s->total);
        s->is_done = true;
        break;
    default: /* the size of records, and the rows that the tap has copied */
        assert_true(frame->tag == SHUFFLE_TAG_GRANT || frame->tag == SHUFFLE_TAG_RESULT);
    }
}

/* --- life --- */

/* Reads all frames, so the simulator's own program finds none. */
static bool step(struct world *w, struct world_program *p)
{
    struct script *s = p->owner;
    struct frame frame;
    size_t size;

    while (frame_peek(byte_queue_peek(&p->from_node), &frame, &size) == FRAME_WHOLE) {
        on_frame(s, &frame);
        world_bytes_drop(&p->from_node, size);
        world_wake(w, w->nodes[p->node]);
    }
    if (p->is_cut_off) {
        s->is_closed = true;
        p->taken = s->is_done ? s->total : s->fail_taken;
        world_exit_program(w, p, s->is_done ? WORLD_DONE : WORLD_FAILED, bytes_text(s->fail_text));
    } else if (w->now_us >= s->step_us) {
        s->step_us += SCRIPT_STEP_MS * 1000;
        (s->is_sink ? step_sink : step_source)(s);
    }
    world_schedule(w, p, s->step_us);
    return false;
}

static struct script *attach(uint64_t node, uint8_t role, uint8_t format, uint32_t want,
        const char *stage, struct bytes name)
{
    bool is_sink = role == SHUFFLE_ROLE_SINK;
    struct world_program *p =
            world_add_program(world, is_sink ? WORLD_SINK : WORLD_SOURCE, node, stage);
    struct script *s = xmalloc(sizeof(*s));

    *s = (struct script){.program = p,
            .next = scripts,
            .is_sink = is_sink,
            .format = format,
            .pace = SIZE_MAX,
            .step_us = world->now_us + SCRIPT_STEP_MS * 1000,
            .state = -1,
            .record_bytes = 32};
    scripts = s;
    p->owner = s;
    p->on.step = step;
    p->has_drained = true; /* the simulator sends no records for it */
    world_put(world, p, SHUFFLE_TAG_ATTACH,
            &(struct shuffle_wire_attach){.role = role,
                    .format = format,
                    .want = want,
                    .stage = bytes_text(stage),
                    .name = name});
    cluster_run(1);
    return s;
}

struct script *script_attach(
        uint64_t node, uint8_t role, uint8_t format, uint32_t want, const char *stage)
{
    return attach(node, role, format, want, stage, bytes_text(""));
}

struct script *script_direct_source(
        uint64_t node, const char *stage, const char *name, const char *to)
{
    char field[128];
    int size = snprintf(field, sizeof(field), "%s%c%s", name, '\0', to);
    struct script *s = attach(node, SHUFFLE_ROLE_SOURCE, SHUFFLE_FORMAT_WHOLE, 1, stage,
            bytes_of(field, (size_t)size));

    s->total = SCRIPT_ENDLESS;
    return s;
}

struct script *script_sink(uint64_t node, const char *stage, uint32_t want)
{
    struct script *s = script_attach(node, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, want, stage);

    script_grant(s, CREDIT_BYTES);
    return s;
}

struct script *script_handle(uint64_t node, const char *stage, uint32_t flags)
{
    struct script *s = attach(node, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, 0, stage,
            bytes_text(SHUFFLE_HANDLE_OPTION));

    s->grant_flags = flags;
    script_grant(s, CREDIT_BYTES);
    return s;
}

struct script *script_source(uint64_t node, const char *stage, uint32_t want, uint64_t total)
{
    struct script *s = script_attach(node, SHUFFLE_ROLE_SOURCE, SHUFFLE_FORMAT_WHOLE, want, stage);

    s->total = total;
    return s;
}

struct script *script_relay(struct script *sink, const char *stage)
{
    struct script *s = script_source(sink->program->node, stage, 1, 0);

    s->input = sink;
    sink->output = s;
    return s;
}

void script_free_all(void)
{
    while (scripts != NULL) {
        struct script *s = scripts;

        scripts = s->next;
        free(s);
    }
}

void script_leave(struct script *s)
{
    world_kill_program(world, s->program->number);
    cluster_run(1);
}

bool script_inject(const struct script *s, uint8_t tag, struct bytes payload)
{
    const struct world_program *p = s->program;

    return shuffle_streams_on_client_frame(cluster_streams(p->node), cluster_now_ms(p->node),
            node_program_of(p->client), tag, payload, NULL);
}

void script_inject_records(struct script *source)
{
    assert_int_equal(byte_queue_size(&source->program->to_node), 0);
    assert_true(source->sent < source->total);
    assert_true(script_inject(source, SHUFFLE_TAG_DATA, next_records(source)));
}

void script_cancel(const struct script *s)
{
    const struct shuffle_wire_fail fail = {.code = SHUFFLE_FAIL_SOURCE_LOST};

    assert_true(script_inject(s, SHUFFLE_TAG_FAIL, encoded(SHUFFLE_TAG_FAIL, &fail)));
    cluster_settle();
}
