/* The marks of checkpoints in incoming streams, including the marks of cuts that are not announced
 * yet. */
#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/text/format.h"
#include "shuffle/barriers/barriers.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/sources_sinks/timeout.h"
#include "shuffle/tables/cut.h"

/* ---- early cuts ---- */

void shuffle_barriers_remove_early(struct shuffle_barriers *b, uint64_t cut_id)
{
    size_t kept = 0;

    for (size_t i = 0; i < b->early_count; i++) {
        if (b->early[i].cut_id != cut_id) {
            b->early[kept++] = b->early[i];
        }
    }
    b->early_count = kept;
}

/* Gives up an early cut. Its parked records are released, and its later marks are ignored. */
static void discard_early_cut(struct shuffle_streams *st, uint64_t cut_id)
{
    struct shuffle_barriers *b = st->barriers;

    shuffle_barriers_remove_early(b, cut_id);
    shuffle_cut_unmark(st, &b->cut, cut_id);
    shuffle_cut_add_finished(&b->cut, &(struct shuffle_cut_finished){.cut_id = cut_id});
    b->discarded++;
}

void shuffle_barriers_expire(struct shuffle_streams *st)
{
    const struct shuffle_barriers *b = st->barriers;

    while (b->early_count > 0 &&
            shuffle_timeout_has_expired(st, b->early[0].since_ms + st->options.align_timeout_ms)) {
        discard_early_cut(st, b->early[0].cut_id);
    }
}

struct shuffle_early_cut *shuffle_barriers_find_or_add_early(
        struct shuffle_streams *st, uint64_t cut_id, uint64_t node)
{
    struct shuffle_barriers *b = st->barriers;
    size_t at = 0;

    while (at < b->early_count && b->early[at].node != node) {
        at++;
    }
    if (at < b->early_count && b->early[at].cut_id == cut_id) {
        return &b->early[at];
    }
    if (at < b->early_count) {
        discard_early_cut(st, b->early[at].cut_id);
    }
    b->early = array_grow(b->early, b->early_count, sizeof(*b->early));
    b->early[b->early_count++] =
            (struct shuffle_early_cut){.cut_id = cut_id, .node = node, .since_ms = st->now_ms};
    shuffle_streams_arm(st, b->early[0].since_ms + st->options.align_timeout_ms);
    return &b->early[b->early_count - 1];
}

void shuffle_barriers_fail_cut(
        struct shuffle_streams *st, uint64_t cut_id, uint64_t node, const char *text)
{
    const struct shuffle_cut *cut = &st->barriers->cut;
    struct shuffle_early_cut *early;

    if (shuffle_cut_is_current(cut, cut_id)) {
        shuffle_barriers_fail(st, node, "%s", text);
    } else if (shuffle_cut_find_finished(cut, cut_id) == NULL) {
        early = shuffle_barriers_find_or_add_early(st, cut_id, node);
        if (early->failure[0] == '\0') { /* the first failure is the cause of later ones */
            (void)snprintf(early->failure, sizeof(early->failure), "%s", text);
        }
    }
}

/* ---- marks ---- */

/* Fails the cut and the stream, because the mark counts `next` records whereas this node counts
 * `found`. `what` follows `found` in the message, as in "7 have already arrived". Always returns
 * false. */
static bool reject_mark(struct shuffle_streams *st, struct shuffle_instream *in, uint64_t cut_id,
        uint64_t next, uint64_t found, const char *what)
{
    char marked[FORMAT_TEXT_BYTES];
    char expected[FORMAT_TEXT_BYTES];
    char text[SHUFFLE_CUT_TEXT_BYTES];

    (void)snprintf(text, sizeof(text),
            "source %" PRIu32 " of node %" PRIu64
            " placed the checkpoint after %s records of stage %s, but %s %s",
            in->source.number, in->source.node, format_count(next, marked), in->stage,
            format_count(found, expected), what);
    shuffle_barriers_fail_cut(st, cut_id, in->source.node, text);
    shuffle_instream_abort(st, in, text);
    return false;
}

/* Returns false, and fails the stream, if the mark contradicts earlier frames. */
static bool check_mark(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_mark *mark)
{
    uint64_t cut_id = mark->cut_id;

    if (in->mark.cut_id == cut_id) {
        return in->mark.records_before == mark->records_before ||
               reject_mark(st, in, cut_id, mark->records_before, in->mark.records_before,
                       "were reported earlier");
    }
    if (mark->records_before < in->received_records) {
        return reject_mark(
                st, in, cut_id, mark->records_before, in->received_records, "have already arrived");
    }
    return !in->has_end || mark->records_before <= in->total_records ||
           reject_mark(
                   st, in, cut_id, mark->records_before, in->total_records, "were sent in total");
}

/* A new mark replaces the stream's previous one. If the previous mark still parks records, its cut
 * can no longer complete, and is failed or discarded. */
void shuffle_barriers_on_mark(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_mark *mark)
{
    const struct shuffle_cut *cut = &st->barriers->cut;
    bool is_current = shuffle_cut_is_current(cut, mark->cut_id);

    if (mark->cut_id == 0 || shuffle_cut_find_finished(cut, mark->cut_id) != NULL ||
            (is_current && cut->phase != SHUFFLE_PHASE_ALIGNING) || !check_mark(st, in, mark) ||
            in->mark.cut_id == mark->cut_id) {
        return; /* The mark is late or repeated. */
    }
    if (!is_current) {
        (void)shuffle_barriers_find_or_add_early(st, mark->cut_id, in->source.node);
    }
    if (in->park_at != UINT64_MAX && shuffle_cut_is_current(cut, in->mark.cut_id)) {
        shuffle_barriers_fail(st, in->source.node,
                "node %" PRIu64 " has started another checkpoint", in->source.node);
    } else if (in->park_at != UINT64_MAX) {
        discard_early_cut(st, in->mark.cut_id);
    }
    shuffle_cut_park_after_mark(in, mark);
}

/* True if the stream ended normally, so that its DONE is on the way to the source. */
static bool is_done(
        const struct shuffle_streams *st, uint64_t node, const struct shuffle_wire_mark *mark)
{
    const struct shuffle_instream *in = st->ended;

    while (in != NULL && !(in->source.node == node && in->number == mark->stream)) {
        in = in->next;
    }
    return in != NULL && in->state == SHUFFLE_IN_DONE && mark->records_before <= in->acked_records;
}

void shuffle_barriers_on_stray_mark(
        struct shuffle_streams *st, uint64_t node, const struct shuffle_wire_mark *mark)
{
    const struct shuffle_cut *cut = &st->barriers->cut;
    char text[SHUFFLE_CUT_TEXT_BYTES];

    if ((mark->flags & (SHUFFLE_FLAG_DRAIN | SHUFFLE_FLAG_COMMIT)) != 0 ||
            mark->records_before == 0 || is_done(st, node, mark) ||
            (shuffle_cut_is_current(cut, mark->cut_id) && cut->phase != SHUFFLE_PHASE_ALIGNING)) {
        return; /* No record before the cut was lost. */
    }
    (void)snprintf(text, sizeof(text),
            "node %" PRIu64 " sent a barrier for a source that had already ended here", node);
    shuffle_barriers_fail_cut(st, mark->cut_id, node, text);
}

bool shuffle_barriers_on_stream_end(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t next)
{
    return in->park_at == UINT64_MAX || next >= in->mark.records_before ||
           reject_mark(
                   st, in, in->mark.cut_id, in->mark.records_before, next, "were sent in total");
}
