/* Decides when this node asks the leader for an epoch, and reports lost sinks. See demand.h. */
#include "shuffle/cut/demand.h"

#include "shuffle/cut/commit.h"
#include "shuffle/endpoint/sink.h"
#include "shuffle/flow/context.h"
#include "shuffle/flow/outstream.h"
#include "shuffle/flow/programs.h"
#include "shuffle/flow/route.h"
#include "shuffle/flow/sink_state.h"
#include "shuffle/flow/source_state.h"
#include "shuffle/flow/stage.h"
#include "shuffle/state/actions.h"
#include "shuffle/state/waits.h"

enum {
    REPEAT_INTERVAL_MIN_MS = 50, /* the delay before an urgent request is first repeated */
};

/* How urgently an epoch is needed, in ascending order. */
enum need {
    NONE,
    SOON, /* some records are not committed */
    NOW, /* a program is waiting for the next epoch */
};

/* True if the stage cannot be cut, so that requesting an epoch for it would be useless. */
static bool is_blocked(const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    return shuffle_waits_find(&st->commit->blocked, bytes_text(stage->name)) != NULL;
}

/* Returns a stream of the source whose sink is lost, or NULL. */
static const struct shuffle_outstream *find_lost_stream(const struct shuffle_source *source)
{
    for (size_t i = 0; i < source->streams_count; i++) {
        if (source->streams[i]->state == SHUFFLE_OUT_LOST) {
            return source->streams[i];
        }
    }
    return NULL;
}

/* Returns how urgently the source needs an epoch. It needs none while its stage cannot be cut. */
static enum need find_source_need(
        const struct shuffle_streams *st, const struct shuffle_source *source)
{
    enum need need = NONE;

    if (!source->mode->is_exactly_once || shuffle_source_is_lingering(source) ||
            source->spill.replay.head != NULL || find_lost_stream(source) != NULL ||
            is_blocked(st, source->stage)) {
        return NONE;
    }
    if (!shuffle_source_is_established(source)) {
        /* The source may have been refused because this node or the sink's node has missed an
         * epoch. Nodes learn what they have missed when the next epoch begins. */
        return source->opening.retry_ms == 0 ? NONE : SOON;
    }
    if (shuffle_source_awaits_partitions(source)) {
        return SOON; /* The holder's node may have missed the placement. */
    }
    for (size_t i = 0; i < source->streams_count; i++) {
        const struct shuffle_outstream *out = source->streams[i];

        if (out->routed_records > out->committed_records) {
            need = SOON;
        }
    }
    if (need == SOON &&
            (source->is_recovering ||
                    source->stage->kept_bytes >= shuffle_outstream_room(st, source->stage) / 2)) {
        need = NOW;
    }
    return shuffle_source_has_read_all(source) && !shuffle_route_is_spilled(source) ? NOW : need;
}

/* A sink with an open stream requests nothing, because the source's node does so. */
static enum need find_sink_need(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    if (shuffle_sink_has_open_stream(sink) || shuffle_sink_is_fully_committed(sink) ||
            is_blocked(st, sink->stage)) {
        return NONE;
    }
    return shuffle_sink_is_run_over(sink) ? NOW : SOON;
}

static enum need more_urgent(enum need a, enum need b)
{
    return a > b ? a : b;
}

/* The next cut would probably leave the stage out again, so a request for a stage that was skipped
 * is not urgent. The leader begins an epoch by itself as soon as the stage can be cut. */
static enum need demote_if_skipped(
        const struct shuffle_streams *st, const struct shuffle_stage *stage, enum need need)
{
    return need == NOW && shuffle_waits_find(
                                  &st->commit->skipped_by_leader, bytes_text(stage->name)) != NULL
                   ? SOON
                   : need;
}

/* Returns the most urgent need. Only due programs are searched, because a program that needs an
 * epoch stays due. */
static enum need find_need(struct shuffle_streams *st)
{
    enum need need = NONE;

    for (const struct shuffle_program *p = shuffle_programs_due(st); p != NULL; p = p->next_due) {
        if (p->source != NULL) {
            need = more_urgent(
                    need, demote_if_skipped(st, p->source->stage, find_source_need(st, p->source)));
        } else if (p->sink->mode->is_exactly_once) {
            need = more_urgent(
                    need, demote_if_skipped(st, p->sink->stage, find_sink_need(st, p->sink)));
        }
    }
    return need;
}

/* Asks the node to tell the leader that the stage has lost that sink. */
static void push_lost_sink(
        struct shuffle_streams *st, struct bytes stage, const struct shuffle_sink_id *lost)
{
    uint8_t copied[SHUFFLE_STAGE_MAX + SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(copied, sizeof(copied));
    const struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_SINK_LOST, .stage = stage};

    writer_put(&w, stage);
    shuffle_wire_put_sink(&w, lost);
    shuffle_actions_push(&st->actions, &action, writer_bytes(&w));
}

static bool has_lost_sink(struct shuffle_streams *st)
{
    const struct shuffle_program *p = shuffle_programs_due(st);

    while (p != NULL && (p->source == NULL || find_lost_stream(p->source) == NULL)) {
        p = p->next_due;
    }
    return p != NULL;
}

/* Reports a loss at once, and then every second. This has a timer of its own, because a stage may
 * lack its sinks for hours, and must not affect when the others get their epochs. */
static void report_lost_sinks(struct shuffle_streams *st)
{
    if (!has_lost_sink(st)) {
        return;
    }
    if (st->now_ms < st->commit->report_lost_ms) {
        shuffle_streams_arm(st, st->commit->report_lost_ms);
        return;
    }
    st->commit->report_lost_ms = st->now_ms + SHUFFLE_COMMIT_MS;
    shuffle_streams_arm(st, st->commit->report_lost_ms);
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            if (s->streams[i]->state == SHUFFLE_OUT_LOST) {
                push_lost_sink(st, bytes_text(s->stage->name), &s->streams[i]->sink);
            }
        }
    }
}

/* Requests an epoch if one is needed and the interval since the previous request has passed. */
static void request_epoch_if_due(struct shuffle_streams *st)
{
    struct shuffle_commit *commit = st->commit;
    enum need need = find_need(st);
    uint64_t due_ms = commit->requested_at_ms +
                      (need == NOW ? commit->repeat_interval_ms : SHUFFLE_COMMIT_MS);

    if (need == NONE) {
        return;
    }
    if (st->now_ms < due_ms) {
        shuffle_streams_arm(st, due_ms);
        return;
    }
    commit->requested_at_ms = st->now_ms;
    commit->repeat_interval_ms = commit->repeat_interval_ms == 0 ? REPEAT_INTERVAL_MIN_MS
                                 : commit->repeat_interval_ms < SHUFFLE_COMMIT_MS
                                         ? 2 * commit->repeat_interval_ms
                                         : SHUFFLE_COMMIT_MS;
    shuffle_actions_push(&st->actions,
            &(struct shuffle_streams_action){.type = SHUFFLE_STREAMS_COMMIT_WANTED},
            bytes_of(NULL, 0));
    shuffle_streams_arm(st, st->now_ms + SHUFFLE_COMMIT_MS);
}

void shuffle_demand_send_due_requests(struct shuffle_streams *st)
{
    report_lost_sinks(st);
    request_epoch_if_due(st);
}
