#include "tests/sim/peers/handles.h"

#include "shuffle/wire/record.h"

enum {
    CREDIT_BYTES = 256 << 10,
    STAMP_BYTES = 24, /* A message ends with its source, its number and its size. */
};

union message {
    struct shuffle_wire_state state;
    struct shuffle_wire_reason reason;
    struct shuffle_wire_roster roster;
    struct shuffle_wire_peers peers;
    struct shuffle_wire_sender sender;
    struct shuffle_wire_data data;
    struct shuffle_wire_grant grant;
    struct shuffle_wire_mark mark;
    struct shuffle_wire_outcome outcome;
    struct shuffle_wire_progress progress;
    struct shuffle_wire_done done;
    struct shuffle_wire_fail fail;
    struct shuffle_wire_result result;
};

static void expect(const struct handle *h, bool holds, const char *otherwise)
{
    if (!holds) {
        world_fail(h->all->w, h->program->node, "peer %zu %s", h->program->number, otherwise);
    }
}

/* --- sending --- */

static void put_stamp(struct writer *w, const struct outlet *o, size_t bytes)
{
    writer_u64le(w, o->program->number);
    writer_u64le(w, o->sent);
    writer_u64le(w, bytes);
}

static void put_data(struct outlet *o, struct bytes head, struct bytes content)
{
    size_t size = SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_WHOLE_HEAD_BYTES + head.size + content.size;
    struct writer w = writer_of(xmalloc(size), size);

    shuffle_wire_encode_data_head(&w, 0, o->wire_records++);
    writer_u32le(&w, (uint32_t)(head.size + content.size));
    writer_put(&w, head);
    writer_put(&w, content);
    world_put_frame(o->sender->all->w, o->program, SHUFFLE_TAG_DATA, writer_bytes(&w));
    free(w.data);
}

void outlet_send_envelope(struct outlet *o, uint8_t kind, struct bytes content)
{
    uint8_t head[SHUFFLE_ENVELOPE_HEAD_BYTES];
    struct writer w = writer_of(head, sizeof(head));

    shuffle_envelope_put_head(&w, kind);
    put_data(o, writer_bytes(&w), content);
}

void outlet_send(struct outlet *o, size_t bytes, bool is_escaped)
{
    struct writer w = writer_of(xcalloc(1, bytes), bytes);
    struct writer stamp = writer_of(w.data + bytes - STAMP_BYTES, STAMP_BYTES);

    put_stamp(&stamp, o, bytes);
    o->sent++;
    if (is_escaped) {
        shuffle_envelope_put_head(&w, SHUFFLE_ENVELOPE_BARRIER);
        outlet_send_envelope(o, SHUFFLE_ENVELOPE_RECORD, bytes_of(w.data, bytes));
    } else {
        put_data(o, bytes_text(""), bytes_of(w.data, bytes));
    }
    free(w.data);
}

void outlet_send_barrier(struct outlet *o)
{
    uint8_t stamp[STAMP_BYTES];
    struct writer w = writer_of(stamp, sizeof(stamp));

    put_stamp(&w, o, sizeof(stamp));
    outlet_send_envelope(o, SHUFFLE_ENVELOPE_BARRIER, writer_bytes(&w));
}

void outlet_finish(struct outlet *o)
{
    o->is_finishing = true;
    world_put(o->sender->all->w, o->program, SHUFFLE_TAG_MARK,
            &(struct shuffle_wire_mark){
                    .records_before = o->wire_records, .flags = SHUFFLE_FLAG_DRAIN});
}

/* --- receiving --- */

void handle_check_gaps(const struct handle *h, const struct outlet *latest)
{
    uint64_t gaps = 0;

    for (const struct outlet *o = latest; o != NULL; o = o->previous) {
        uint64_t losses = h->losses[o->program->node];

        if (o->receiver == h && o->received < o->sent) {
            gaps++;
            expect(h, losses >= gaps && losses > o->earlier_losses, "was not told of a gap");
        }
    }
}

/* Checks that the record or barrier is in its place, and returns its source. */
static struct outlet *check_message(struct handle *h, struct bytes message)
{
    struct reader stamp = reader_of(bytes_skip(message, message.size - STAMP_BYTES));
    struct outlet *o = world_program(h->all->w, reader_u64le(&stamp))->owner;
    uint64_t from = o->program->node;
    const struct outlet *current = h->current[from];

    expect(h, from == h->sender.node && o->to == h->program->node, "has a misdirected message");
    expect(h, reader_u64le(&stamp) == o->received, "has a message twice or out of order");
    expect(h, reader_u64le(&stamp) == message.size, "has a message of the wrong size");
    if (o != current) {
        expect(h, current == NULL || current->program->number < o->program->number,
                "has a message that a later source has overtaken");
        handle_check_gaps(h, o->previous);
    }
    h->current[from] = o;
    o->receiver = h;
    o->earlier_losses = h->losses[from];
    return o;
}

static void on_record(struct handle *h, struct bytes record)
{
    uint8_t kind = SHUFFLE_ENVELOPE_RECORD;

    if (h->sender.has_envelopes == 0 && !h->is_ordinary) {
        h->received[h->sender.node]++; /* The records of ordinary sources are only counted. */
        return;
    }
    if (h->sender.has_envelopes != 0 && shuffle_is_envelope(record)) {
        kind = shuffle_envelope_kind(record);
        record = shuffle_envelope_content(record);
    }
    if (kind == SHUFFLE_ENVELOPE_RECORD) {
        check_message(h, record)->received++;
        h->received[h->sender.node]++;
    } else if (kind == SHUFFLE_ENVELOPE_BARRIER) {
        (void)check_message(h, record);
        h->barriers++;
    }
}

static void put_grant(const struct handle *h)
{
    uint32_t flags = h->is_ordinary ? 0 : SHUFFLE_GRANT_PER_SENDER | SHUFFLE_GRANT_REPORTS;

    world_put(h->all->w, h->program, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){.taken = h->program->taken,
                    .limit = h->program->taken_bytes + CREDIT_BYTES,
                    .record_max = SHUFFLE_RECORD_MAX,
                    .flags = h->is_leaving ? flags | SHUFFLE_GRANT_LEAVING : flags});
}

void handle_leave(struct handle *h)
{
    if (!h->is_ordinary && !world_has_ended(h->program)) {
        h->is_leaving = true;
        put_grant(h);
    }
}

static void on_data(struct handle *h, const struct shuffle_wire_data *data)
{
    struct shuffle_records records =
            shuffle_records_of(data->records, SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX);
    struct shuffle_record record;

    expect(h, data->first == h->program->taken, "has a frame with the wrong number");
    while (shuffle_records_next(&records, &record)) {
        on_record(h, record.body);
        h->program->taken++;
    }
    expect(h, !records.failed && h->program->taken > data->first, "has malformed records");
    h->program->taken_bytes += data->records.size;
    put_grant(h);
    if (!h->is_ordinary) {
        world_put(h->all->w, h->program, SHUFFLE_TAG_CREDIT,
                &(struct shuffle_wire_credit){.node = h->sender.node, .bytes = data->records.size});
        world_put(h->all->w, h->program, SHUFFLE_TAG_PROGRESS,
                &(struct shuffle_wire_progress){.taken = h->program->taken});
    }
}

static void on_peers(struct handle *h, const struct shuffle_wire_peers *peers)
{
    struct reader nodes = reader_of(peers->nodes);

    h->lists++;
    h->listed = 0;
    while (nodes.rest.size > 0) {
        uint64_t bit = UINT64_C(1) << reader_u64le(&nodes);

        expect(h, !nodes.failed && bit > h->listed, "has an unsorted list of peers");
        h->listed |= bit;
    }
    expect(h,
            peers->self == h->program->node &&
                    (h->is_leaving || (h->listed >> peers->self & 1) != 0),
            "is missing from its own list");
}

/* --- frames --- */

static void on_sink_fail(struct handle *h, const struct shuffle_wire_fail *fail)
{
    struct world_program *c = h->program;

    if (fail->code == SHUFFLE_FAIL_SOURCE_LOST) {
        h->losses[h->sender.node]++;
        (void)snprintf(c->text, sizeof(c->text), "%.*s", (int)fail->text.size,
                (const char *)fail->text.data);
        world_trace(h->all->w, c->node, "peer %zu: %s", c->number, c->text);
        return;
    }
    expect(h, h->is_ordinary || h->all->is_stopping[c->node], "has failed on a running node");
    world_exit_program(h->all->w, c, WORLD_FAILED, fail->text);
}

/* This function and the next return false to leave the frame to the simulator's own program. */
static bool on_sink_frame(struct handle *h, uint8_t tag, const union message *m)
{
    switch (tag) {
    case SHUFFLE_TAG_ROSTER:
    case SHUFFLE_TAG_RESET:
    case SHUFFLE_TAG_PROGRESS:
        return true;
    case SHUFFLE_TAG_PEERS:
        on_peers(h, &m->peers);
        return true;
    case SHUFFLE_TAG_SENDER:
        h->sender = m->sender;
        expect(h, !h->is_ordinary || m->sender.has_envelopes == 0, "is sent envelopes");
        return true;
    case SHUFFLE_TAG_DATA:
        on_data(h, &m->data);
        return true;
    case SHUFFLE_TAG_FAIL:
        on_sink_fail(h, &m->fail);
        return true;
    case SHUFFLE_TAG_MARK:
        if (h->is_leaving) {
            world_exit_program(h->all->w, h->program, WORLD_DONE, bytes_text(""));
            return true;
        }
        expect(h, h->is_ordinary, "is sent a mark");
        world_put(h->all->w, h->program, SHUFFLE_TAG_MARK, &m->mark);
        return true;
    case SHUFFLE_TAG_OUTCOME:
        expect(h, h->is_ordinary, "is sent an outcome");
        return true;
    case SHUFFLE_TAG_STATE:
        expect(h, m->state.code != SHUFFLE_STATE_ATTACHED || h->is_ordinary == (h->lists == 0),
                "has started without a list of peers");
        return false;
    default:
        return false;
    }
}

static bool on_outlet_frame(struct outlet *o, uint8_t tag, const union message *m)
{
    expect(o->sender, tag != SHUFFLE_TAG_MARK && tag != SHUFFLE_TAG_OUTCOME,
            "has a source that hears of a checkpoint");
    if (tag == SHUFFLE_TAG_REASON && m->reason.code == SHUFFLE_REFUSED_SHUTTING_DOWN &&
            !o->is_finishing) {
        outlet_finish(o);
    }
    if (tag == SHUFFLE_TAG_DONE) {
        expect(o->sender, m->done.taken == o->wire_records && o->received == o->sent,
                "is told that missing messages have arrived");
        world_exit_program(o->sender->all->w, o->program, WORLD_DONE, bytes_text(""));
    }
    return tag == SHUFFLE_TAG_DONE || tag == SHUFFLE_TAG_RESULT;
}

static bool receive_frame(struct world *w, struct world_program *c, bool is_sink)
{
    union message m;
    struct frame frame;
    size_t size;

    if (frame_peek(byte_queue_peek(&c->from_node), &frame, &size) != FRAME_WHOLE ||
            !shuffle_wire_decode(frame.tag, frame.payload, &m)) {
        return false;
    }
    if (is_sink ? !on_sink_frame(c->owner, frame.tag, &m)
                : !on_outlet_frame(c->owner, frame.tag, &m)) {
        return false;
    }
    world_bytes_drop(&c->from_node, size);
    world_wake(w, world_node_at(w, c->node));
    return true;
}

static bool step_sink(struct world *w, struct world_program *c)
{
    return receive_frame(w, c, true);
}

static bool step_outlet(struct world *w, struct world_program *c)
{
    return receive_frame(w, c, false);
}

/* --- life cycle --- */

/* The program has the role of a caller, so that the simulator does not check its records. */
static struct world_program *attach(struct world *w, uint64_t node, uint8_t role, struct bytes name)
{
    struct world_program *c = world_add_program(w, WORLD_CALLER, node, HANDLES_STAGE);

    world_put(w, c, SHUFFLE_TAG_ATTACH,
            &(struct shuffle_wire_attach){.role = role,
                    .format = SHUFFLE_FORMAT_WHOLE,
                    .stage = bytes_text(HANDLES_STAGE),
                    .name = name});
    return c;
}

static struct handle *open_sink(struct handles *all, uint64_t node, const char *option)
{
    struct handle *h = xmalloc(sizeof(*h));

    *h = (struct handle){.next = all->first,
            .all = all,
            .program = attach(all->w, node, SHUFFLE_ROLE_SINK, bytes_text(option)),
            .is_ordinary = option[0] == '\0'};
    h->program->owner = h;
    h->program->on.step = step_sink;
    all->first = h;
    all->latest[node] = h;
    put_grant(h);
    return h;
}

struct handle *handle_open(struct handles *all, uint64_t node)
{
    return open_sink(all, node, SHUFFLE_HANDLE_OPTION);
}

struct handle *handle_open_ordinary(struct handles *all, uint64_t node)
{
    return open_sink(all, node, "");
}

struct outlet *outlet_open(struct handle *h, uint64_t to)
{
    struct handles *all = h->all;
    uint64_t from = h->program->node;
    struct outlet *o = xmalloc(sizeof(*o));
    char name[32];
    int size = snprintf(name, sizeof(name), "%c%" PRIu64 ":" SHUFFLE_HANDLE_OPTION, '\0', to);

    *o = (struct outlet){.previous = all->outlets[from][to],
            .sender = h,
            .program = attach(all->w, from, SHUFFLE_ROLE_SOURCE, bytes_of(name, (size_t)size)),
            .to = to};
    if (all->latest[to] != NULL && all->latest[to]->program->state == WORLD_RUNNING) {
        o->receiver = all->latest[to];
    }
    o->program->owner = o;
    o->program->on.step = step_outlet;
    all->outlets[from][to] = o;
    return o;
}

void handle_kill(struct handle *h)
{
    world_kill_program(h->all->w, h->program->number);
    for (uint64_t to = 1; to <= HANDLES_NODES_MAX; to++) {
        for (const struct outlet *o = h->all->outlets[h->program->node][to];
                o != NULL && o->sender == h; o = o->previous) {
            world_kill_program(h->all->w, o->program->number);
        }
    }
}

static void free_outlets(struct outlet *o)
{
    while (o != NULL) {
        struct outlet *previous = o->previous;

        free(o);
        o = previous;
    }
}

void handles_close(struct handles *all)
{
    world_free(all->w);
    while (all->first != NULL) {
        struct handle *h = all->first;

        all->first = h->next;
        free(h);
    }
    for (uint64_t from = 1; from <= HANDLES_NODES_MAX; from++) {
        for (uint64_t to = 1; to <= HANDLES_NODES_MAX; to++) {
            free_outlets(all->outlets[from][to]);
        }
    }
}
