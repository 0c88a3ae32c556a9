#include "shuffle/stream/named.h"

#include <stdio.h>
#include <string.h>

#include "shuffle/stream/open_send.h"
#include "shuffle/stream/send.h"
#include "shuffle/stream/streams.h"

enum {
    REPEAT_MS = 500, /* between two requests for a name */
    NOTIFY_MS = 1000, /* until the program learns why it waits */
};

bool shuffle_named_may_open(struct shuffle_streams *st, struct shuffle_source *source)
{
    const struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_NAME_WANTED,
            .stage = bytes_text(source->stage->name),
            .count = source->number};
    char text[2 * (SHUFFLE_STAGE_MAX + 1)];

    if (source->name[0] == '\0' || source->has_name) {
        return true;
    }
    if (source->waits_ms == 0) {
        source->waits_ms = st->now_ms + 1;
    }
    if (st->now_ms >= source->name_ms) {
        source->name_ms = st->now_ms + REPEAT_MS;
        (void)snprintf(text, sizeof(text), "%s%s", source->stage->name, source->name);
        shuffle_actions_push(&st->actions, &action, bytes_text(text));
    }
    shuffle_streams_arm(st, source->name_ms);
    return false;
}

/* The source's name as this node knows it. */
static struct shuffle_name name_of(
        const struct shuffle_streams *st, const struct shuffle_source *source)
{
    return (struct shuffle_name){.stage = bytes_text(source->stage->name),
            .name = bytes_text(source->name),
            .node = st->options.id,
            .generation = st->options.generation,
            .number = source->number};
}

static uint64_t committed_records(const struct shuffle_source *source)
{
    uint64_t records = 0;

    for (size_t i = 0; i < source->streams_count; i++) {
        records += source->streams[i]->committed_records;
    }
    return records;
}

bool shuffle_named_position(struct shuffle_source *source, struct bytes payload)
{
    struct shuffle_wire_position position;
    uint64_t routed = 0;

    for (size_t i = 0; i < source->streams_count; i++) {
        routed += source->streams[i]->routed_records;
    }
    return source->has_name && shuffle_wire_decode(SHUFFLE_TAG_POSITION, payload, &position) &&
           position.records <= source->read_records &&
           shuffle_positions_add(&source->positions, &position, routed);
}

static void add_cut_position(const struct shuffle_source *source, struct shuffle_name *name)
{
    const struct shuffle_position *position =
            shuffle_positions_find(&source->positions, source->cut_records);

    if (position != NULL) {
        name->position = bytes_of(position->data, position->size);
        name->position_at = source->base_records + position->records;
    }
}

void shuffle_named_count(struct shuffle_streams *st)
{
    const struct shuffle_cut *cut = &st->commit.cut;

    shuffle_names_clear(&st->commit.names);
    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        struct shuffle_name name = name_of(st, s);
        bool is_cut = shuffle_source_is_established(s) && shuffle_cut_includes(cut, s->stage);

        if (!s->has_name || s->leaves_ms != 0) {
            continue;
        }
        name.records = s->base_records + (is_cut ? s->cut_records : committed_records(s));
        if (is_cut) {
            add_cut_position(s, &name);
        }
        if (is_cut && s->is_cut_final) {
            name.node = 0;
            name.ended = s->given_up == NULL ? cut->epoch : 0;
        }
        shuffle_names_set(&st->commit.names, &name);
    }
}

void shuffle_named_fail(struct shuffle_streams *st)
{
    struct shuffle_source *next;

    for (struct shuffle_source *s = st->sources; s != NULL; s = next) {
        next = s->next;
        if (s->has_name && s->leaves_ms == 0) {
            shuffle_source_fail(st, s,
                    "a node has joined whose version of Weft does not support named sources");
        }
    }
}

/* --- for the node --- */

static void continue_source(
        struct shuffle_streams *st, struct shuffle_source *source, const struct shuffle_name *name)
{
    if (!source->has_name) {
        source->has_name = true;
        source->base_records = name->records;
        source->next_status_ms = st->now_ms;
        shuffle_notify(st, source->client, SHUFFLE_TAG_POSITION,
                &(struct shuffle_wire_position){
                        .records = name->position_at, .position = name->position});
        shuffle_notify(st, source->client, SHUFFLE_TAG_GRANT,
                &(struct shuffle_wire_grant){
                        .taken = name->records, .is_paused = name->ended != 0});
        shuffle_open_send_try(st, source);
    }
}

static void end_former(
        struct shuffle_streams *st, struct shuffle_source *source, const struct shuffle_name *name)
{
    char reason[SHUFFLE_MESSAGE_BYTES];

    (void)snprintf(reason, sizeof(reason), "a source on node %llu has taken over the name \"%s\"",
            (unsigned long long)name->node, source->name);
    shuffle_source_fail(st, source,
            name->node != 0 ? reason : "its name was released while its node was considered dead");
}

/* The sinks drop the records of the former source that were not committed. */
static void end_streams(struct shuffle_streams *st, const struct shuffle_name *former)
{
    struct shuffle_instream *in = NULL;

    while ((in = shuffle_instream_next(st, in)) != NULL) {
        if (in->state == SHUFFLE_IN_OPEN && in->source.node == former->node &&
                in->source.generation == former->generation &&
                in->source.number == former->number) {
            shuffle_instream_abort(st, in, "another source has taken over its name");
        }
    }
}

void shuffle_streams_named(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_name *name, const struct shuffle_name *former)
{
    struct shuffle_source *next;

    shuffle_streams_begin(st, now_ms);
    for (struct shuffle_source *s = st->sources; s != NULL; s = next) {
        const struct shuffle_name own = name_of(st, s);

        next = s->next;
        if (!bytes_equal(own.name, name->name) || !bytes_equal(own.stage, name->stage)) {
            continue;
        }
        if (shuffle_name_has_same_source(&own, name)) {
            continue_source(st, s, name);
        } else if (s->has_name && s->leaves_ms == 0) {
            end_former(st, s, name);
        }
    }
    if (former->node != 0) {
        end_streams(st, former);
    }
    shuffle_streams_unsettle(st);
}

void shuffle_streams_name_removed(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_name *name)
{
    const struct shuffle_name released = {.stage = name->stage, .name = name->name};
    const struct shuffle_stage *stage = shuffle_stage_find(st, name->stage);
    struct shuffle_sink *sink = stage == NULL ? NULL : stage->sink;

    /* The sink has counted this source as ended, but the table no longer lists it. */
    if (sink != NULL && sink->counts_names && sink->named_ended > 0 &&
            name->ended > sink->names_since) {
        sink->named_ended--;
    }
    if (name->node != 0) {
        shuffle_streams_named(st, now_ms, &released, name);
    }
}

void shuffle_streams_name_waits(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t number, const char *text)
{
    st->now_ms = now_ms;
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        if (s->number == number && now_ms >= s->waits_ms + NOTIFY_MS) {
            shuffle_open_send_notify(st, s, text);
        }
    }
}
