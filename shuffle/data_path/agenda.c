#include "shuffle/data_path/agenda.h"

#include "base/macros.h"
#include "shuffle/data_path/context.h"

void shuffle_agenda_init(struct shuffle_agenda *agenda)
{
    *agenda = (struct shuffle_agenda){.deadline_ms = UINT64_MAX};
    for (size_t i = 0; i < SHUFFLE_AGENDA_LISTS; i++) {
        ring_init(&agenda->lists[i]);
    }
}

bool shuffle_agenda_has(enum shuffle_agenda_list list, const struct shuffle_stage *stage)
{
    return stage->agenda.links[list].next != NULL;
}

void shuffle_agenda_add(
        struct shuffle_streams *st, enum shuffle_agenda_list list, struct shuffle_stage *stage)
{
    if (!shuffle_agenda_has(list, stage)) {
        ring_append(&st->agenda.lists[list], &stage->agenda.links[list]);
        st->agenda.counts[list]++;
    }
}

void shuffle_agenda_remove(
        struct shuffle_streams *st, enum shuffle_agenda_list list, struct shuffle_stage *stage)
{
    if (shuffle_agenda_has(list, stage)) {
        ring_remove(&stage->agenda.links[list]);
        st->agenda.counts[list]--;
    }
}

struct shuffle_stage *shuffle_agenda_next(const struct shuffle_streams *st,
        enum shuffle_agenda_list list, const struct shuffle_stage *after)
{
    const struct ring *head = &st->agenda.lists[list];
    struct ring *link = after == NULL ? head->next : after->agenda.links[list].next;

    return link == head ? NULL : RING_ITEM(link - list, shuffle_stage, agenda.links);
}

struct shuffle_stage *shuffle_agenda_pop(struct shuffle_streams *st, enum shuffle_agenda_list list)
{
    struct shuffle_stage *stage = shuffle_agenda_next(st, list, NULL);

    if (stage != NULL) {
        shuffle_agenda_remove(st, list, stage);
    }
    return stage;
}

/* ---- events ---- */

void shuffle_stage_wake(struct shuffle_streams *st, struct shuffle_stage *stage)
{
    st->agenda.has_skipped = true;
    if (stage != NULL) {
        shuffle_agenda_add(st, SHUFFLE_AGENDA_WOKEN, stage);
    }
}

void shuffle_stage_request_recheck(struct shuffle_streams *st, struct shuffle_stage *stage)
{
    st->agenda.has_skipped = true;
    if (stage != NULL) {
        shuffle_agenda_add(st, SHUFFLE_AGENDA_CHANGED, stage);
    }
}

/* ---- timers ---- */

uint64_t shuffle_stage_deadline_ms(const struct shuffle_stage *stage)
{
    return shuffle_agenda_has(SHUFFLE_AGENDA_TIMED, stage) ? stage->agenda.deadline_ms : UINT64_MAX;
}

void shuffle_stage_arm(struct shuffle_streams *st, struct shuffle_stage *stage, uint64_t at_ms)
{
    if (at_ms < shuffle_stage_deadline_ms(stage)) {
        shuffle_agenda_add(st, SHUFFLE_AGENDA_TIMED, stage);
        stage->agenda.deadline_ms = at_ms;
        st->agenda.deadline_ms = MIN(st->agenda.deadline_ms, at_ms);
    }
}

bool shuffle_stage_has_expired(
        struct shuffle_streams *st, struct shuffle_stage *stage, uint64_t at_ms)
{
    if (st->now_ms < at_ms) {
        shuffle_stage_arm(st, stage, at_ms);
    }
    return st->now_ms >= at_ms;
}
