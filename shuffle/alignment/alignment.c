/* The cut of a checkpoint: beginning it, collecting its marks, exchanging Barriers with the other
 * participants, and applying its outcome. alignment.h and shuffle/tables/cut.h describe the
 * protocol. */
#include "shuffle/alignment/alignment.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "shuffle/alignment/coverage.h"
#include "shuffle/alignment/laminar_cut.h"
#include "shuffle/alignment/rotate.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/route.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/sources_sinks/open_accept.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/cut.h"
#include "shuffle/tables/member_table.h"
#include "shuffle/tables/stage_set.h"

enum {
    BARRIER_RETRY_MS = 200,
};

void shuffle_alignment_close(struct shuffle_alignment *b)
{
    shuffle_cut_close(&b->cut);
    free(b->remotes);
    free(b->early);
    free(b->blockers);
    *b = (struct shuffle_alignment){0};
}

struct shuffle_alignment_remote *shuffle_alignment_find_remote(
        const struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_alignment *b = st->alignment;

    return sort_find_id(b->remotes, b->remotes_count, sizeof(*b->remotes), node);
}

bool shuffle_alignment_includes(const struct shuffle_streams *st, uint64_t node)
{
    return node == st->options.id || shuffle_alignment_find_remote(st, node) != NULL;
}

/* True if checkpoints mark the streams of this source. */
static bool is_cut(const struct shuffle_source *source)
{
    return !source->mode->is_exactly_once && !shuffle_source_is_uncut(source);
}

/* ---- events and failures ---- */

/* Reports the progress of the cut to the node. */
static void emit(
        struct shuffle_streams *st, enum shuffle_cut_event event, uint64_t node, const char *text)
{
    struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_CUT,
            .barrier = {.cut_id = st->alignment->cut.cut_id, .epoch = st->alignment->cut.epoch},
            .event = event,
            .node = node,
            .text = bytes_text(text)};

    shuffle_streams_emit(st, &action);
}

void shuffle_alignment_fail(struct shuffle_streams *st, uint64_t node, const char *format, ...)
{
    char text[SHUFFLE_CUT_TEXT_BYTES];
    va_list args;

    if (!shuffle_cut_is_running(&st->alignment->cut)) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    st->alignment->cut.phase = SHUFFLE_PHASE_FAILED;
    shuffle_streams_request_turn(st);
    emit(st, SHUFFLE_CUT_FAILED, node, text);
}

/* ---- early cuts ---- */

static void remove_early(struct shuffle_alignment *b, uint64_t cut_id)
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
    struct shuffle_alignment *b = st->alignment;

    remove_early(b, cut_id);
    shuffle_cut_unmark(st, &b->cut, cut_id);
    shuffle_cut_add_finished(&b->cut, &(struct shuffle_cut_finished){.cut_id = cut_id});
    b->discarded++;
}

void shuffle_alignment_expire(struct shuffle_streams *st)
{
    const struct shuffle_alignment *b = st->alignment;

    while (b->early_count > 0 &&
            shuffle_streams_has_expired(st, b->early[0].since_ms + st->options.align_timeout_ms)) {
        discard_early_cut(st, b->early[0].cut_id);
    }
}

/* Returns the record of what the node has sent for an unannounced cut, and creates it if necessary.
 * Any other early cut of that node is discarded. */
static struct shuffle_early_cut *find_or_add_early(
        struct shuffle_streams *st, uint64_t cut_id, uint64_t node)
{
    struct shuffle_alignment *b = st->alignment;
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
    *ARRAY_PUSH(b->early, b->early_count) =
            (struct shuffle_early_cut){.cut_id = cut_id, .node = node, .since_ms = st->now_ms};
    shuffle_streams_arm(st, b->early[0].since_ms + st->options.align_timeout_ms);
    return &b->early[b->early_count - 1];
}

void shuffle_alignment_fail_cut(
        struct shuffle_streams *st, uint64_t cut_id, uint64_t node, const char *text)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    struct shuffle_early_cut *early;

    if (shuffle_cut_is_current(cut, cut_id)) {
        shuffle_alignment_fail(st, node, "%s", text);
    } else if (shuffle_cut_find_finished(cut, cut_id) == NULL) {
        early = find_or_add_early(st, cut_id, node);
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
    shuffle_alignment_fail_cut(st, cut_id, in->source.node, text);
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
void shuffle_alignment_on_mark(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_mark *mark)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    bool is_current = shuffle_cut_is_current(cut, mark->cut_id);

    if (mark->cut_id == 0 || shuffle_cut_find_finished(cut, mark->cut_id) != NULL ||
            (is_current && cut->phase != SHUFFLE_PHASE_ALIGNING) || !check_mark(st, in, mark) ||
            in->mark.cut_id == mark->cut_id) {
        return; /* The mark is late or repeated. */
    }
    if (!is_current) {
        (void)find_or_add_early(st, mark->cut_id, in->source.node);
    }
    if (in->park_at != UINT64_MAX && shuffle_cut_is_current(cut, in->mark.cut_id)) {
        shuffle_alignment_fail(st, in->source.node,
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

void shuffle_alignment_on_stray_mark(
        struct shuffle_streams *st, uint64_t node, const struct shuffle_wire_mark *mark)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    char text[SHUFFLE_CUT_TEXT_BYTES];

    if ((mark->flags & (SHUFFLE_FLAG_DRAIN | SHUFFLE_FLAG_COMMIT)) != 0 ||
            mark->records_before == 0 || is_done(st, node, mark) ||
            (shuffle_cut_is_current(cut, mark->cut_id) && cut->phase != SHUFFLE_PHASE_ALIGNING)) {
        return; /* No record before the cut was lost. */
    }
    (void)snprintf(text, sizeof(text),
            "node %" PRIu64 " sent a barrier for a source that had already ended here", node);
    shuffle_alignment_fail_cut(st, mark->cut_id, node, text);
}

bool shuffle_alignment_on_stream_end(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t next)
{
    return in->park_at == UINT64_MAX || next >= in->mark.records_before ||
           reject_mark(
                   st, in, in->mark.cut_id, in->mark.records_before, next, "were sent in total");
}

/* ---- the end ---- */

/* Ends the cut, and releases the records that it has parked at the sinks. */
static void end_cut(struct shuffle_streams *st, bool is_committed)
{
    shuffle_cut_end(st, &st->alignment->cut, is_committed);
    shuffle_laminar_unpark(st->laminar);
    shuffle_laminar_release(st, true, false);
    st->alignment->remotes_count = 0;
}

/* Resumes the sources and the OPENs that were waiting for the cut to end. */
static void release_cut(struct shuffle_streams *st)
{
    shuffle_cut_release_sources(st, &st->alignment->cut);
    shuffle_open_accept_resume(st);
}

void shuffle_alignment_clear_failed(struct shuffle_streams *st)
{
    if (st->alignment->cut.phase == SHUFFLE_PHASE_FAILED) {
        end_cut(st, false);
        release_cut(st);
    }
}

/* ---- nodes that take no part ---- */

/* True if this node saw that generation alive and then declared it dead. */
static bool has_died(const struct shuffle_members *m, uint64_t id, uint64_t generation)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(m, id);

    return entry != NULL && entry->is_member && !entry->facts.live &&
           entry->facts.generation == generation && entry->last_live_generation == generation;
}

/* True if the leader should have listed the node in the order, but did not. It is correct to omit a
 * node that this node has also declared dead. */
static bool is_unlisted(const struct shuffle_streams *st, const struct shuffle_cut_order *order,
        uint64_t node, uint64_t generation)
{
    return !array_has_u64(order->excluded, order->excluded_count, node) &&
           !shuffle_alignment_includes(st, node) && !has_died(&st->members, node, generation);
}

/* Returns a node that has a connected stream here although the order neither lists nor excludes it,
 * and that is not known to be dead. Returns 0 if there is none. */
static uint64_t find_unlisted(struct shuffle_streams *st, const struct shuffle_cut_order *order)
{
    const struct shuffle_instream *in = NULL;

    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            const struct shuffle_outstream *out = s->streams[i];

            if (out->state == SHUFFLE_OUT_OPEN && is_cut(s) &&
                    is_unlisted(st, order, out->sink.node, out->sink.generation)) {
                return out->sink.node;
            }
        }
    }
    while ((in = shuffle_cut_next_stream(st, &st->alignment->cut, in)) != NULL) {
        if (in->state == SHUFFLE_IN_OPEN && in->link != 0 &&
                is_unlisted(st, order, in->source.node, in->source.generation)) {
            return in->source.node;
        }
    }
    return 0;
}

/* Fails the source if a node that takes no part in the cut has not acknowledged all of the source's
 * records. */
static void check_acked(struct shuffle_streams *st, struct shuffle_source *source)
{
    for (size_t i = 0; i < source->streams_count; i++) {
        struct shuffle_outstream *out = source->streams[i];

        if (!shuffle_alignment_includes(st, out->sink.node) &&
                out->acked_records < out->records_before_cut) {
            shuffle_source_fail_excluded(st, out);
            return;
        }
    }
}

/* Ends the streams from Weft nodes that take no part in the cut, and fails the sources that have
 * unacknowledged records for such a node. This runs before any stream is marked. */
static void drop_unlisted(struct shuffle_streams *st)
{
    struct shuffle_instream *in = NULL;
    struct shuffle_source *next;

    while ((in = shuffle_cut_next_stream(st, &st->alignment->cut, in)) != NULL) {
        if (in->state == SHUFFLE_IN_OPEN && !shuffle_alignment_includes(st, in->source.node)) {
            shuffle_instream_abort(st, in, "its node was excluded from a checkpoint");
        }
    }
    for (struct shuffle_source *s = st->sources; s != NULL; s = next) {
        next = s->next;
        if (is_cut(s)) {
            (void)shuffle_route_cut(s);
            check_acked(st, s);
        }
    }
}

/* ---- our Barriers ---- */

/* Finds the nodes that cannot be sent our Barrier yet, because a stream to them has not sent its
 * MARK. */
static void find_blocked(struct shuffle_streams *st)
{
    struct shuffle_alignment *b = st->alignment;

    for (size_t i = 0; i < b->remotes_count; i++) {
        b->remotes[i].is_blocked = false;
    }
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            struct shuffle_alignment_remote *remote =
                    shuffle_alignment_find_remote(st, s->streams[i]->sink.node);

            if (remote != NULL && is_cut(s) && shuffle_outstream_owes_mark(s->streams[i])) {
                remote->is_blocked = true;
            }
        }
    }
}

/* Sends our Barrier to the node. LaminarDB nodes know the cut by a different number. */
static void send_barrier(struct shuffle_streams *st, const struct shuffle_alignment_remote *remote)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    const struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_BARRIER,
            .node = remote->id,
            .barrier = {.cut_id = remote->speaks_weft ? cut->cut_id : cut->announced,
                    .epoch = cut->epoch}};

    shuffle_streams_emit(st, &action);
}

/* Sends our due Barriers. Each must follow all our MARKs to the same node. */
static void send_barriers(struct shuffle_streams *st)
{
    struct shuffle_alignment *b = st->alignment;

    if (!b->has_due || b->has_failed_source || !shuffle_streams_has_expired(st, b->retry_ms)) {
        return;
    }
    find_blocked(st);
    b->has_due = false;
    for (size_t i = 0; i < b->remotes_count; i++) {
        struct shuffle_alignment_remote *remote = &b->remotes[i];

        if (remote->is_due && !remote->is_blocked) {
            remote->is_due = false;
            send_barrier(st, remote);
        }
        b->has_due = b->has_due || remote->is_due;
    }
    if (!b->has_due && !b->is_marked) {
        b->is_marked = true;
        emit(st, SHUFFLE_CUT_MARKED, 0, "");
    }
}

/* ---- the beginning ---- */

/* Sets up the cut and its list of nodes from the leader's order. */
static void copy_order(struct shuffle_alignment *b, const struct shuffle_cut_order *order)
{
    b->cut.cut_id = order->cut_id;
    b->cut.announced = order->announced;
    b->cut.epoch = order->epoch;
    stage_set_assign(&b->cut.moved_stages, order->rotate, order->rotate_count);
    b->is_marked = false;
    b->has_due = true;
    b->has_failed_source = false;
    b->retry_ms = 0;
    b->remotes_count = order->members_count;
    b->remotes = xrealloc(b->remotes, (b->remotes_count + 1) * sizeof(*b->remotes));
    for (size_t i = 0; i < order->members_count; i++) {
        assert(i == 0 || order->members[i - 1].id < order->members[i].id);
        b->remotes[i] = (struct shuffle_alignment_remote){.id = order->members[i].id,
                .speaks_weft = order->members[i].speaks_weft,
                .is_due = true};
    }
}

/* Applies the Barriers and the failure that arrived before Prepare. */
static void apply_early(struct shuffle_streams *st)
{
    struct shuffle_alignment *b = st->alignment;

    for (size_t i = 0; i < b->early_count; i++) {
        const struct shuffle_early_cut *early = &b->early[i];
        struct shuffle_alignment_remote *remote = shuffle_alignment_find_remote(st, early->node);

        if (early->cut_id != b->cut.cut_id) {
            continue;
        }
        if (remote != NULL) {
            remote->has_barrier = early->has_barrier;
        }
        if (early->failure[0] != '\0') {
            shuffle_alignment_fail(st, early->node, "%s", early->failure);
        }
    }
    remove_early(b, b->cut.cut_id);
}

void shuffle_streams_begin_checkpoint_cut(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_order *order)
{
    struct shuffle_cut *cut = &st->alignment->cut;
    bool is_late = shuffle_cut_find_finished(cut, order->cut_id) != NULL;
    uint64_t unlisted;

    assert(order->cut_id != 0); /* 0 is reserved to mean "no mark" */
    shuffle_streams_enter(st, now_ms);
    if (shuffle_cut_is_current(cut, order->cut_id)) {
        return; /* The leader has repeated its Prepare. */
    }
    if (cut->phase != SHUFFLE_PHASE_NONE) {
        end_cut(st, false);
        shuffle_cut_release_sources(st, cut);
    }
    copy_order(st->alignment, order);
    unlisted = order->is_exact ? find_unlisted(st, order) : 0;
    if (unlisted == 0) {
        drop_unlisted(st);
    }
    cut->phase = SHUFFLE_PHASE_ALIGNING;
    if (unlisted != 0) {
        shuffle_alignment_fail(st, unlisted,
                "node %" PRIu64
                " exchanges records with this node, but the leader does not know it yet",
                unlisted);
    }
    shuffle_laminar_release(st, false, true);
    apply_early(st);
    if (is_late) {
        shuffle_alignment_fail(st, 0,
                "barriers of this checkpoint arrived before the leader's announcement, and were "
                "discarded");
    }
    if (shuffle_cut_is_running(cut)) {
        (void)shuffle_cut_mark_sources(st, cut);
        shuffle_coverage_on_cut(st);
        shuffle_laminar_mark_sources(st);
        send_barriers(st);
    }
    shuffle_open_accept_resume(st);
    shuffle_streams_request_turn(st);
}

/* ---- the Barriers of others ---- */

void shuffle_streams_on_barrier(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t node, bool speaks_weft, const struct shuffle_wire_barrier *barrier)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    struct shuffle_alignment_remote *listed;

    shuffle_streams_enter(st, now_ms);
    if (!speaks_weft) {
        shuffle_laminar_on_barrier(st, link, node, barrier);
        return;
    }
    if (shuffle_cut_is_current(cut, barrier->cut_id)) {
        listed = shuffle_alignment_find_remote(st, node);
        if (listed != NULL) {
            listed->has_barrier = true;
        }
    } else if (shuffle_cut_find_finished(cut, barrier->cut_id) == NULL) {
        find_or_add_early(st, barrier->cut_id, node)->has_barrier = true;
    }
}

void shuffle_streams_on_barrier_sent(struct shuffle_streams *st, uint64_t now_ms, uint64_t node,
        uint64_t cut_id, int code, const char *text)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    const struct shuffle_alignment_remote *listed = shuffle_alignment_find_remote(st, node);

    shuffle_streams_enter(st, now_ms);
    if (code == 0 || listed == NULL ||
            cut_id != (listed->speaks_weft ? cut->cut_id : cut->announced)) {
        return;
    }
    shuffle_alignment_fail(
            st, node, "the barrier to node %" PRIu64 " was not sent: %s", node, text);
    if (shuffle_cut_is_undecided(&st->alignment->cut)) {
        /* The cut is WRITTEN, so it can no longer fail. */
        st->alignment->retry_ms = now_ms + BARRIER_RETRY_MS;
        shuffle_alignment_on_link_down(st, node);
    }
}

/* The streams repeat their MARKs on the next link, and the Barrier follows them. A source that has
 * failed since the cut was WRITTEN does not repeat its MARKs, so in that case the Barrier must not
 * be repeated either. */
void shuffle_alignment_on_link_down(struct shuffle_streams *st, uint64_t node)
{
    struct shuffle_alignment *b = st->alignment;
    struct shuffle_alignment_remote *listed = shuffle_alignment_find_remote(st, node);

    if (shuffle_cut_is_undecided(&b->cut) && listed != NULL && !b->has_failed_source) {
        listed->is_due = true;
        b->has_due = true;
        shuffle_streams_request_turn(st);
    }
}

/* ---- from phase to phase ---- */

/* True if all Barriers have arrived, and every incoming stream that needs a MARK has one. */
static bool is_aligned(const struct shuffle_streams *st)
{
    const struct shuffle_alignment *b = st->alignment;
    const struct shuffle_instream *in = NULL;

    for (size_t i = 0; i < b->remotes_count; i++) {
        if (b->remotes[i].speaks_weft && !b->remotes[i].has_barrier) {
            return false;
        }
    }
    while ((in = shuffle_cut_next_stream(st, &b->cut, in)) != NULL) {
        if (!shuffle_cut_is_aligned(&b->cut, in)) {
            return false;
        }
    }
    return shuffle_laminar_next_blocker(st, NULL) == NULL;
}

void shuffle_alignment_align(struct shuffle_streams *st)
{
    struct shuffle_alignment *b = st->alignment;

    if (!shuffle_cut_is_undecided(&b->cut)) {
        return;
    }
    send_barriers(st);
    if (b->cut.phase == SHUFFLE_PHASE_ALIGNING && b->is_marked && is_aligned(st)) {
        shuffle_programs_make_all_due(st);
        emit(st, SHUFFLE_CUT_ALIGNED, 0, "");
        shuffle_cut_begin_writing(st, &b->cut);
        shuffle_laminar_release(st, true, true);
    }
}

void shuffle_alignment_finish(struct shuffle_streams *st)
{
    struct shuffle_cut *cut = &st->alignment->cut;

    if (cut->phase == SHUFFLE_PHASE_WRITING && !st->alignment->has_due &&
            shuffle_cut_is_written(st, cut)) {
        cut->phase = SHUFFLE_PHASE_WRITTEN;
        emit(st, SHUFFLE_CUT_WRITTEN, 0, "");
    }
}

/* ---- the outcome ---- */

/* Sends the outcome to the clients that have the cut's MARK, or to all of them if `is_for_all` is
 * set. */
static void notify_clients(
        struct shuffle_streams *st, const struct shuffle_wire_outcome *outcome, bool is_for_all)
{
    struct shuffle_laminar *laminar = st->laminar;

    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        if (!s->mode->is_exactly_once && shuffle_source_is_established(s) && !s->is_handle) {
            shuffle_coverage_notify_source(st, s, outcome, is_for_all);
        }
    }
    for (struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        if (!s->mode->is_exactly_once && !shuffle_sink_is_handle(s)) {
            (void)shuffle_cut_notify_sink(st, s, outcome, is_for_all);
        }
    }
    for (size_t i = 0; i < laminar->sources_count; i++) {
        (void)shuffle_notify_outcome(
                st, laminar->sources[i].client, &laminar->sources[i].outcomes, outcome, is_for_all);
    }
}

/* Records an outcome that arrives before its Prepare, or for a second time. */
static void note_outcome(struct shuffle_streams *st, const struct shuffle_cut_outcome *outcome)
{
    struct shuffle_alignment *b = st->alignment;
    const struct shuffle_cut_finished *before = shuffle_cut_find_finished(&b->cut, outcome->cut_id);
    const struct shuffle_cut_finished finished = {.cut_id = outcome->cut_id,
            .announced = before == NULL ? 0 : before->announced,
            .epoch = outcome->epoch,
            .is_committed = outcome->code == SHUFFLE_OUTCOME_COMMITTED};

    remove_early(b, outcome->cut_id);
    shuffle_cut_unmark(st, &b->cut, outcome->cut_id);
    shuffle_cut_add_finished(&b->cut, &finished);
}

void shuffle_streams_apply_checkpoint_outcome(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_outcome *outcome)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    const struct shuffle_wire_outcome wire = {
            outcome->cut_id, outcome->epoch, (uint8_t)outcome->code, bytes_text(outcome->text)};
    bool is_current = shuffle_cut_is_current(cut, outcome->cut_id);
    bool is_new = !is_current && shuffle_cut_find_finished(cut, outcome->cut_id) == NULL;

    shuffle_streams_enter(st, now_ms);
    notify_clients(st, &wire, is_new);
    if (is_current) {
        end_cut(st, outcome->code == SHUFFLE_OUTCOME_COMMITTED);
    } else {
        note_outcome(st, outcome);
    }
    shuffle_rotate_on_outcome(st, outcome, is_current);
    if (cut->phase == SHUFFLE_PHASE_NONE) {
        release_cut(st);
    }
    shuffle_streams_request_turn(st);
}

/* ---- invariants ---- */

/* Asserts that the stream's mark belongs to a known cut, and that only a mark parks records. */
static void check_stream(const struct shuffle_streams *st, const struct shuffle_instream *in)
{
    const struct shuffle_alignment *b = st->alignment;
    uint64_t cut_id = in->mark.cut_id;

    assert(cut_id == 0 || cut_id == b->cut.cut_id ||
            array_find_id(b->early, b->early_count, sizeof(*b->early), cut_id) != NULL);
    assert(cut_id != 0 || in->park_at == UINT64_MAX);
}

/* Asserts that the source is neither held nor has marked streams, which requires a cut. */
static void check_unmarked(const struct shuffle_source *source)
{
    assert(!source->spill.is_held);
    for (size_t i = 0; i < source->streams_count; i++) {
        assert(source->streams[i]->cut_mark == SHUFFLE_CUT_MARK_NONE);
    }
}

void shuffle_alignment_check(const struct shuffle_streams *st)
{
    const struct shuffle_alignment *b = st->alignment;
    const struct shuffle_instream *in = NULL;

    for (size_t i = 0; i < b->early_count; i++) {
        uint64_t cut_id = b->early[i].cut_id;

        assert(i == 0 || b->early[i - 1].since_ms <= b->early[i].since_ms);
        assert(!shuffle_cut_is_current(&b->cut, cut_id));
        assert(shuffle_cut_find_finished(&b->cut, cut_id) == NULL);
    }
    for (size_t i = 1; i < b->remotes_count; i++) {
        assert(b->remotes[i - 1].id < b->remotes[i].id);
    }
    assert(st->deferred.count <= SHUFFLE_DEFERRED_MAX);
    assert(st->deferred.count == 0 || b->cut.phase != SHUFFLE_PHASE_NONE);
    while ((in = shuffle_cut_next_stream(st, &b->cut, in)) != NULL) {
        check_stream(st, in);
    }
    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        if (!s->mode->is_exactly_once && b->cut.phase == SHUFFLE_PHASE_NONE) {
            check_unmarked(s);
        }
    }
    for (const struct shuffle_sink *sink = st->sinks; sink != NULL; sink = sink->next) {
        assert(sink->mode->is_exactly_once || sink->cut.state == SHUFFLE_SINK_CUT_NONE ||
                b->cut.phase == SHUFFLE_PHASE_WRITING || b->cut.phase == SHUFFLE_PHASE_FAILED);
    }
}
