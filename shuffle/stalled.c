#include "shuffle/stalled.h"

#include <inttypes.h>

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/network.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/claims.h"
#include "shuffle/exactly_once/demand.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/exactly_once/named_source.h"
#include "shuffle/peers/progress.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/sources_sinks/workers.h"
#include "shuffle/tables/stage_reasons.h"
#include "shuffle/wire/record.h"

enum {
    WAIT_MIN_MS = 1000, /* how long records must stand still before their stage is stalled */
    SUSPECT_LINK_MS = 2000, /* how long they must stand still before their link is suspected */
    OVERDUE_MS = 2000, /* how long a commit may take beyond its interval */
    END_MS = 3000, /* how long records must move before a reported stall is over */
    UNREAD_MS = 2000, /* how long a sink must leave records unread before its windows widen */
};

static bool is_stalled_since(const struct shuffle_streams *st, uint64_t progress_ms)
{
    return st->now_ms >= progress_ms + WAIT_MIN_MS;
}

static void add_wait(const struct shuffle_streams *st, struct stage_reasons *found,
        const struct shuffle_stage *stage, enum shuffle_reason_code code, uint64_t node)
{
    struct shuffle_reason why;

    (void)shuffle_stage_describe_wait(st, stage, code, node, &why);
    stage_reasons_add(found, bytes_text(stage->name), &why);
}

/* ---- sources ---- */

/* True if the source is waiting for this stream, which has no credit or link, or is ending. */
static bool is_awaited(const struct shuffle_outstream *out)
{
    if (out->no_credit.is_running && out->source->input.announced_bytes > 0) {
        return true;
    }
    return out->state != SHUFFLE_OUT_DONE && out->acked_records < out->routed_records &&
           (out->full != NULL || out->state == SHUFFLE_OUT_WANTED || out->is_leaving ||
                   out->source->state == SHUFFLE_SOURCE_DRAINING);
}

/* Returns a stream whose records are making no progress, or NULL. A stream on a full connection is
 * the last choice. */
static const struct shuffle_outstream *find_stalled_stream(
        const struct shuffle_streams *st, const struct shuffle_source *source)
{
    const struct shuffle_outstream *congested = NULL;

    for (size_t i = 0; i < source->streams_count; i++) {
        const struct shuffle_outstream *out = source->streams[i];

        if (!is_awaited(out) || !is_stalled_since(st, out->progress_ms)) {
            continue;
        }
        if (shuffle_network_path_of(st, out) != SHUFFLE_PATH_FULL) {
            return out;
        }
        congested = out;
    }
    return congested;
}

/* Finds a connection in the condition `path` that holds up a stream of the source. */
static bool find_connection(const struct shuffle_streams *st, const struct shuffle_source *source,
        enum shuffle_path path, struct shuffle_reason *why)
{
    for (size_t i = 0; i < source->streams_count; i++) {
        if (shuffle_network_path_of(st, source->streams[i]) == path) {
            return shuffle_network_describe(st, path, source->streams[i]->sink.node, why);
        }
    }
    return false;
}

/* Finds what an established at-most-once source is waiting for. */
static bool find_stall(const struct shuffle_streams *st, const struct shuffle_source *source,
        struct shuffle_reason *why)
{
    const struct shuffle_outstream *out = find_stalled_stream(st, source);

    if (out != NULL) {
        enum shuffle_reason_code code = out->state == SHUFFLE_OUT_OPEN
                                                ? SHUFFLE_WAIT_SINK_NOT_READING
                                                : SHUFFLE_WAIT_SINK_UNREACHABLE;

        if (shuffle_network_describe(st, shuffle_network_path_of(st, out), out->sink.node, why)) {
            return true;
        }
        if (source->is_handle) {
            return shuffle_reason_set(why, code, out->sink.node,
                    "waiting for the peer on node %" PRIu64 ", which %s", out->sink.node,
                    code == SHUFFLE_WAIT_SINK_UNREACHABLE ? "cannot be reached"
                                                          : "has not read its earlier messages");
        }
        return shuffle_stage_describe_wait(st, source->stage, code, out->sink.node, why);
    }
    if (source->spill.is_held) {
        return shuffle_stage_describe_wait(st, source->stage, SHUFFLE_WAIT_ROTATION, 0, why);
    }
    return source->opening.unanswered > 0 &&
           shuffle_stage_describe_wait(st, source->stage, SHUFFLE_WAIT_NEW_SINKS, 0, why);
}

static void note_progress(const struct shuffle_streams *st, struct shuffle_source *source)
{
    uint64_t committed = shuffle_source_confirmed_records(source);

    if (committed != source->stall.committed_records || committed == source->input.records ||
            source->stall.progress_ms == 0) {
        source->stall.committed_records = committed;
        source->stall.progress_ms = st->now_ms;
    }
}

/* Reports any wait that no node has explained, so that a stalled stage never looks healthy. */
static bool find_overdue_commit(const struct shuffle_streams *st,
        const struct shuffle_source *source, struct shuffle_reason *why)
{
    uint64_t due_ms = source->stall.progress_ms + shuffle_demand_interval_ms(st, source);
    uint64_t congested;

    if (st->now_ms < due_ms + OVERDUE_MS) {
        return false;
    }
    /* A commit needs the answers of other nodes, so any full connection can delay it. */
    congested = shuffle_members_find_congested(&st->members, &st->options.conditions);
    if (congested != 0 && st->now_ms < due_ms + SHUFFLE_CONGESTED_ANSWER_MS) {
        return shuffle_network_describe(st, SHUFFLE_PATH_FULL, congested, why);
    }
    return find_connection(st, source, SHUFFLE_PATH_FULL, why) ||
           shuffle_reason_set(why, SHUFFLE_WAIT_CLUSTER, 0,
                   "waiting for an overdue commit of stage %s; a sink or a disk may be slow",
                   source->stage->name);
}

/* A stuck connection replaces the reasons that are only its symptoms. If the cluster knows more,
 * for example that a node is down or a link is broken, its reason is kept. */
static bool find_stuck_connection(const struct shuffle_streams *st,
        const struct shuffle_source *source, struct shuffle_reason *why)
{
    struct shuffle_reason known;

    if (!find_connection(st, source, SHUFFLE_PATH_STUCK, why)) {
        return false;
    }
    if (!shuffle_claims_why_stage_waits(st, source->stage, &known)) {
        return true;
    }
    if (known.code == SHUFFLE_WAIT_DISCONNECTED) {
        return shuffle_reason_set(
                why, known.code, known.node, "%s; " SHUFFLE_NETWORK_ADVICE, known.text);
    }
    return known.code == SHUFFLE_WAIT_SINK_SYNCING || known.code == SHUFFLE_WAIT_SOURCE_UNMARKED ||
           known.code == SHUFFLE_WAIT_NETWORK_FULL;
}

/* If the established source is stalled, fills in `why` and returns true. */
static bool find_obstacle(const struct shuffle_streams *st, const struct shuffle_source *source,
        struct shuffle_reason *why)
{
    const struct shuffle_outstream *lost = shuffle_source_find_lost_stream(source);

    if (find_stuck_connection(st, source, why)) {
        return true;
    }
    if (!source->mode->is_exactly_once) {
        return find_stall(st, source, why) ||
               (source->is_handle && find_connection(st, source, SHUFFLE_PATH_FULL, why));
    }
    if (shuffle_claims_why_stage_waits(st, source->stage, why)) {
        return true;
    }
    /* A stage that has lost its last sink is not cut, so no epoch would report the loss. */
    if (lost != NULL) {
        return shuffle_stage_describe_wait(
                st, source->stage, SHUFFLE_WAIT_SINK_LOST, lost->sink.node, why);
    }
    if (shuffle_source_is_unlisted(source)) {
        return source->mode->explain_unlisted(st, source, why);
    }
    return find_overdue_commit(st, source, why);
}

/* Ends the stall of a source whose records move again. If the stall was reported, they must first
 * keep moving for END_MS. */
static void end_wait(struct shuffle_streams *st, struct shuffle_source *source)
{
    if (source->stall.is_reported && st->now_ms < source->stall.found_ms + END_MS) {
        return;
    }
    if (source->stall.is_reported) {
        shuffle_notify_attached(st, source);
    }
    source->stall.is_reported = false;
    source->stall.since_ms = 0;
}

/* Neither a standby nor a handle that watches for the return of a peer holds up its stage. */
static bool is_meant_to_wait(const struct shuffle_source *source)
{
    return shuffle_named_is_standby(source) ||
           (source->is_handle && source->opening.waits_for.code != SHUFFLE_WAIT_OPENING);
}

static bool is_network(const struct shuffle_reason *why)
{
    return why->code == SHUFFLE_WAIT_NETWORK_FULL || why->code == SHUFFLE_WAIT_NETWORK_STUCK;
}

/* A handle whose call times out blames the receiver, so it must learn of the network at once. That
 * reason must not replace a request to finish, however. */
static bool is_urgent(const struct shuffle_streams *st, const struct shuffle_source *source,
        const struct shuffle_reason *why)
{
    if (source->is_handle && source->leave.answer_by_ms == 0 &&
            (is_network(why) || source->stall.is_reported)) {
        return true;
    }
    return shuffle_stage_storage_fault(st, source->stage) != NULL;
}

/* If the source is waiting, adds its stage to one of the lists, and tells its program once the
 * wait has lasted long enough, or at once if the reason is urgent. */
static void update_source(struct shuffle_streams *st, struct shuffle_source *source,
        struct stage_reasons *found, struct stage_reasons *congested)
{
    struct bytes stage = bytes_text(source->stage->name);
    struct shuffle_reason why;

    note_progress(st, source);
    if (!shuffle_source_is_established(source)) {
        why = source->opening.waits_for;
        if (why.text[0] != '\0' && !is_meant_to_wait(source)) {
            stage_reasons_add(
                    why.code == SHUFFLE_WAIT_NETWORK_FULL ? congested : found, stage, &why);
        }
        return;
    }
    if (shuffle_source_is_spent(source) || !find_obstacle(st, source, &why)) {
        end_wait(st, source);
        return;
    }
    source->stall.found_ms = st->now_ms;
    stage_reasons_add(why.code == SHUFFLE_WAIT_NETWORK_FULL ? congested : found, stage, &why);
    if (source->stall.since_ms == 0) {
        source->stall.since_ms = st->now_ms;
    }
    if (st->now_ms >= source->stall.since_ms + SHUFFLE_STALLED_REPORT_MS ||
            is_urgent(st, source, &why)) {
        if (source->is_handle && !is_network(&why)) {
            (void)shuffle_reason_set(&why, why.code, why.node, "%s",
                    why.code == SHUFFLE_WAIT_SINK_UNREACHABLE
                            ? "that node cannot be reached"
                            : "its program has not received the earlier messages yet");
        }
        shuffle_open_send_notify(st, source, &why);
        source->stall.is_reported = true;
    }
}

static void check_connections(const struct shuffle_streams *st, const struct shuffle_source *source,
        struct stage_reasons *found, struct stage_reasons *congested)
{
    struct shuffle_reason why;

    if (!shuffle_source_is_established(source) || shuffle_source_is_spent(source)) {
        return;
    }
    for (size_t i = 0; i < source->streams_count; i++) {
        shuffle_network_sample(st, source->streams[i]);
    }
    if (find_stuck_connection(st, source, &why)) {
        stage_reasons_add(found, bytes_text(source->stage->name), &why);
    } else if (find_connection(st, source, SHUFFLE_PATH_FULL, &why)) {
        stage_reasons_add(congested, bytes_text(source->stage->name), &why);
    }
}

/* ---- sinks ---- */

/* True if the sink's program has yet to handle some records or the end of a source. */
static bool is_sink_awaited(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    if (sink->format == SHUFFLE_FORMAT_LAMINAR) {
        return st->laminar->waiting.head != NULL;
    }
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        bool is_unacked = in->acked_records < in->received_records;

        if (in->waiting.blocks.head != NULL ||
                (is_unacked &&
                        (in->state == SHUFFLE_IN_DRAINED || !shuffle_instream_has_credit(in)))) {
            return true;
        }
    }
    return false;
}

/* Finds a stuck connection with the peer whose barrier the handle is waiting for. */
static bool find_stuck_alignment(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why)
{
    uint64_t awaited = sink->progress.latest.awaited;

    return shuffle_progress_wait(sink, st->now_ms) == SHUFFLE_PEER_WAIT_BARRIER &&
           shuffle_streams_condition(st, awaited).outgoing == SHUFFLE_PATH_STUCK &&
           shuffle_network_describe(st, SHUFFLE_PATH_STUCK, awaited, why);
}

/* A program may begin to read only once its senders have sent a whole batch. If it relies on the
 * buffering of the default window, the smaller window of a slow link would stall it for good. */
static void widen_windows_if_unread(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (sink->mode->is_exactly_once || shuffle_progress_silent_ms(sink, st->now_ms) < UNREAD_MS) {
        return;
    }
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        shuffle_instream_widen(st, in);
    }
}

static void update_sink(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct stage_reasons *found)
{
    struct shuffle_reason why;

    widen_windows_if_unread(st, sink);
    if (sink->mode->is_exactly_once) {
        shuffle_sink_update(st, sink);
        if (shuffle_job_why_waiting(st, sink, &why) && why.code == SHUFFLE_WAIT_UNFINISHED_SOURCE) {
            stage_reasons_add(found, bytes_text(sink->stage->name), &why);
        }
    } else if (shuffle_workers_why_waiting(st, sink, &why)) {
        stage_reasons_add(found, bytes_text(sink->stage->name), &why);
    } else if (shuffle_sink_is_handle(sink)) {
        /* A peer may put off reading. Only its senders' nodes know whether that delays them. */
        shuffle_progress_update(st, sink);
        if (find_stuck_alignment(st, sink, &why)) {
            stage_reasons_add(found, bytes_text(sink->stage->name), &why);
        }
    } else if (is_stalled_since(st, sink->output.progress_ms) && is_sink_awaited(st, sink)) {
        add_wait(st, found, sink->stage, SHUFFLE_WAIT_SINK_NOT_READING, st->options.id);
    }
}

/* ---- the stage laminar ---- */

static void update_laminar(struct shuffle_streams *st, struct stage_reasons *found)
{
    const struct shuffle_laminar *laminar = st->laminar;

    if (laminar->is_paused && laminar->stage.sink == NULL) {
        add_wait(st, found, &laminar->stage, SHUFFLE_WAIT_BUFFER_FULL, st->options.id);
    }
    for (size_t i = 0; i < laminar->sources_count; i++) {
        const struct shuffle_laminar_source *source = &laminar->sources[i];
        bool is_offering = source->offered_bytes > 0;

        if ((is_offering || source->is_drained) && is_stalled_since(st, source->progress_ms)) {
            add_wait(st, found, &laminar->stage, SHUFFLE_WAIT_NODE_NOT_ACCEPTING,
                    is_offering ? source->offered_node : source->node);
        }
    }
}

void shuffle_stalled_update(struct shuffle_streams *st, uint64_t now_ms)
{
    struct stage_reasons found = {.items = NULL};
    struct stage_reasons congested = {.items = NULL};

    st->now_ms = now_ms;
    /* A stage keeps its first reason, and a stuck connection causes other waits. */
    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        check_connections(st, s, &found, &congested);
    }
    for (size_t i = 0; i < st->without_epochs.count; i++) {
        const struct stage_reason *wait = &st->without_epochs.items[i];

        stage_reasons_copy(wait->code == SHUFFLE_WAIT_NETWORK_FULL ? &congested : &found, wait);
    }
    for (const struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        if (s->mode->is_exactly_once && s->cut.echoes.count > 0 &&
                is_stalled_since(st, s->cut.awaited_ms)) {
            add_wait(st, &found, s->stage, SHUFFLE_WAIT_SINK_SYNCING, st->options.id);
        }
        if (shuffle_progress_wait(s, now_ms) == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
            add_wait(st, &found, s->stage, SHUFFLE_WAIT_OTHER_HANDLE, st->options.id);
        }
    }
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        update_source(st, s, &found, &congested);
    }
    for (struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        update_sink(st, s, &found);
    }
    update_laminar(st, &found);
    stage_reasons_extend(&st->waits, &found, now_ms, SHUFFLE_STALLED_REPORT_MS, END_MS);
    stage_reasons_update(&st->waits, &found, now_ms);
    stage_reasons_update(&st->congested, &congested, now_ms);
}

void shuffle_streams_set_sink_faults(struct shuffle_streams *st, const struct stage_reasons *faults)
{
    if (!stage_reasons_equal(&st->sink_faults, faults)) {
        stage_reasons_set(&st->sink_faults, faults->items, faults->count);
        st->must_recheck = true;
        shuffle_streams_request_turn(st);
    }
}

/* ---- streams whose link may be broken ---- */

static void add_suspect(
        struct stage_reasons *stalled, const struct shuffle_stage *stage, uint64_t node)
{
    stage_reasons_add(stalled, bytes_text(stage->name),
            &(struct shuffle_reason){.code = SHUFFLE_WAIT_DISCONNECTED, .node = node});
}

/* A source does not know the mode of its stage before it has learned the placement. */
static bool needs_epochs(const struct shuffle_source *source, bool lacks_placement)
{
    return !shuffle_source_is_lingering(source) &&
           (source->mode->is_exactly_once ||
                   (!shuffle_source_is_established(source) && lacks_placement));
}

static bool may_have_broken_link(const struct shuffle_outstream *out, uint64_t now_ms)
{
    if (out->state != SHUFFLE_OUT_OPEN) {
        return out->state != SHUFFLE_OUT_DONE && !out->is_unlisted;
    }
    return out->acked_records < out->routed_records && now_ms >= out->progress_ms + SUSPECT_LINK_MS;
}

bool shuffle_stalled_check_sources(const struct shuffle_streams *st, uint64_t now_ms,
        bool lacks_placement, struct stage_reasons *stalled)
{
    bool is_in_use = false;

    for (const struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (!needs_epochs(s, lacks_placement)) {
            continue;
        }
        is_in_use = true;
        for (size_t i = 0; i < s->streams_count; i++) {
            if (s->streams[i]->sink.node != st->options.id &&
                    may_have_broken_link(s->streams[i], now_ms)) {
                add_suspect(stalled, s->stage, s->streams[i]->sink.node);
            }
        }
    }
    return is_in_use;
}

bool shuffle_stalled_check_sinks(const struct shuffle_streams *st, uint64_t now_ms,
        bool (*is_reported_by)(const void *context, uint64_t node), const void *context,
        struct stage_reasons *stalled)
{
    bool is_in_use = false;

    for (const struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink);
            sink = sink->next) {
        if (!sink->mode->is_exactly_once) {
            continue;
        }
        is_in_use |= shuffle_sink_has_open_stream(sink) || !shuffle_sink_is_fully_committed(sink);
        for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
            if (now_ms >= sink->stage->last_commit_ms + SUSPECT_LINK_MS &&
                    is_reported_by(context, in->source.node)) {
                add_suspect(stalled, sink->stage, in->source.node);
            }
        }
    }
    return is_in_use;
}
