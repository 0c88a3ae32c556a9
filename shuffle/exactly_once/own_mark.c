#include "shuffle/exactly_once/own_mark.h"

#include "base/hash.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/sink_streams.h"
#include "shuffle/exactly_once/commit_cut.h"

/* The mark's number is a hash, so that it matches no real cut. If the client crashes and later asks
 * for its outcome, the answer is "aborted" once the epoch is decided. */
bool shuffle_own_mark_send(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const uint64_t parts[] = {st->options.id, st->options.generation, sink->number,
            sink->output.delivered_records, st->now_ms};
    const struct shuffle_wire_mark mark = {.records_before = sink->output.delivered_records,
            .cut_id = hash_words(parts, 5),
            .epoch = st->commit->cut.epoch + 1};

    if (st->is_fenced || sink->own_mark != 0 || sink->cut.echoes.count > 0 ||
            sink->cut.outcomes.count > 0 || sink->cut.state != SHUFFLE_SINK_CUT_NONE) {
        return false;
    }
    sink->own_mark = mark.cut_id;
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        in->exactly_once.is_end_marked = in->state == SHUFFLE_IN_DRAINED;
    }
    shuffle_cut_send_mark(st, sink, &mark);
    return true;
}

bool shuffle_own_mark_on_echo(
        struct shuffle_streams *st, struct shuffle_sink *sink, const struct shuffle_wire_mark *mark)
{
    const struct shuffle_wire_outcome aborted = {.cut_id = mark->cut_id,
            .epoch = mark->epoch,
            .code = SHUFFLE_OUTCOME_ABORTED,
            .text = bytes_text("this checkpoint only flushed the sink's records to disk")};

    if (sink->own_mark == 0 || mark->cut_id != sink->own_mark) {
        return false;
    }
    sink->own_mark = 0;
    (void)shuffle_cut_notify_sink(st, sink, &aborted, false);
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->exactly_once.is_end_marked) {
            in->exactly_once.is_published = true;
            shuffle_sink_wake_stream(in);
        }
    }
    return true;
}
