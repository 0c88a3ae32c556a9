#include "shuffle/exactly_once/named_source.h"

#include <assert.h>
#include <string.h>

#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/route.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/exactly_once/tables/name_list.h"
#include "shuffle/exactly_once/tables/positions.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/tables/actions.h"

enum {
    REPEAT_MS = 500, /* the interval between two requests for a name */
    NOTIFY_MS = 1000, /* the delay before the program is told why it is waiting */
    BEGINNING_LEVEL = 15, /* The protocol level of the nodes that store the beginning of a name. */
};

void shuffle_named_init(struct shuffle_source *source, struct bytes name)
{
    assert(name.size <= SHUFFLE_STAGE_MAX);
    source->name = xcalloc(1, sizeof(*source->name));
    memcpy(source->name->text, name.data, name.size);
}

/* True if the source has had no sink yet, or has lost one before its final cut was committed. */
static bool lacks_sink(const struct shuffle_source *source)
{
    if (shuffle_source_find_lost_stream(source) != NULL) {
        return !shuffle_source_is_lingering(source);
    }
    return source->state == SHUFFLE_SOURCE_WAITING;
}

/* True for a rerun that has succeeded without a record, but cannot be cut. The sinks of its job may
 * exit at any time until the name is reopened. */
static bool is_finishing(const struct shuffle_source *source)
{
    return source->name->rerun == SHUFFLE_RERUN_REPORTED && lacks_sink(source) &&
           source->input.state == SHUFFLE_INPUT_COMPLETE && source->input.records == 0;
}

bool shuffle_named_may_open(struct shuffle_streams *st, struct shuffle_source *source)
{
    if (source->name == NULL) {
        return true;
    }
    if (source->name->is_granted) {
        return !is_finishing(source);
    }
    stopwatch_start(&source->name->waiting, st->now_ms);
    if (st->now_ms >= source->name->request_ms) {
        const struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_NAME_WANTED,
                .stage = bytes_text(source->stage->name),
                .name = bytes_text(source->name->text),
                .number = source->number};

        source->name->request_ms = st->now_ms + REPEAT_MS;
        shuffle_streams_emit(st, &action);
    }
    shuffle_stage_arm(st, source->stage, source->name->request_ms);
    return false;
}

/* Returns the entry for the source's name, as this node knows it. */
static struct shuffle_name name_of(
        const struct shuffle_streams *st, const struct shuffle_source *source)
{
    return (struct shuffle_name){.stage = bytes_text(source->stage->name),
            .name = bytes_text(source->name->text),
            .node = st->options.id,
            .generation = st->options.generation,
            .number = source->number};
}

void shuffle_named_on_grant(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_grant *grant)
{
    if (source->name == NULL) {
        return;
    }
    if (grant->beginning != 0) {
        source->name->beginning = grant->beginning;
    }
    if (source->name->rerun == SHUFFLE_RERUN_OFFERED &&
            (grant->flags & SHUFFLE_GRANT_REPORTS_END) != 0) {
        source->name->rerun = SHUFFLE_RERUN_REPORTED;
        (void)shuffle_named_review(st, source);
    }
}

bool shuffle_named_review(struct shuffle_streams *st, struct shuffle_source *source)
{
    const struct shuffle_name *entry;

    if (source->name == NULL || source->name->rerun != SHUFFLE_RERUN_REPORTED) {
        return false;
    }
    entry = shuffle_names_find(
            st->commit->names, bytes_text(source->stage->name), bytes_text(source->name->text));
    if (entry == NULL) {
        return false;
    }
    if (!is_finishing(source) && (entry->ended == 0 || entry->ended != source->name->base_ended)) {
        return false;
    }
    if (is_finishing(source) && entry->ended > source->name->base_ended) {
        shuffle_source_end_empty(st, source);
        return true;
    }
    if (st->now_ms >= source->name->request_ms ||
            is_finishing(source) != source->name->has_requested_end) {
        source->name->request_ms = st->now_ms + REPEAT_MS;
        source->name->has_requested_end = is_finishing(source);
        shuffle_streams_emit(st, &(struct shuffle_streams_action){
                                         .type = SHUFFLE_STREAMS_RERUN, .number = source->number});
    }
    shuffle_stage_arm(st, source->stage, source->name->request_ms);
    return false;
}

bool shuffle_named_position(struct shuffle_source *source, struct bytes payload)
{
    struct shuffle_wire_position position;
    uint64_t routed = 0;

    for (size_t i = 0; i < source->streams_count; i++) {
        routed += source->streams[i]->routed_records;
    }
    source->reported_positions++;
    return shuffle_named_is_granted(source) &&
           shuffle_wire_decode(SHUFFLE_TAG_POSITION, payload, &position) &&
           position.records <= source->input.records &&
           shuffle_positions_add(&source->name->positions, &position, routed);
}

struct shuffle_name shuffle_named_at_cut(const struct shuffle_streams *st,
        const struct shuffle_source *source, bool is_cut, uint64_t epoch)
{
    const struct shuffle_position *position =
            shuffle_positions_find(&source->name->positions, source->cut.records);
    struct shuffle_name name = name_of(st, source);

    assert(source->name->is_granted);
    if (!is_cut) {
        name.records = source->name->base_records + shuffle_source_confirmed_records(source);
        return name;
    }
    name.records = source->name->base_records + source->cut.records;
    if (source->name->beginning != 0 && shuffle_members_have_level(&st->members, BEGINNING_LEVEL)) {
        name.beginning = source->name->beginning;
    }
    if (position != NULL) {
        name.position = bytes_of(position->data, position->size);
        name.position_at = source->name->base_records + position->records;
    }
    if (source->cut.is_final) {
        name.node = 0;
        name.ended = source->input.state != SHUFFLE_INPUT_ABANDONED ? epoch : 0;
    }
    return name;
}

/* --- for the node --- */

bool shuffle_named_rerun_request(
        const struct shuffle_streams *st, uint32_t number, struct shuffle_name *wanted)
{
    for (const struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->number == number) {
            *wanted = name_of(st, s);
            wanted->records = s->name->base_records;
            /* An epoch marks the request as a rerun's, but a reopened name no longer has one. */
            wanted->ended = MAX(s->name->base_ended, 1);
            wanted->is_reopened = !is_finishing(s);
            return true;
        }
    }
    return false;
}

/* Grants the source its name, tells its program where to resume, and starts opening its streams. */
static void grant_name(
        struct shuffle_streams *st, struct shuffle_source *source, const struct shuffle_name *name)
{
    struct shuffle_wire_grant grant = {
            .taken = name->records, .has_ended = name->ended != 0, .beginning = name->beginning};

    source->name->is_granted = true;
    source->name->is_standby = false;
    source->name->base_records = name->records;
    source->name->base_ended = name->ended;
    source->name->request_ms = 0;
    if (name->ended != 0 || name->is_reopened) {
        source->name->rerun = SHUFFLE_RERUN_OFFERED;
        grant.flags = SHUFFLE_GRANT_REPORTS_END;
        shuffle_route_expect_early_end(st, source);
    }
    shuffle_open_send_reset_status(st, source);
    shuffle_notify(st, source->program.client, SHUFFLE_TAG_POSITION,
            &(struct shuffle_wire_position){
                    .records = name->position_at, .position = name->position});
    shuffle_notify(st, source->program.client, SHUFFLE_TAG_GRANT, &grant);
    shuffle_open_send_try(st, source);
}

/* Fails a source whose name has been released or has passed to another source. */
static void fail_former_holder(
        struct shuffle_streams *st, struct shuffle_source *source, const struct shuffle_name *name)
{
    if (name->node == 0) {
        shuffle_source_fail(st, source, "its name was released while its node was considered dead");
    } else {
        shuffle_source_fail(st, source, "a source on node %llu has taken over the name \"%s\"",
                (unsigned long long)name->node, source->name->text);
    }
}

/* Aborts the streams of the name's former source, so that the sinks drop its uncommitted
 * records. */
static void end_streams(struct shuffle_streams *st, const struct shuffle_name *former)
{
    struct shuffle_instream *in = NULL;

    while ((in = shuffle_instream_next(st, in)) != NULL) {
        if (in->state == SHUFFLE_IN_OPEN && shuffle_name_is_held_by(former, &in->source)) {
            shuffle_instream_abort(st, in, "another source has taken over its name");
        }
    }
}

void shuffle_streams_on_name_granted(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_name *name, const struct shuffle_name *former)
{
    struct shuffle_source *next;

    shuffle_streams_enter(st, now_ms);
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = next) {
        const struct shuffle_source_id id = {st->options.id, st->options.generation, s->number};

        next = s->next;
        if (s->name == NULL || !bytes_equal_text(name->name, s->name->text) ||
                !bytes_equal_text(name->stage, s->stage->name)) {
            continue;
        }
        if (!s->name->is_granted && shuffle_name_is_held_by(name, &id)) {
            grant_name(st, s, name);
        } else if (s->name->is_granted && !shuffle_name_is_held_by(name, &id) &&
                   !shuffle_source_is_lingering(s)) {
            fail_former_holder(st, s, name);
        }
    }
    if (former->node != 0) {
        end_streams(st, former);
    }
    shuffle_streams_request_turn(st);
}

void shuffle_streams_name_removed(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_name *name)
{
    const struct shuffle_name released = {.stage = name->stage, .name = name->name};

    shuffle_job_on_name_removed(st, name);
    if (name->node != 0) {
        shuffle_streams_on_name_granted(st, now_ms, &released, name);
    }
}

static void refuse_condensed(struct shuffle_streams *st, struct shuffle_source *source)
{
    struct shuffle_reason why;

    (void)shuffle_reason_set(&why, SHUFFLE_REFUSED_INVALID, 0,
            "the source \"%s\" finished long ago, and cannot be resumed; give new input a new "
            "name, or to send everything again, run: weft forget source %s %s",
            source->name->text, source->stage->name, source->name->text);
    shuffle_notify_refused(st, source->program.client, &why);
    shuffle_source_abandon(st, source);
}

bool shuffle_streams_on_name_condensed(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t number, uint64_t epoch)
{
    struct shuffle_source *source = st->sources;

    shuffle_streams_enter(st, now_ms);
    while (source != NULL && source->number != number) {
        source = source->next;
    }
    if (source == NULL || source->name->is_granted) {
        return false;
    }
    if (source->name->condensed_epoch == 0) {
        source->name->condensed_epoch = epoch;
    }
    if (epoch == source->name->condensed_epoch) {
        return true;
    }
    refuse_condensed(st, source);
    return false;
}

void shuffle_streams_set_name_wait_reason(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t number, bool is_standby, const struct shuffle_reason *why)
{
    st->now_ms = now_ms;
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->number != number) {
            continue;
        }
        s->name->is_standby = is_standby && !s->name->is_granted;
        if (now_ms >= s->name->waiting.started_ms + NOTIFY_MS) {
            shuffle_open_send_notify(st, s, why);
        }
    }
}
