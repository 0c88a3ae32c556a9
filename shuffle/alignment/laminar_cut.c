#include "shuffle/alignment/laminar_cut.h"

#include "shuffle/alignment/alignment.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/send.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/cut.h"

/* ---- links ---- */

static uint64_t bytes_in(const struct block_list *list)
{
    uint64_t bytes = 0;

    for (const struct block *b = list->head; b != NULL; b = b->next) {
        bytes += b->size;
    }
    return bytes;
}

/* Stops (`on`) or resumes reading the link. */
static void set_held(struct shuffle_streams *st, struct shuffle_laminar_link *link, bool on)
{
    const struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_LINK_HOLD, .link = link->link, .is_paused = on};

    if (link->has_barrier != on && link->link != 0) {
        shuffle_streams_emit(st, &action);
    }
    link->has_barrier = on;
}

/* Resumes reading a link that was held after its barrier, and moves the records that arrived after
 * the barrier to the common queue. */
static void release_link(struct shuffle_streams *st, struct shuffle_laminar_link *link)
{
    set_held(st, link, false);
    st->laminar->held_bytes -= bytes_in(&link->after_cut);
    block_list_move(shuffle_laminar_open_queue(st->laminar), &link->after_cut);
}

/* True if the link is held because the Barrier of this cut has arrived on it. */
static bool has_barrier_of(const struct shuffle_laminar_link *link, const struct shuffle_cut *cut)
{
    return link->has_barrier && link->cut_id == cut->announced && link->epoch == cut->epoch;
}

static bool is_held_for_current_cut(
        const struct shuffle_streams *st, const struct shuffle_laminar_link *link)
{
    return st->alignment->cut.phase != SHUFFLE_PHASE_NONE &&
           has_barrier_of(link, &st->alignment->cut);
}

/* If the link holds records after the announced cut's barrier, its entry stays until the node is
 * aligned. */
void shuffle_laminar_on_link_down(struct shuffle_streams *st, uint32_t link)
{
    struct shuffle_laminar *laminar = st->laminar;
    struct shuffle_laminar_link *gone = shuffle_laminar_find_link(laminar, link);

    if (gone == NULL) {
        return;
    }
    gone->link = 0;
    gone->has_data = false;
    if (!is_held_for_current_cut(st, gone)) {
        release_link(st, gone);
        *gone = laminar->links[--laminar->links_count];
    }
}

/* ---- barriers ---- */

/* True if the barrier belongs to a finished cut. An aborted cut usually does not count, because a
 * LaminarDB leader may announce the same number again. It does count if it was announced under its
 * own cut id, which is never reused. */
static bool is_finished(
        const struct shuffle_streams *st, const struct shuffle_wire_barrier *barrier)
{
    const struct shuffle_cut *cut = &st->alignment->cut;

    for (size_t i = 0; i < SHUFFLE_CUT_FINISHED_MAX && i < cut->finished_count; i++) {
        const struct shuffle_cut_finished *f = &cut->finished[i];

        if (f->announced == barrier->cut_id && f->epoch == barrier->epoch &&
                (f->is_committed || f->cut_id == f->announced)) {
            return true;
        }
    }
    return false;
}

void shuffle_laminar_on_barrier(struct shuffle_streams *st, uint32_t link, uint64_t node,
        const struct shuffle_wire_barrier *barrier)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    bool is_current = cut->phase != SHUFFLE_PHASE_NONE && barrier->cut_id == cut->announced &&
                      barrier->epoch == cut->epoch;
    struct shuffle_laminar_link *from;

    if (is_finished(st, barrier) || (is_current && cut->phase != SHUFFLE_PHASE_ALIGNING)) {
        return; /* The barrier is too late, because its cut is aligned or finished. */
    }
    from = shuffle_laminar_link_of(st->laminar, link, node);
    release_link(st, from); /* If it is held, the node has abandoned the earlier checkpoint. */
    from->cut_id = barrier->cut_id;
    from->epoch = barrier->epoch;
    from->since_ms = st->now_ms;
    set_held(st, from, true);
    shuffle_streams_arm(st, st->now_ms + st->options.align_timeout_ms);
}

void shuffle_laminar_expire(struct shuffle_streams *st)
{
    for (size_t i = 0; i < st->laminar->links_count; i++) {
        struct shuffle_laminar_link *link = &st->laminar->links[i];

        if (link->has_barrier && !is_held_for_current_cut(st, link) &&
                shuffle_streams_has_expired(st, link->since_ms + st->options.align_timeout_ms)) {
            release_link(st, link);
        }
    }
}

/* ---- the cut ---- */

void shuffle_laminar_release(struct shuffle_streams *st, bool announced, bool others)
{
    struct shuffle_laminar *laminar = st->laminar;
    size_t kept = 0;

    for (size_t i = 0; i < laminar->links_count; i++) {
        struct shuffle_laminar_link *link = &laminar->links[i];

        if (link->has_barrier && (has_barrier_of(link, &st->alignment->cut) ? announced : others)) {
            release_link(st, link);
        }
        if (link->link != 0 || link->has_barrier) {
            laminar->links[kept++] = *link;
        }
    }
    laminar->links_count = kept;
}

void shuffle_laminar_mark_sources(struct shuffle_streams *st)
{
    struct shuffle_laminar *laminar = st->laminar;

    for (size_t i = 0; i < laminar->sources_count; i++) {
        struct shuffle_laminar_source *source = &laminar->sources[i];

        shuffle_notify_mark(st, source->client,
                shuffle_cut_make_mark(&st->alignment->cut, source->sent_records),
                &source->outcomes);
    }
}

const struct shuffle_laminar_link *shuffle_laminar_next_blocker(
        const struct shuffle_streams *st, const struct shuffle_laminar_link *after)
{
    const struct shuffle_laminar *laminar = st->laminar;
    size_t i = after == NULL ? 0 : (size_t)(after - laminar->links) + 1;

    for (; i < laminar->links_count; i++) {
        const struct shuffle_laminar_link *link = &laminar->links[i];
        const struct shuffle_alignment_remote *remote =
                shuffle_alignment_find_remote(st, link->node);

        if (remote != NULL && !remote->speaks_weft && link->has_data &&
                !has_barrier_of(link, &st->alignment->cut)) {
            return link;
        }
    }
    return NULL;
}

uint64_t shuffle_laminar_count_parked_bytes(const struct shuffle_streams *st)
{
    return st->laminar->held_bytes + bytes_in(&st->laminar->after_cut);
}
