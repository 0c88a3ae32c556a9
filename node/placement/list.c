/* Runs a list: asks every member for its sink of a stage, and derives the placement from the
 * answers. */
#include "node/placement/internal.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xmalloc.h"

enum {
    /* The longest random delay before a rejected list is retried. */
    REJECTED_MAX_MS = 50,
};

static struct placement_list *find_list(const struct placement *p, struct bytes stage)
{
    for (size_t i = 0; i < p->lists_count; i++) {
        if (bytes_equal_text(stage, p->lists[i].stage)) {
            return &p->lists[i];
        }
    }
    return NULL;
}

static struct placement_member *find_member(const struct placement_list *list, uint64_t id)
{
    for (size_t i = 0; i < list->members_count; i++) {
        if (list->members[i].id == id) {
            return &list->members[i];
        }
    }
    return NULL;
}

static void clear_in_force(struct placement_list *list)
{
    while (list->in_force_count > 0) {
        free((void *)(uintptr_t)list->in_force[--list->in_force_count].sinks.packed.data);
    }
}

void placement_list_close(struct placement_list *list)
{
    clear_in_force(list);
    free(list->members);
}

/* --- beginning --- */

/* Adds this node and all members that take part in placements. */
static void add_members(const struct placement *p, struct placement_list *list)
{
    const struct shuffle_members *m = p->members;
    bool is_own_put = false;

    list->members = xcalloc(m->count + 1, sizeof(*list->members));
    for (size_t i = 0; i <= m->count; i++) {
        const struct shuffle_member_entry *entry = i < m->count ? &m->items[i] : NULL;

        if (!is_own_put && (entry == NULL || entry->facts.id > p->options.id)) {
            list->members[list->members_count++].id = p->options.id;
            is_own_put = true;
        }
        if (entry != NULL && placement_is_asked(entry)) {
            struct placement_member *member = &list->members[list->members_count++];

            member->id = entry->facts.id;
            member->is_silent = placement_is_silent(p, member->id);
        }
    }
}

/* Starts the list again with a new ballot, which every member has to answer. */
static void restart(struct placement *p, struct placement_list *list, uint64_t begin_ms)
{
    list->ballot = ++p->ballot;
    list->due_ms = begin_ms;
    list->late_ms = begin_ms + PLACEMENT_SILENT_INTERVALS * p->options.interval_ms;
    clear_in_force(list);
    for (size_t i = 0; i < list->members_count; i++) {
        list->members[i].has_answered = false;
    }
}

void placement_list_for(
        struct placement *p, uint64_t now_ms, struct bytes stage, uint64_t node, uint64_t want)
{
    struct placement_list *list = find_list(p, stage);
    struct placement_member *member;

    if (list == NULL) {
        if (p->lists_count == PLACEMENT_STAGES_MAX) {
            /* The requesting node will ask again. */
            return;
        }
        p->lists = array_grow(p->lists, p->lists_count, sizeof(*p->lists));
        list = &p->lists[p->lists_count++];
        *list = (struct placement_list){.ballot = 0};
        memcpy(list->stage, stage.data, stage.size);
        add_members(p, list);
        restart(p, list, now_ms);
    }
    list->want = want > list->want ? want : list->want;
    member = find_member(list, node);
    /* A node that has joined since the list began is served by the next list. */
    if (member != NULL) {
        member->has_asked = true;
    }
}

/* --- answers --- */

static void note_in_force(struct placement_list *list, const struct shuffle_wire_sinks *sinks)
{
    uint8_t *copy;

    for (size_t i = 0; i < list->in_force_count; i++) {
        struct placement_in_force *known = &list->in_force[i];

        if (known->sinks.epoch == sinks->epoch && bytes_equal(known->sinks.packed, sinks->packed)) {
            known->reports++;
            return;
        }
    }
    if (list->in_force_count < PLACEMENT_FORCES_MAX) {
        copy = xmalloc(sinks->packed.size);
        memcpy(copy, sinks->packed.data, sinks->packed.size);
        list->in_force[list->in_force_count++] =
                (struct placement_in_force){{sinks->epoch, bytes_of(copy, sinks->packed.size)}, 1};
    }
}

void placement_list_answer(
        struct placement *p, uint64_t from, const struct control_placing *message)
{
    struct placement_list *list = find_list(p, message->stage);
    struct placement_member *member = list == NULL ? NULL : find_member(list, from);

    if (member == NULL || member->has_answered || message->ballot != list->ballot) {
        return;
    }
    member->has_answered = true;
    member->generation = message->generation;
    member->number = message->number;
    if (message->places_count > 0) {
        note_in_force(list, &message->places[0].sinks);
    }
}

void placement_list_rejected(
        struct placement *p, uint64_t now_ms, const struct control_placing *message)
{
    struct placement_list *list = find_list(p, message->stage);

    if (list != NULL && message->ballot >= list->ballot) {
        restart(p, list, now_ms + prng_below(&p->prng, REJECTED_MAX_MS));
    }
}

/* --- the result --- */

/* The number of the sink that the member publishes, or 0. */
static uint64_t published_number(const struct shuffle_member *facts, struct bytes stage)
{
    for (size_t i = 0; i < facts->sinks_count; i++) {
        if (!facts->sinks[i].commits && bytes_equal(facts->sinks[i].stage, stage)) {
            return facts->sinks[i].number;
        }
    }
    return 0;
}

static struct shuffle_sink_id sink_of(const struct placement *p, const struct placement_list *list,
        const struct placement_member *member)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(p->members, member->id);

    if (member->id != p->options.id && (entry == NULL || !shuffle_members_is_usable(entry))) {
        return (struct shuffle_sink_id){.node = member->id};
    }
    if (member->has_answered || entry == NULL) {
        return (struct shuffle_sink_id){member->id, member->generation, member->number};
    }
    return (struct shuffle_sink_id){member->id, entry->facts.generation,
            published_number(&entry->facts, bytes_text(list->stage))};
}

/* The present sinks, in the memory of `w`. */
static struct shuffle_wire_sinks list_sinks(
        const struct placement *p, const struct placement_list *list, struct writer *w)
{
    for (size_t i = 0; i < list->members_count; i++) {
        struct shuffle_sink_id sink = sink_of(p, list, &list->members[i]);

        if (sink.number != 0 && w->size < SHUFFLE_SINKS_MAX * SHUFFLE_SINK_BYTES) {
            shuffle_wire_put_sink(w, &sink);
        }
    }
    return (struct shuffle_wire_sinks){.packed = writer_bytes(w)};
}

/* Reduces `present` to the sinks that are also in the placement in force. If a sink of that
 * placement is missing although its node is alive, the placement is about to end, and all present
 * sinks form the next one. The sinks that are in both accept that next placement only after the old
 * one has ended. If the two share no sink, nothing may be placed now. */
static void keep_in_force(const struct placement *p, const struct shuffle_wire_sinks *in_force,
        struct shuffle_wire_sinks *present, uint8_t *memory)
{
    struct writer w = writer_of(memory, in_force->packed.size);
    bool is_ending = false;

    for (size_t i = 0; i < shuffle_wire_sinks_count(in_force); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(in_force, i);

        if (shuffle_wire_has_sink(present, &sink)) {
            shuffle_wire_put_sink(&w, &sink);
        } else if (sink.node == p->options.id ||
                   !shuffle_members_is_dead(p->members, sink.node, sink.generation)) {
            is_ending = true;
        }
    }
    if (!is_ending || w.size == 0) {
        *present = (struct shuffle_wire_sinks){in_force->epoch, writer_bytes(&w)};
    }
}

/* Returns the latest placement in force. Among several of the same epoch it picks the one that most
 * sinks report, because a source may be in the middle of trying another. */
static const struct shuffle_wire_sinks *latest_in_force(const struct placement_list *list)
{
    const struct placement_in_force *best = NULL;

    for (size_t i = 0; i < list->in_force_count; i++) {
        const struct placement_in_force *other = &list->in_force[i];

        if (best == NULL || other->sinks.epoch > best->sinks.epoch ||
                (other->sinks.epoch == best->sinks.epoch && other->reports > best->reports)) {
            best = other;
        }
    }
    return best == NULL ? NULL : &best->sinks;
}

/* --- placements that are kept for a second --- */

void placement_kept_close(struct placement_kept *kept)
{
    free((void *)(uintptr_t)kept->packed.data);
}

static void drop_old(struct placement *p, uint64_t now_ms)
{
    size_t old = 0;

    while (old < p->kept_count && now_ms >= p->kept[old].until_ms) {
        placement_kept_close(&p->kept[old++]);
    }
    if (old > 0) {
        p->kept_count -= old;
        memmove(p->kept, p->kept + old, p->kept_count * sizeof(*p->kept));
    }
}

static bool are_present(struct bytes packed, const struct shuffle_wire_sinks *present)
{
    const struct shuffle_wire_sinks sinks = {.packed = packed};

    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(&sinks, i);

        if (!shuffle_wire_has_sink(present, &sink)) {
            return false;
        }
    }
    return true;
}

/* If the stage was placed within the last second, replaces the present sinks with those of that
 * placement. Otherwise remembers the present sinks for a second. */
static void keep_placed(struct placement *p, uint64_t now_ms, const struct placement_list *list,
        struct shuffle_wire_sinks *sinks)
{
    struct placement_kept *kept;
    uint8_t *copy;

    drop_old(p, now_ms);
    for (size_t i = p->kept_count; i > 0; i--) {
        kept = &p->kept[i - 1];
        if (strcmp(kept->stage, list->stage) == 0 &&
                kept->packed.size >= list->want * SHUFFLE_SINK_BYTES &&
                are_present(kept->packed, sinks)) {
            sinks->packed = kept->packed;
            return;
        }
    }
    if (sinks->packed.size == 0 || p->kept_count == PLACEMENT_STAGES_MAX) {
        return;
    }
    p->kept = array_grow(p->kept, p->kept_count, sizeof(*p->kept));
    kept = &p->kept[p->kept_count++];
    copy = xmalloc(sinks->packed.size);
    memcpy(copy, sinks->packed.data, sinks->packed.size);
    *kept = (struct placement_kept){
            .until_ms = now_ms + PLACEMENT_KEPT_MS, .packed = bytes_of(copy, sinks->packed.size)};
    memcpy(kept->stage, list->stage, sizeof(kept->stage));
}

static void announce(struct placement *p, const struct placement_list *list,
        const struct shuffle_wire_sinks *sinks)
{
    const struct shuffle_cut_placement place = {bytes_text(list->stage), *sinks};
    const struct control_placing message = {.step = CONTROL_PLACED,
            .stage = place.stage,
            .places = &place,
            .places_count = sinks->packed.size > 0 ? 1 : 0};

    for (size_t i = 0; i < list->members_count; i++) {
        if (list->members[i].has_asked) {
            placement_emit(p, PLACEMENT_SEND, list->members[i].id, &message);
        }
    }
}

static void finish_list(struct placement *p, uint64_t now_ms, size_t at)
{
    struct placement_list list = p->lists[at];
    const struct shuffle_wire_sinks *in_force = latest_in_force(&list);
    size_t most = list.members_count * SHUFFLE_SINK_BYTES;
    size_t more = in_force == NULL ? 0 : in_force->packed.size;
    uint8_t *memory = xmalloc(most + more);
    struct writer w = writer_of(memory, most);
    struct shuffle_wire_sinks sinks = list_sinks(p, &list, &w);

    p->lists[at] = p->lists[--p->lists_count];
    p->lists[p->lists_count].members = NULL; /* The vacated slot owns nothing. */
    if (in_force != NULL) {
        keep_in_force(p, in_force, &sinks, memory + most);
    } else {
        keep_placed(p, now_ms, &list, &sinks);
    }
    announce(p, &list, &sinks);
    free(memory);
    placement_list_close(&list);
}

/* --- time --- */

static void add_silent(struct placement *p, uint64_t id)
{
    if (!placement_is_silent(p, id)) {
        p->silent = array_grow(p->silent, p->silent_count, sizeof(*p->silent));
        p->silent[p->silent_count++] = id;
    }
}

/* Returns whether the member still takes part and has not answered. */
static bool is_missing(const struct placement *p, const struct placement_member *member)
{
    const struct shuffle_member_entry *entry;

    if (member->has_answered) {
        return false;
    }
    entry = shuffle_members_find(p->members, member->id);
    return member->id == p->options.id || (entry != NULL && placement_is_asked(entry));
}

/* True if the list waits for no member. */
static bool is_complete(const struct placement *p, const struct placement_list *list)
{
    for (size_t i = 0; i < list->members_count; i++) {
        if (!list->members[i].is_silent && is_missing(p, &list->members[i])) {
            return false;
        }
    }
    return true;
}

/* Remembers the members that did not answer, so that later lists do not wait for them. */
static void note_silent(struct placement *p, const struct placement_list *list)
{
    for (size_t i = 0; i < list->members_count; i++) {
        if (is_missing(p, &list->members[i])) {
            add_silent(p, list->members[i].id);
        }
    }
}

static void send(struct placement *p, uint64_t now_ms, size_t at)
{
    const struct placement_list *list = &p->lists[at];
    const struct control_placing message = {
            .step = CONTROL_LIST, .stage = bytes_text(list->stage), .ballot = list->ballot};

    p->lists[at].due_ms = now_ms + PLACEMENT_REPEAT_MS;
    for (size_t i = 0; i < list->members_count; i++) {
        if (!list->members[i].has_answered) {
            placement_emit(p, PLACEMENT_SEND, list->members[i].id, &message);
        }
    }
}

void placement_lists_tick(struct placement *p, uint64_t now_ms)
{
    for (size_t i = 0; i < p->lists_count;) {
        if (now_ms >= p->lists[i].due_ms) {
            send(p, now_ms, i);
        }
        if (now_ms >= p->lists[i].late_ms || is_complete(p, &p->lists[i])) {
            note_silent(p, &p->lists[i]);
            finish_list(p, now_ms, i);
        } else {
            i++;
        }
    }
}
