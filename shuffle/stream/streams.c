#include "shuffle/stream/streams.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "shuffle/stream/barriers.h"
#include "shuffle/stream/open_send.h"
#include "shuffle/stream/open_accept.h"
#include "shuffle/stream/rotate.h"
#include "shuffle/stream/route.h"
#include "shuffle/stream/send.h"
#include "shuffle/stream/workers.h"
#include "shuffle/wire/record.h"

enum {
    /* A placement of SHUFFLE_SINKS_MAX, as rows or as OPEN has it. */
    SCRATCH_BYTES = 256 << 10,
    KEPT_BYTES = 4 << 20, /* of free blocks of windows */
    RECORD_SHARE = 8, /* of the budget, that one record may take */
};

static_assert(SCRATCH_BYTES >= SHUFFLE_SINKS_MAX * SHUFFLE_SINK_BYTES +
                                       SHUFFLE_OPEN_HEAD_MAX,
        "OPEN fits the scratch memory");
static_assert(
        SCRATCH_BYTES >= SHUFFLE_SINKS_MAX * sizeof(struct shuffle_summary_row),
        "a summary fits the scratch memory");

struct shuffle_streams_options shuffle_streams_defaults(void)
{
    return (struct shuffle_streams_options){
            .vnodes = 256,
            .window_bytes = 2 << 20,
            .max_frame_bytes = 64 << 20,
            .connect_timeout_ms = 3000,
            .peer_timeout_ms = 30000,
            .align_timeout_ms = 8000,
            .streams_max = 4096,
    };
}

/* 0 if our sinks take no large record. */
static uint32_t record_max(const struct shuffle_streams_options *options)
{
    size_t most = options->budget->max_bytes / RECORD_SHARE;

    if (most > options->max_frame_bytes - SHUFFLE_DATA_HEAD_BYTES) {
        most = options->max_frame_bytes - SHUFFLE_DATA_HEAD_BYTES;
    }
    return most >= SHUFFLE_BODY_MAX           ? SHUFFLE_RECORD_MAX
           : most > SHUFFLE_RECORD_COMMON_MAX ? (uint32_t)most
                                              : 0;
}

void shuffle_streams_init(struct shuffle_streams *st,
        const struct shuffle_streams_options *options, uint64_t now_ms)
{
    assert(options->id != 0 && options->vnodes > 0);
    assert(options->window_bytes >= SHUFFLE_FIRST_WINDOW_BYTES);
    *st = (struct shuffle_streams){.options = *options,
            .now_ms = now_ms,
            .deadline_ms = UINT64_MAX,
            .scratch_capacity = SCRATCH_BYTES,
            .window_budget = {.max_bytes = SIZE_MAX},
            .commit_budget = {.max_bytes = options->budget->max_bytes},
            .record_budget = {.max_bytes = record_max(options)},
            .record_max = record_max(options),
            .stages = &st->laminar.stage,
            .commit = {.cut = {.commits = true},
                    .is_possible = options->can_commit},
            .laminar = {.stage = {.name = "laminar"}}};
    shuffle_stage_add(st, &st->laminar.stage);
    prng_init(&st->prng, options->seed);
    shuffle_actions_init(&st->actions);
    block_pool_init(&st->windows, &st->window_budget, KEPT_BYTES);
    block_pool_init(&st->granted, &st->granted_budget, 0);
    st->scratch = shuffle_allocated(malloc(SCRATCH_BYTES));
    st->inner = shuffle_allocated(malloc(SCRATCH_BYTES));
}

void shuffle_streams_close(struct shuffle_streams *st)
{
    while (st->sources != NULL) {
        shuffle_source_close(st, st->sources);
    }
    while (st->sinks != NULL) {
        shuffle_sink_close(st, st->sinks);
    }
    (void)shuffle_instream_expire(st, 0);
    shuffle_laminar_close(st);
    shuffle_open_accept_close(&st->deferred);
    shuffle_barriers_close(&st->barriers);
    shuffle_commit_close(&st->commit);
    shuffle_waits_clear(&st->waits);
    shuffle_actions_close(&st->actions);
    shuffle_members_close(&st->members);
    shuffle_stage_close_all(st);
    block_pool_close(&st->windows);
    block_pool_close(&st->granted);
    free(st->scratch);
    free(st->inner);
}

void shuffle_streams_begin(struct shuffle_streams *st, uint64_t now_ms)
{
    st->now_ms = now_ms;
    shuffle_programs_make_due(st);
}

void shuffle_streams_unsettle(struct shuffle_streams *st)
{
    st->is_unsettled = true;
    shuffle_programs_make_due(st);
}

void shuffle_streams_arm(struct shuffle_streams *st, uint64_t at_ms)
{
    if (at_ms < st->deadline_ms) {
        st->deadline_ms = at_ms;
    }
}

void shuffle_streams_use_link(
        struct shuffle_streams *st, uint32_t link, bool is_used)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_LINK_USED, .link = link, .on = is_used};

    if (link != 0 && link < SHUFFLE_LINK_SELF_BACK) {
        shuffle_actions_push(&st->actions, &action, bytes_of(NULL, 0));
    }
}

bool shuffle_streams_has_lost_node(struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry =
            shuffle_members_find(&st->members, node);
    uint64_t at_ms;

    if (entry != NULL && entry->is_member && entry->facts.live) {
        return false;
    }
    at_ms = entry == NULL
                    ? 0
                    : entry->received_ms + 3 * st->options.connect_timeout_ms;
    if (st->now_ms >= at_ms) {
        return true;
    }
    shuffle_streams_arm(st, at_ms);
    return false;
}

/* ---- members and links ---- */

/* Applies the present facts to sources and sinks. */
static void apply_facts(struct shuffle_streams *st)
{
    struct shuffle_instream *in = NULL;
    struct shuffle_source *next_source;

    st->has_facts = false;
    shuffle_programs_make_due(st);
    for (struct shuffle_source *s = st->sources; s != NULL; s = next_source) {
        next_source = s->next;
        if (!shuffle_source_check_nodes(st, s)) {
            shuffle_open_send_try(st, s);
        }
    }
    while ((in = shuffle_instream_next(st, in)) != NULL) {
        shuffle_instream_check_node(st, in);
    }
    for (struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        shuffle_sink_update(st, s);
    }
}

void shuffle_streams_member(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_member *member)
{
    assert(member->id != st->options.id);
    shuffle_streams_begin(st, now_ms);
    shuffle_members_set(&st->members, member);
    st->has_facts = true;
}

void shuffle_streams_member_gone(
        struct shuffle_streams *st, uint64_t now_ms, uint64_t id)
{
    shuffle_streams_begin(st, now_ms);
    shuffle_members_remove(&st->members, id);
    st->has_facts = true;
}

void shuffle_streams_received_at(
        struct shuffle_streams *st, uint64_t id, uint64_t received_ms)
{
    struct shuffle_member_entry *entry = shuffle_members_find(&st->members, id);

    if (entry != NULL && received_ms > entry->received_ms) {
        entry->received_ms = received_ms;
    }
}

void shuffle_streams_placed(struct shuffle_streams *st, uint64_t now_ms,
        struct bytes stage, const struct shuffle_wire_sinks *sinks)
{
    const struct shuffle_stage *known = shuffle_stage_find(st, stage);

    shuffle_streams_begin(st, now_ms);
    for (struct shuffle_source *s = known == NULL ? NULL : known->sources;
            s != NULL; s = s->next_of_stage) {
        shuffle_open_send_placed(st, s, sinks);
    }
}

static void streams_up(struct shuffle_streams *st, uint64_t peer)
{
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            if (s->streams[i]->sink.node == peer) {
                shuffle_source_link_up(st, s->streams[i]);
            }
        }
    }
}

static void streams_down(struct shuffle_streams *st, uint32_t link)
{
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            if (s->streams[i]->link == link) {
                shuffle_source_link_down(st, s->streams[i]);
            }
        }
    }
}

/* Our link to the member has ended, or is replaced. */
static void lose_link(
        struct shuffle_streams *st, struct shuffle_member_entry *entry)
{
    uint32_t link = entry->link;
    uint64_t peer = entry->facts.id;

    entry->link = 0;
    streams_down(st, link);
    shuffle_barriers_link_down(st, peer);
}

void shuffle_streams_link_up(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t link, uint64_t peer, bool outgoing)
{
    struct shuffle_member_entry *entry;

    assert(link != 0 && link < SHUFFLE_LINK_SELF_BACK);
    shuffle_streams_begin(st, now_ms);
    if (outgoing) {
        entry = shuffle_members_entry(&st->members, peer);
        if (entry->link != 0 && entry->link != link) {
            lose_link(st, entry);
        }
        entry->link = link;
        streams_up(st, peer);
    }
    entry = shuffle_members_find(&st->members, peer);
    if (entry != NULL) { /* else gossip does not know the node yet */
        entry->received_ms = now_ms;
    }
}

void shuffle_streams_claimed(struct shuffle_streams *st, uint32_t link,
        uint64_t peer, uint64_t generation)
{
    struct shuffle_member_entry *entry =
            shuffle_members_find(&st->members, peer);
    struct shuffle_instream *in = NULL;

    if (entry != NULL && entry->claimed_generation == generation) {
        return; /* older ones are lost already */
    }
    while ((in = shuffle_instream_next(st, in)) != NULL) {
        if (in->source.node == peer && in->source.generation < generation &&
                in->state == SHUFFLE_IN_OPEN) {
            shuffle_program_make_due(st, &in->sink->program);
            shuffle_instream_lose(st, in);
        }
    }
    if (entry != NULL) {
        st->has_facts |= shuffle_members_note_claim(entry, link, generation);
    }
}

void shuffle_streams_link_down(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t link)
{
    struct shuffle_member_entry *entry =
            shuffle_members_link_down(&st->members, link);
    struct shuffle_instream *in = NULL;

    shuffle_streams_begin(st, now_ms);
    if (entry == NULL) {
        shuffle_open_accept_cancel(st, link, 0);
        shuffle_laminar_link_down(st, link);
        while ((in = shuffle_instream_next(st, in)) != NULL) {
            if (in->link == link) {
                shuffle_instream_link_down(st, in);
            }
        }
        return;
    }
    entry->received_ms = now_ms;
    lose_link(st, entry);
    if (!entry->is_member) {
        shuffle_members_remove(&st->members, entry->facts.id);
    }
    st->has_facts = true;
}

/* The source's stream to that node; NULL if it has none. */
static struct shuffle_outstream *stream_to(
        const struct shuffle_source *s, uint64_t peer)
{
    size_t at = shuffle_placement_find(&s->placement, peer);

    return at < s->placement.sinks_count ? s->streams[at] : NULL;
}

void shuffle_streams_connecting(struct shuffle_streams *st, uint64_t now_ms,
        uint64_t peer, const char *to)
{
    shuffle_streams_begin(st, now_ms);
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        struct shuffle_outstream *out = stream_to(s, peer);

        if (out != NULL) {
            shuffle_source_connecting(st, out, to);
        }
    }
}

void shuffle_streams_unreachable(struct shuffle_streams *st, uint64_t now_ms,
        uint64_t peer, const char *text)
{
    shuffle_streams_begin(st, now_ms);
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        struct shuffle_outstream *out = stream_to(s, peer);

        if (out != NULL) {
            shuffle_source_unreachable(st, out, text);
        }
    }
}

/* ---- frames ---- */

/* False: malformed, or not a frame of a stream. */
static bool decode_frame(
        uint8_t tag, struct bytes payload, union shuffle_wire_frame *frame)
{
    return tag >= SHUFFLE_TAG_OPEN && tag <= SHUFFLE_TAG_NEED &&
           shuffle_wire_decode(tag, payload, frame);
}

/* Frames to our sinks. Frames of a stream that has ended are late, and
 * ignored. */
static bool to_sink(struct shuffle_streams *st, uint32_t link, uint64_t peer,
        uint8_t tag, struct bytes payload)
{
    union shuffle_wire_frame frame;
    struct shuffle_instream *in;

    if (!decode_frame(tag, payload, &frame)) {
        return false;
    }
    in = shuffle_instream_find(st, link, frame.stream);
    if (in != NULL) {
        shuffle_program_make_due(st, &in->sink->program);
    } else if (tag == SHUFFLE_TAG_OPEN) {
        shuffle_programs_make_due(st);
    }
    switch (tag) {
    case SHUFFLE_TAG_OPEN:
        return in == NULL && shuffle_open_accept_receive(
                                     st, link, peer, &frame.open, payload);
    case SHUFFLE_TAG_DATA:
        return in == NULL || shuffle_instream_data(st, in, &frame.data);
    case SHUFFLE_TAG_NEED:
        return in == NULL || shuffle_instream_need(st, in, &frame.need);
    case SHUFFLE_TAG_MARK:
        if (in == NULL) {
            shuffle_barriers_stray_mark(st, peer, &frame.mark);
        }
        return in == NULL || shuffle_instream_mark(st, in, &frame.mark);
    case SHUFFLE_TAG_FAIL:
        if (in != NULL) {
            shuffle_instream_fail(st, in, &frame.fail);
        } else {
            shuffle_open_accept_cancel(st, link, frame.stream);
        }
        return true;
    default:
        return false;
    }
}

/* Frames to our sources. */
static bool to_source(struct shuffle_streams *st, uint32_t link, uint8_t tag,
        struct bytes payload)
{
    union shuffle_wire_frame frame;
    struct shuffle_outstream *out;

    if (!decode_frame(tag, payload, &frame)) {
        return false;
    }
    out = shuffle_outstream_find(st, link, frame.stream);
    if (out != NULL) {
        shuffle_program_make_due(st, &out->source->program);
    }
    switch (tag) {
    case SHUFFLE_TAG_OPENED:
        return out == NULL || shuffle_source_opened(st, out, &frame.opened);
    case SHUFFLE_TAG_GRANT:
        return out == NULL || shuffle_source_granted(st, out, &frame.grant);
    case SHUFFLE_TAG_DONE:
        return out == NULL || shuffle_source_done(st, out, &frame.done);
    case SHUFFLE_TAG_FAIL:
        return out == NULL || shuffle_source_failed(st, out, &frame.fail);
    default:
        return false;
    }
}

bool shuffle_streams_receive(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t link, uint64_t peer, uint8_t tag, struct bytes payload)
{
    struct shuffle_member_entry *entry =
            shuffle_members_find(&st->members, peer);

    st->now_ms = now_ms;
    if (entry != NULL) {
        entry->received_ms = now_ms;
    }
    return entry != NULL && entry->link == link
                   ? to_source(st, link, tag, payload)
                   : to_sink(st, link, peer, tag, payload);
}

/* Handles a frame or block from this node to itself. */
static void deliver_own(
        struct shuffle_streams *st, const struct shuffle_streams_action *action)
{
    struct bytes payload = bytes_of(st->inner, action->payload.size);
    bool is_fine;

    st->is_unsettled = true;
    if (action->type == SHUFFLE_STREAMS_BLOCK) {
        struct shuffle_instream *in = shuffle_instream_find(
                st, SHUFFLE_LINK_SELF_BACK, action->count);

        if (in == NULL) {
            block_free(action->block);
        } else {
            shuffle_program_make_due(st, &in->sink->program);
            shuffle_instream_block(st, in, action->block);
        }
        return;
    }
    assert(payload.size <= st->scratch_capacity);
    memcpy(st->inner, action->payload.data, action->payload.size);
    if (action->link == SHUFFLE_LINK_SELF) {
        is_fine = to_sink(st, SHUFFLE_LINK_SELF_BACK, st->options.id,
                action->tag, payload);
    } else {
        is_fine = to_source(st, SHUFFLE_LINK_SELF, action->tag, payload);
    }
    assert(is_fine);
    (void)is_fine;
}

/* ---- local clients ---- */

static size_t count_committing(const struct shuffle_streams *st)
{
    size_t count = 0;

    for (const struct shuffle_sink *s = shuffle_sink_from(st->sinks, true);
            s != NULL; s = shuffle_sink_from(s->next, true)) {
        count++;
    }
    return count;
}

/* True if the program would be a committing sink that other nodes see. */
static bool adds_committing(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach)
{
    const struct shuffle_stage *stage = shuffle_stage_find(st, attach->stage);

    return shuffle_role_commits(attach->role) &&
           (stage == NULL || stage->sink == NULL);
}

static bool is_number(struct bytes digits)
{
    uint64_t number;

    return digits.size == 0 || bytes_to_u64(digits, &number);
}

static const char *object_to_name(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach)
{
    struct bytes since;
    struct bytes number = shuffle_attach_number(attach, &since);

    if (shuffle_role_commits(attach->role)) {
        return is_number(since) && is_number(number)
                       ? NULL
                       : "a committing sink names the epoch since which "
                         "sources "
                         "count, and the number that it had, in digits";
    }
    if (attach->role == SHUFFLE_ROLE_SINK) {
        uint64_t workers = shuffle_attach_workers(attach);

        return workers >= 1 && workers <= SHUFFLE_WORKERS_MAX
                       ? NULL
                       : "a sink waits for 1 to 256 workers";
    }
    if (!shuffle_wire_is_stage(attach->name)) {
        return "a source is named as a stage is: with 1 to 64 letters, digits, "
               "dots, dashes and underscores";
    }
    return st->commit.is_possible ? NULL
                                  : "this node has no disk for names of "
                                    "sources: set node.data_dir";
}

/* NULL, or why the client may not attach; `text` is memory for the reason. */
static const char *objection(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach,
        char text[static SHUFFLE_MESSAGE_BYTES])
{
    if (st->drain_at_ms != 0) {
        return "the node is draining";
    }
    if (!shuffle_wire_is_stage(attach->stage)) {
        return "a stage is named with 1 to 64 letters, digits, dots, dashes "
               "and underscores";
    }
    if (!shuffle_record_is_format(attach->format)) {
        (void)snprintf(text, SHUFFLE_MESSAGE_BYTES,
                "there is no record format %u: 1 to 4 exist", attach->format);
        return text;
    }
    if (attach->name.size > 0 && object_to_name(st, attach) != NULL) {
        return object_to_name(st, attach);
    }
    if (attach->role != SHUFFLE_ROLE_SOURCE &&
            attach->format == SHUFFLE_FORMAT_HASHED) {
        return "record format 4 is for sources: a sink takes 1 or 2";
    }
    if (shuffle_role_commits(attach->role) &&
            attach->format == SHUFFLE_FORMAT_LAMINAR) {
        return "records of LaminarDB cannot be committed";
    }
    if ((attach->role == SHUFFLE_ROLE_WORKER ||
                shuffle_attach_workers(attach) > 1) &&
            attach->format != SHUFFLE_FORMAT_WHOLE) {
        return "a sink that others may share takes records of format 1";
    }
    if (adds_committing(st, attach) &&
            count_committing(st) >= SHUFFLE_COMMIT_SINKS_MAX) {
        (void)snprintf(text, SHUFFLE_MESSAGE_BYTES,
                "%d committing sinks are attached to this node already: end "
                "one first, or use another node",
                SHUFFLE_COMMIT_SINKS_MAX);
        return text;
    }
    if ((attach->format == SHUFFLE_FORMAT_LAMINAR) !=
            bytes_equal_text(attach->stage, "laminar")) {
        return "the stage laminar takes records of format 3, and no other "
               "stage does";
    }
    return NULL;
}

void shuffle_streams_attach(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t client, const struct shuffle_wire_attach *attach)
{
    char text[SHUFFLE_MESSAGE_BYTES];
    const char *why = objection(st, attach, text);

    shuffle_streams_begin(st, now_ms);
    assert(client != 0 && shuffle_source_find(st, client) == NULL &&
            shuffle_sink_find(st, client) == NULL);
    if (why != NULL) {
        shuffle_notify_refused(st, client, why);
    } else if (attach->role != SHUFFLE_ROLE_SOURCE) {
        shuffle_sink_attach(st, client, attach);
    } else if (attach->format == SHUFFLE_FORMAT_LAMINAR) {
        shuffle_laminar_attach(st, client);
    } else {
        shuffle_source_attach(st, client, attach);
    }
}

void shuffle_streams_since(
        struct shuffle_streams *st, uint32_t client, uint64_t since)
{
    const struct shuffle_program *program = shuffle_program_find(st, client);
    struct shuffle_sink *sink = program == NULL ? NULL
                                : program->worker != NULL
                                        ? program->worker->sink
                                        : program->sink;
    bool is_first = sink != NULL &&
                    (sink->workers == NULL || sink->workers->count == 1);

    if (is_first && !sink->counts_names) {
        sink->counts_names = true;
        sink->names_since = since;
    }
}

void shuffle_streams_ended(
        struct shuffle_streams *st, uint32_t client, uint64_t sources)
{
    struct shuffle_sink *sink = shuffle_sink_find(st, client);

    if (sink != NULL && sources > sink->named_ended) {
        sink->ended += sources - sink->named_ended;
        sink->named_ended = sources; /* names may be forgotten later */
        shuffle_streams_unsettle(st);
    }
}

static bool from_source(struct shuffle_streams *st,
        struct shuffle_source *source, uint8_t tag,
        const union shuffle_wire_frame *frame, struct block **own)
{
    switch (tag) {
    case SHUFFLE_TAG_DATA:
        return shuffle_route_data(st, source, &frame->data, own);
    case SHUFFLE_TAG_MARK:
        return shuffle_route_mark(st, source, &frame->mark);
    case SHUFFLE_TAG_FAIL:
        shuffle_source_cancel(st, source);
        return true;
    default:
        return false;
    }
}

static bool from_sink(struct shuffle_streams *st, struct shuffle_sink *sink,
        uint8_t tag, const union shuffle_wire_frame *frame)
{
    uint32_t client = sink->client;

    switch (tag) {
    case SHUFFLE_TAG_GRANT:
        return shuffle_sink_granted(st, sink, &frame->grant);
    case SHUFFLE_TAG_DONE:
        return shuffle_sink_done(st, sink, &frame->done);
    case SHUFFLE_TAG_MARK:
        return shuffle_sink_echoed(st, sink, &frame->mark);
    case SHUFFLE_TAG_FAIL:
        shuffle_sink_abandon(st, sink);
        shuffle_notify_close(st, client);
        return true;
    default:
        return false;
    }
}

static bool from_program(struct shuffle_streams *st,
        const struct shuffle_program *program, uint8_t tag,
        const union shuffle_wire_frame *frame, struct block **own)
{
    return program->source != NULL
                   ? from_source(st, program->source, tag, frame, own)
                   : from_sink(st, program->sink, tag, frame);
}

bool shuffle_streams_client(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t client, uint8_t tag, struct bytes payload, struct block *own)
{
    struct shuffle_program *program = shuffle_program_find(st, client);
    struct shuffle_laminar_source *laminar =
            program == NULL ? shuffle_laminar_find(&st->laminar, client) : NULL;
    union shuffle_wire_frame frame;
    bool is_fine = decode_frame(tag, payload, &frame) && frame.stream == 0;

    st->now_ms = now_ms;
    if (program != NULL && program->worker != NULL) {
        is_fine = is_fine &&
                  shuffle_worker_receive(st, program->worker, tag, &frame);
    } else if (program != NULL && program->source != NULL &&
               tag == SHUFFLE_TAG_HEADER) {
        is_fine = shuffle_route_header(program->source, payload);
    } else if (program != NULL) {
        shuffle_program_make_due(st, program);
        is_fine = is_fine && from_program(st, program, tag, &frame, &own);
    } else if (laminar != NULL) {
        is_fine = is_fine &&
                  shuffle_laminar_client(st, laminar, tag, &frame, &own);
    } else {
        is_fine = true; /* the client has ended already */
    }
    block_free(own);
    return is_fine;
}

void shuffle_streams_client_gone(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t client)
{
    struct shuffle_source *source = shuffle_source_find(st, client);
    struct shuffle_sink *sink = shuffle_sink_find(st, client);
    const struct shuffle_program *program = shuffle_program_find(st, client);

    shuffle_streams_begin(st, now_ms);
    if (program != NULL && program->worker != NULL) {
        shuffle_worker_gone(st, program->worker);
    }
    if (source != NULL) {
        shuffle_source_abandon(st, source);
    }
    if (sink != NULL) {
        shuffle_sink_abandon(st, sink);
    }
    shuffle_laminar_client_gone(st, client);
}

/* ---- turns and time ---- */

static void flush_sources(struct shuffle_streams *st)
{
    for (struct shuffle_program *p = shuffle_programs_due(st); p != NULL;
            p = p->next_due) {
        if (p->source != NULL) {
            shuffle_route_resume(st, p->source);
            shuffle_outstream_flush_all(st, p->source);
        }
    }
}

static void flush_sinks(struct shuffle_streams *st)
{
    struct shuffle_program *next;

    for (struct shuffle_program *p = shuffle_programs_due(st); p != NULL;
            p = next) {
        next = p->next_due;
        if (p->sink != NULL) {
            shuffle_sink_flush(st, p->sink);
        }
    }
}

void shuffle_streams_flush(struct shuffle_streams *st, uint64_t now_ms)
{
    st->now_ms = now_ms;
    st->is_unsettled = false;
    shuffle_barriers_clear_failed(st);
    if (st->has_facts) {
        apply_facts(st);
    }
    flush_sources(st);
    shuffle_barriers_align(st);
    flush_sinks(st);
    shuffle_laminar_flush(st);
    shuffle_barriers_finish(st);
    shuffle_commit_flush(st);
    shuffle_programs_settle(st);
}

static void drain_clients(struct shuffle_streams *st, bool is_over)
{
    struct shuffle_source *next_source;
    struct shuffle_sink *next;

    for (struct shuffle_source *s = st->sources; s != NULL; s = next_source) {
        next_source = s->next;
        shuffle_source_drain(st, s, is_over);
    }
    for (struct shuffle_sink *s = st->sinks; s != NULL; s = next) {
        next = s->next;
        shuffle_sink_drain(st, s, is_over);
    }
}

void shuffle_streams_drain(
        struct shuffle_streams *st, uint64_t now_ms, uint64_t until_ms)
{
    shuffle_streams_begin(st, now_ms);
    if (st->drain_at_ms != 0) {
        return;
    }
    st->drain_at_ms = until_ms;
    shuffle_streams_arm(st, st->drain_at_ms);
    drain_clients(st, false);
    shuffle_laminar_end(st, SHUFFLE_FAIL_DRAINING, "the node is leaving");
}

/* ---- after a pause of the process ---- */

void shuffle_streams_fence(
        struct shuffle_streams *st, uint64_t now_ms, bool is_fenced)
{
    shuffle_streams_begin(st, now_ms);
    st->is_fenced = is_fenced;
    shuffle_streams_unsettle(st);
}

void shuffle_streams_declared_dead(
        struct shuffle_streams *st, uint64_t now_ms, const char *fate)
{
    char reason[SHUFFLE_MESSAGE_BYTES];

    shuffle_streams_begin(st, now_ms);
    st->is_fenced = false;
    (void)snprintf(reason, sizeof(reason), "node %llu %s",
            (unsigned long long)st->options.id, fate);
    while (st->sources != NULL) {
        shuffle_source_fail(st, st->sources, reason);
    }
    while (st->sinks != NULL) {
        shuffle_sink_declared_dead(st, st->sinks, fate);
    }
    shuffle_laminar_end(st, SHUFFLE_FAIL_NODE_LOST, reason);
    shuffle_streams_unsettle(st);
}

bool shuffle_streams_is_idle(const struct shuffle_streams *st)
{
    return st->sources == NULL && st->sinks == NULL &&
           st->laminar.sources_count == 0;
}

void shuffle_streams_generation(struct shuffle_streams *st, uint64_t generation)
{
    assert(shuffle_streams_is_idle(st));
    st->options.generation = generation;
    st->is_fenced = false;
}

static void tick_drain(struct shuffle_streams *st)
{
    if (st->drain_at_ms == 0) {
        return;
    }
    if (st->now_ms >= st->drain_at_ms) {
        drain_clients(st, true);
        return;
    }
    shuffle_streams_arm(st, st->drain_at_ms);
}

void shuffle_streams_tick(struct shuffle_streams *st, uint64_t now_ms)
{
    struct shuffle_source *next;

    st->now_ms = now_ms;
    if (now_ms < st->deadline_ms) {
        return;
    }
    st->deadline_ms = UINT64_MAX;
    shuffle_programs_make_due(st);
    tick_drain(st);
    apply_facts(st);
    for (struct shuffle_source *s = st->sources; s != NULL; s = next) {
        next = s->next;
        shuffle_open_send_tick(st, s);
    }
    shuffle_streams_arm(st, shuffle_instream_expire(st, SHUFFLE_ENDED_MAX));
    shuffle_barriers_expire(st);
    shuffle_laminar_expire(st);
    shuffle_streams_flush(st, st->now_ms);
}

uint64_t shuffle_streams_deadline_ms(const struct shuffle_streams *st)
{
    return st->deadline_ms;
}

static bool is_own(const struct shuffle_streams_action *action)
{
    return (action->type == SHUFFLE_STREAMS_FRAME ||
                   action->type == SHUFFLE_STREAMS_BLOCK) &&
           action->link >= SHUFFLE_LINK_SELF_BACK;
}

bool shuffle_streams_next(
        struct shuffle_streams *st, struct shuffle_streams_action *action)
{
    for (;;) {
        if (shuffle_actions_pop(&st->actions, action)) {
            if (is_own(action)) {
                deliver_own(st, action);
            } else if (action->type != SHUFFLE_STREAMS_LAMINAR ||
                       shuffle_laminar_lend(&st->laminar, action)) {
                return true;
            }
        } else if (st->is_unsettled) {
            shuffle_streams_flush(st, st->now_ms);
        } else {
            return false;
        }
    }
}

void shuffle_streams_check(const struct shuffle_streams *st)
{
    size_t streams = 0;
    size_t reserved = 0;
    size_t ended = 0;

    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        shuffle_source_check(st, s);
    }
    for (const struct shuffle_sink *sink = st->sinks; sink != NULL;
            sink = sink->next) {
        shuffle_sink_check(sink);
        assert(sink->cut != SHUFFLE_SINK_CUT_PENDING || !sink->is_end_sent);
        for (const struct shuffle_instream *in = sink->streams; in != NULL;
                in = in->next) {
            streams++;
            reserved +=
                    in->budget == st->options.budget ? in->reserved_bytes : 0;
        }
    }
    for (const struct shuffle_instream *in = st->ended; in != NULL;
            in = in->next) {
        assert(in->link == 0 && in->waiting.head == NULL);
        ended++;
    }
    assert(streams == st->instreams_count);
    assert(ended <= SHUFFLE_ENDED_MAX);
    assert(reserved <= st->options.budget->used_bytes);
    shuffle_barriers_check(st);
    shuffle_commit_check(st);
    shuffle_programs_check(st);
}
