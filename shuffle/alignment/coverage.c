/* Decides whether a checkpoint covers the records of a source. See coverage.h. */
#include "shuffle/alignment/coverage.h"

#include <inttypes.h>
#include <stdio.h>

#include "shuffle/alignment/alignment.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/sources_sinks/open_send.h"

/* True if the stream's sink is sent the MARK of the current checkpoint. A stream that has ended
 * carries no mark, but a participant marks every sink that is still attached. */
static bool is_sink_marked(const struct shuffle_streams *st, const struct shuffle_outstream *out)
{
    struct shuffle_wire_sinks present;

    if (out->cut_mark != SHUFFLE_CUT_MARK_NONE) {
        return true;
    }
    if (!shuffle_alignment_includes(st, out->sink.node)) {
        return false;
    }
    present = shuffle_open_send_list_sinks(
            st, bytes_text(out->source->stage->name), &(struct shuffle_excluded){.count = 0});
    return shuffle_wire_has_sink(&present, &out->sink);
}

/* True if the current checkpoint needs the stream's sink, but that sink takes no part. */
static bool is_sink_missing(const struct shuffle_streams *st, const struct shuffle_outstream *out)
{
    return out->records_before_cut > 0 && (!out->is_leaving || out->is_uncovered) &&
           !is_sink_marked(st, out);
}

void shuffle_coverage_on_cut(struct shuffle_streams *st)
{
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            if (!s->mode->is_exactly_once && is_sink_missing(st, s->streams[i])) {
                shuffle_pending_outcomes_add(&s->uncovered_by, st->alignment->cut.cut_id);
                s->missing_node = s->streams[i]->sink.node;
                break;
            }
        }
    }
}

void shuffle_coverage_notify_source(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_outcome *outcome, bool is_for_all)
{
    bool is_committed = outcome->code == SHUFFLE_OUTCOME_COMMITTED;
    bool is_uncovered = shuffle_pending_outcomes_take(
            &source->uncovered_by, outcome->cut_id, outcome->code != SHUFFLE_OUTCOME_UNKNOWN);
    struct shuffle_wire_outcome reported = *outcome;
    char reason[SHUFFLE_REASON_BYTES];

    if (is_committed && shuffle_cut_is_current(&st->alignment->cut, outcome->cut_id)) {
        for (size_t i = 0; i < source->streams_count; i++) {
            source->streams[i]->is_uncovered = is_sink_missing(st, source->streams[i]);
        }
    }
    if (is_committed && shuffle_source_is_uncut(source)) {
        reported.code = SHUFFLE_OUTCOME_ABORTED;
        reported.text = bytes_text("this source sends to a peer, and checkpoints do not cover the "
                                   "records of peers; finish the source to confirm its records");
    } else if (is_committed && is_uncovered) {
        (void)snprintf(reason, sizeof(reason),
                "the checkpoint was committed without the sink of %s on node %" PRIu64
                ", which has records of this source; try again when that node takes part, or "
                "open a new source if that sink has exited",
                source->stage->name, source->missing_node);
        reported.code = SHUFFLE_OUTCOME_ABORTED;
        reported.text = bytes_text(reason);
    }
    (void)shuffle_cut_notify_source(st, source, &reported, is_for_all);
}
