#include "shuffle/cut/absence.h"

#include "base/macros.h"
#include "shuffle/cut/commit_cut.h"
#include "shuffle/cut/demand.h"
#include "shuffle/endpoint/places.h"
#include "shuffle/endpoint/sink.h"

enum {
    GRACE_MIN_MS = 1000,
    GRACE_MAX_MS = 8000,
    /* The grace returns to 0 when a node has not been missing for this long. */
    STEADY_MS = 30000,
};

static bool is_endless(const struct shuffle_sink *sink)
{
    return sink->mode->is_exactly_once && sink->want == 0;
}

/* Reports the node's sinks in the stages that have an endless sink here. A fixed partition stays
 * with its holder.
 *
 * A sink that is placed later shows that the node has returned, which the leader's list says only
 * with the next cut. Reporting each such sink would keep the leader from ever making that cut. */
static void report_sinks(struct shuffle_streams *st, uint64_t node, struct shuffle_absence *a)
{
    for (const struct shuffle_stored_placement *p = st->placements; p != NULL; p = p->next) {
        const struct shuffle_stage *stage = shuffle_stage_find(st, bytes_text(p->stage));

        if (stage == NULL || stage->sink == NULL || !is_endless(stage->sink) ||
                p->sinks.owners.size > 0) {
            continue;
        }
        for (size_t i = 0; i < shuffle_wire_sinks_count(&p->sinks); i++) {
            const struct shuffle_sink_id id = shuffle_wire_sink_at(&p->sinks, i);

            if (id.node == node &&
                    (a->state == SHUFFLE_NODE_MISSING || id.number <= a->last_sink)) {
                a->last_sink = MAX(a->last_sink, id.number);
                shuffle_demand_report_lost_sink(st, stage, &id);
            }
        }
    }
}

static void evict_sinks(struct shuffle_streams *st, uint64_t node)
{
    struct shuffle_sink *next;

    for (struct shuffle_sink *sink = st->sinks; sink != NULL; sink = next) {
        bool has_stream = false;

        next = sink->next;
        for (struct shuffle_instream *in = sink->streams; in != NULL && is_endless(sink);
                in = in->next) {
            in->is_source_absent = in->state == SHUFFLE_IN_OPEN && in->source.node == node;
            has_stream |= in->is_source_absent;
        }
        if (has_stream) {
            shuffle_sink_evict(st, sink,
                    "rolled back to the last commit, because the node of a source is absent");
        }
    }
}

static void review_member(struct shuffle_streams *st, struct shuffle_member_entry *entry)
{
    const struct shuffle_member *node = &entry->facts;
    struct shuffle_absence *a = &entry->absence;

    if (a->generation != node->generation || !node->epochs.can_isolate) {
        *a = (struct shuffle_absence){.generation = node->generation};
    }
    if (node->live && shuffle_commit_has_member(st, node->id)) {
        a->state = SHUFFLE_NODE_PRESENT;
    } else if (a->state == SHUFFLE_NODE_PRESENT) {
        a->state = SHUFFLE_NODE_MISSING;
        a->grace_ms = st->now_ms < a->since_ms + STEADY_MS ? a->grace_ms : 0;
        a->since_ms = st->now_ms;
    }
    if (a->state == SHUFFLE_NODE_LEFT_OUT) {
        report_sinks(st, node->id, a); /* The first report may have gone to a former leader. */
    }
    if (a->state != SHUFFLE_NODE_MISSING || shuffle_cut_is_undecided(&st->commit->cut)) {
        return;
    }
    if (node->live && st->now_ms < a->since_ms + a->grace_ms) {
        shuffle_streams_arm(st, a->since_ms + a->grace_ms);
        return;
    }
    report_sinks(st, node->id, a);
    a->state = SHUFFLE_NODE_LEFT_OUT;
    a->grace_ms = MIN(MAX(2 * a->grace_ms, GRACE_MIN_MS), GRACE_MAX_MS);
    evict_sinks(st, node->id);
    st->commit->checked_ms = 0;
}

/* The evicted sink's successor is told when it is clear that an absent source will not return. */
static void review_absent_source(struct shuffle_streams *st, struct shuffle_instream *in)
{
    const struct shuffle_stage *stage = shuffle_stage_find(st, bytes_text(in->stage));
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, in->source.node);

    if (!shuffle_members_has_restarted(&st->members, in->source.node, in->source.generation) &&
            !shuffle_streams_has_lost_node(st, in->source.node)) {
        in->is_source_absent = entry == NULL || entry->absence.state != SHUFFLE_NODE_PRESENT;
    } else if (stage != NULL && stage->sink != NULL && is_endless(stage->sink) &&
               stage->sink->placement.packed != NULL) {
        in->is_source_absent = false;
        in->received_records = in->committed_records;
        shuffle_sink_notify_lost(st, stage->sink, in, "");
    }
}

void shuffle_absence_review(struct shuffle_streams *st)
{
    for (size_t i = 0; i < st->members.count; i++) {
        review_member(st, &st->members.items[i]);
    }
    for (struct shuffle_instream *in = st->ended; in != NULL; in = in->next) {
        if (in->is_source_absent) {
            review_absent_source(st, in);
        }
    }
}
