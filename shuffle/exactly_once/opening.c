#include "shuffle/exactly_once/opening.h"

#include "shuffle/data_path/send.h"
#include "shuffle/exactly_once/claims.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/named_source.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/sources_sinks/open_send.h"

enum {
    UNLISTED_RETRY_MS = 500, /* The pause after a job has refused the source's name. */
};

/* ---- the first placement ---- */

/* A stage with exactly-once sinks ignores its at-most-once sinks. Tells the client about any such
 * sinks, because the user probably expects them to be used. */
static bool notify_mixed_sinks(struct shuffle_streams *st, struct shuffle_source *source)
{
    const struct shuffle_excluded none = {0};
    struct shuffle_wire_sinks ignored =
            shuffle_open_send_list_sinks(st, bytes_text(source->stage->name), &none);
    char nodes[SHUFFLE_MESSAGE_BYTES];
    struct shuffle_reason why;

    if (shuffle_wire_sinks_count(&ignored) == 0) {
        return false;
    }
    (void)shuffle_reason_set(&why, SHUFFLE_WAIT_MORE_SINKS, shuffle_open_send_only_node(&ignored),
            "waiting for %u exactly-once sinks of stage %s: at-most-once sinks on %s do not count; "
            "restart them with --commit-to",
            source->want, source->stage->name, shuffle_nodes_text(&ignored, nodes));
    shuffle_open_send_notify(st, source, &why);
    return true;
}

/* Tells the client that its stage has too few exactly-once sinks. `live` lists the placed sinks, or
 * the at-most-once sinks if there is no placement. */
static void notify_missing_sinks(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_sinks *live)
{
    struct shuffle_reason why = {.code = SHUFFLE_WAIT_MORE_SINKS,
            .text = "waiting for an exactly-once sink, which a named source needs; the stage's "
                    "sinks are at-most-once (no --commit-to)"};

    if (shuffle_wire_sinks_count(live) < source->want) {
        shuffle_open_send_explain_missing(st, source, live, &why);
    }
    if (source->name != NULL && source->name->base_ended != 0 &&
            (why.code == SHUFFLE_WAIT_NO_SINK || why.code == SHUFFLE_WAIT_MORE_SINKS)) {
        const struct shuffle_reason plain = why;

        (void)shuffle_reason_set(&why, plain.code, plain.node,
                "%s; the name \"%s\" had already finished, so the sinks of its job may have exited",
                plain.text, source->name->text);
    }
    shuffle_open_send_notify(st, source, &why);
}

/* A source of a stage with fixed partitions waits for all of them, however many sinks it wants, and
 * never falls back to at-most-once sinks. */
static void open_partitions(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_sinks *placed)
{
    struct shuffle_reason why;

    if (placed != NULL) {
        shuffle_open_send_begin(st, source, placed);
        return;
    }
    if (!shuffle_claims_why_stage_waits(st, source->stage, &why)) {
        (void)shuffle_reason_set(&why, SHUFFLE_WAIT_OPENING, 0,
                "waiting for the cluster to place the partitions of stage %s", source->stage->name);
    }
    shuffle_open_send_notify(st, source, &why);
}

/* The leader usually takes an idle node back within a round trip, so the client is told of the wait
 * only if something holds up the cluster. */
static void wait_for_return(struct shuffle_streams *st, struct shuffle_source *source)
{
    struct shuffle_reason why;

    shuffle_streams_emit(
            st, &(struct shuffle_streams_action){.type = SHUFFLE_STREAMS_RETURN_WANTED});
    if (shuffle_stage_why_no_epochs(st, source->stage, &why)) {
        shuffle_open_send_notify(st, source, &why);
    }
}

bool shuffle_opening_try(struct shuffle_streams *st, struct shuffle_source *source)
{
    struct bytes stage = bytes_text(source->stage->name);
    const struct shuffle_wire_sinks *placed = shuffle_placements_in_force(st, stage);
    bool has_enough = placed != NULL && shuffle_wire_sinks_count(placed) >= source->want;
    struct shuffle_reason why;

    if (!shuffle_named_may_open(st, source)) {
        return true;
    }
    /* A node without a disk never learns the placement of an exactly-once stage, and must not fall
     * back to that stage's at-most-once sinks. */
    if (!st->options.can_commit && shuffle_stage_why_no_epochs(st, source->stage, &why)) {
        shuffle_open_send_notify(st, source, &why);
        return true;
    }
    if (!has_enough) {
        shuffle_open_send_set_unlisted(source, 0, 0);
    }
    shuffle_open_send_set_mode(source, placed != NULL ? st->exactly_once : st->at_most_once);
    if (placed != NULL && st->is_aside) {
        wait_for_return(st, source);
    } else if (shuffle_partitions_of(&st->commit->partitions, stage) != NULL) {
        open_partitions(st, source, placed);
    } else if (has_enough) {
        shuffle_open_send_begin(st, source, placed);
    } else if (placed != NULL) {
        if (!notify_mixed_sinks(st, source)) {
            notify_missing_sinks(st, source, placed);
        }
    } else if (source->name != NULL) {
        const struct shuffle_wire_sinks live =
                shuffle_open_send_list_sinks(st, stage, &(struct shuffle_excluded){.count = 0});

        notify_missing_sinks(st, source, &live);
    } else {
        return false;
    }
    return true;
}

/* ---- jobs that do not list the source ---- */

/* Rule: a cut contains a prefix of each source's input. If the source has records to resend, its
 * other uncommitted records are no such prefix, so it gives up the sinks that have them. */
static void set_unlisted(struct shuffle_streams *st, struct shuffle_outstream *refused)
{
    const struct shuffle_source *source = refused->source;

    refused->is_unlisted = true;
    refused->retry_ms = st->now_ms + UNLISTED_RETRY_MS;
    shuffle_open_send_arm_deadline(st, refused);
    for (size_t i = 0; i < source->streams_count; i++) {
        struct shuffle_outstream *out = source->streams[i];

        if (source->spill.replay.head != NULL && out->routed_records > out->committed_records) {
            (void)source->mode->sink_lost(st, out);
        }
    }
}

void shuffle_opening_on_unlisted(struct shuffle_streams *st, struct shuffle_outstream *out)
{
    struct shuffle_source *source = out->source;
    uint64_t retry_ms = st->now_ms + UNLISTED_RETRY_MS;
    uint64_t node = out->sink.node;

    if (shuffle_source_is_unlisted(source) &&
            shuffle_placement_find(&source->placement, source->opening.unlisted_at) <
                    source->placement.sinks_count) {
        node = source->opening.unlisted_at; /* The message must not change with each answer. */
    }
    if (shuffle_source_is_established(source)) {
        set_unlisted(st, out);
    } else {
        shuffle_open_send_withdraw(st, source, node, "another job was using the stage");
    }
    shuffle_open_send_set_unlisted(source, node, retry_ms);
    shuffle_streams_arm(st, retry_ms);
}

bool shuffle_opening_explain_unlisted(const struct shuffle_streams *st,
        const struct shuffle_source *source, struct shuffle_reason *why)
{
    struct bytes title = bytes_of(NULL, 0);

    if (st->commit->find_job_title != NULL) {
        title = st->commit->find_job_title(st->options.owner, source->stage->name);
    }
    if (title.size == 0) {
        title = bytes_text("other sources");
    }
    return shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SINKS, source->opening.unlisted_at,
            "waiting for the job of %.*s on node %llu to end, because it does not list \"%s\"",
            (int)title.size, (const char *)title.data,
            (unsigned long long)source->opening.unlisted_at,
            source->name != NULL ? source->name->text : "");
}
