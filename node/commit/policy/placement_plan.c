/* Placements of exactly-once stages: the current ones, the lost sinks, and the plan for the next
 * epoch. */
#include "node/commit/internal.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"
#include "node/commit/state/stages.h"

enum {
    PLAN_BYTES = 4 * SHUFFLE_SINKS_MAX * SHUFFLE_SINK_BYTES,
    /* The time that gossip needs to show all nodes that a member has detached its lost sink. */
    LOST_MS = 5000,
};

/* --- placements in force --- */

/* Returns the index of the stage's placement, or `placements_count` if it has none. */
static size_t find_index(const struct commit *c, struct bytes stage)
{
    size_t i = 0;

    while (i < c->placements_count && !bytes_equal_text(stage, c->placements[i].stage)) {
        i++;
    }
    return i;
}

const struct commit_placement *commit_placement_find(const struct commit *c, struct bytes stage)
{
    size_t i = find_index(c, stage);

    return i < c->placements_count ? &c->placements[i] : NULL;
}

struct commit_placement *commit_placement_find_mutable(struct commit *c, struct bytes stage)
{
    size_t i = find_index(c, stage);

    return i < c->placements_count ? &c->placements[i] : NULL;
}

static void free_placement(struct commit_placement *placement)
{
    free((void *)(uintptr_t)placement->sinks.packed.data);
}

/* If the table is full, the stage evicts the one that was added first. All releases follow this
 * rule; see protect_from_eviction for how the leader chooses another victim. */
static struct commit_placement *add_placement(struct commit *c, struct bytes stage)
{
    struct commit_placement *placement;

    if (c->placements_count == COMMIT_STAGES_MAX) {
        free_placement(&c->placements[0]);
        c->placements_count--;
        memmove(&c->placements[0], &c->placements[1],
                c->placements_count * sizeof(c->placements[0]));
    }
    placement = &c->placements[c->placements_count++];
    *placement = (struct commit_placement){.cut_epoch = c->cut_epoch};
    memcpy(placement->stage, stage.data, stage.size);
    return placement;
}

void commit_placement_set(
        struct commit *c, const struct shuffle_cut_placement *placements, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct commit_placement *placement = commit_placement_find_mutable(c, placements[i].stage);
        struct bytes packed = placements[i].sinks.packed;
        struct bytes owners = placements[i].sinks.owners;
        uint8_t *copy = xmalloc(packed.size + owners.size + 1);
        struct writer w = writer_of(copy, packed.size + owners.size);

        writer_put(&w, packed);
        writer_put(&w, owners);
        if (placement == NULL) {
            placement = add_placement(c, placements[i].stage);
        }
        free_placement(placement);
        placement->sinks = (struct shuffle_wire_sinks){.epoch = placements[i].sinks.epoch,
                .packed = bytes_of(copy, packed.size),
                .owners = bytes_of(copy + packed.size, owners.size)};
    }
    commit_agenda_add(c, COMMIT_DUE_PLAN);
}

void commit_placement_clear(struct commit *c)
{
    while (c->placements_count > 0) {
        free_placement(&c->placements[--c->placements_count]);
    }
}

/* --- sinks --- */

static bool is_same(const struct shuffle_sink_id *a, const struct shuffle_sink_id *b)
{
    return a->node == b->node && a->generation == b->generation && a->number == b->number;
}

static bool has_sink(struct bytes packed, const struct shuffle_sink_id *sink)
{
    const struct shuffle_wire_sinks sinks = {.packed = packed};

    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        struct shuffle_sink_id other = shuffle_wire_sink_at(&sinks, i);

        if (is_same(&other, sink)) {
            return true;
        }
    }
    return false;
}

bool commit_placement_is_sink_lost(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    for (size_t i = 0; i < c->lost_count; i++) {
        if (bytes_equal_text(stage, c->lost[i].stage) && is_same(&c->lost[i].sink, sink)) {
            return true;
        }
    }
    return false;
}

static bool is_placed(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    const struct commit_placement *placement = commit_placement_find(c, stage);

    return placement != NULL && has_sink(placement->sinks.packed, sink);
}

static bool is_holder(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    return commit_partition_table_has_holder(&c->partitions, stage, sink);
}

/* Returns whether planning would use the sink if it were not lost. That is the case if it holds a
 * partition, or if a live node publishes it. */
static bool is_candidate(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    const struct shuffle_member_entry *entry = commit_participants_find_node(c, sink->node);

    if (is_holder(c, stage, sink)) {
        return true;
    }
    return entry != NULL && commit_participants_can_commit(c, entry) &&
           entry->facts.generation == sink->generation &&
           commit_stages_sink_number(&entry->facts, stage) == sink->number;
}

/* Frees an entry whose sink planning would not use anyway. */
static bool drop_redundant_lost(struct commit *c)
{
    for (size_t i = 0; i < c->lost_count; i++) {
        if (!is_candidate(c, bytes_text(c->lost[i].stage), &c->lost[i].sink)) {
            c->lost[i] = c->lost[--c->lost_count];
            return true;
        }
    }
    return false;
}

/* A node may have missed the placement of its own sink, so it accepts any report about one. If the
 * table stays full, the report is ignored. It is repeated every second. */
void commit_placement_add_lost(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink)
{
    struct commit_lost *entry;

    if ((sink->node != c->options.id && !is_placed(c, stage, sink) && !is_holder(c, stage, sink)) ||
            commit_placement_is_sink_lost(c, stage, sink)) {
        return;
    }
    if (c->lost_count == COMMIT_LOST_MAX &&
            !(is_candidate(c, stage, sink) && drop_redundant_lost(c))) {
        return;
    }
    entry = &c->lost[c->lost_count++];
    *entry = (struct commit_lost){.sink = *sink, .since_ms = now_ms};
    memcpy(entry->stage, stage.data, stage.size);
    commit_agenda_add(c, COMMIT_DUE_PLAN);
}

/* A member that has accepted a cut has applied the placement without its lost sink, and has ended
 * that sink if it held any records. A sink that it still publishes some time later is safe to
 * place. */
void commit_placement_remove_lost(struct commit *c, uint64_t now_ms)
{
    for (size_t i = 0; i < c->lost_count;) {
        const struct commit_lost *lost = &c->lost[i];
        const struct commit_participant *participant =
                commit_participants_find(&c->lead, lost->sink.node);

        if (participant != NULL && participant->has_answered &&
                now_ms >= lost->since_ms + LOST_MS &&
                !is_placed(c, bytes_text(lost->stage), &lost->sink) &&
                !is_holder(c, bytes_text(lost->stage), &lost->sink)) {
            c->lost[i] = c->lost[--c->lost_count];
            commit_agenda_add(c, COMMIT_DUE_PLAN);
        } else {
            i++;
        }
    }
}

/* Lists the stage's usable sinks in ascending order of node id. The sinks of draining nodes are
 * included only if `with_leaving` is set. */
static struct bytes list_sinks(
        const struct commit *c, struct writer *w, struct bytes stage, bool with_leaving)
{
    size_t before = w->size;

    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);
        const struct shuffle_member *facts = &entry->facts;
        const struct shuffle_sink_id sink = {
                facts->id, facts->generation, commit_stages_sink_number(facts, stage)};

        if (commit_participants_can_commit(c, entry) &&
                (facts->active || (with_leaving && facts->draining)) && sink.number != 0 &&
                !commit_placement_is_sink_lost(c, stage, &sink) &&
                (!commit_blocked_is_silent(c, facts->id) || is_placed(c, stage, &sink))) {
            shuffle_wire_put_sink(w, &sink);
        }
    }
    return bytes_of(w->data + before, w->size - before);
}

/* Returns the sinks of `a` that are also in `b`. */
static struct bytes intersect(struct writer *w, struct bytes a, struct bytes b)
{
    const struct shuffle_wire_sinks sinks = {.packed = a};
    size_t before = w->size;

    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(&sinks, i);

        if (has_sink(b, &sink)) {
            shuffle_wire_put_sink(w, &sink);
        }
    }
    return bytes_of(w->data + before, w->size - before);
}

/* --- the next placements --- */

uint64_t commit_placement_find_unable_node(const struct commit *c)
{
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (entry->is_member && entry->facts.live && entry->facts.active &&
                !commit_participants_can_commit(c, entry) &&
                !commit_history_is_foreign(c, &entry->facts)) {
            return entry->facts.id;
        }
    }
    return 0;
}

/* Returns the sinks that the next epoch gives the stage, in the memory of `w`. The list is empty if
 * the placement does not change. An epoch with a cut can add and remove sinks, provided that the
 * stage has not lost any. In an epoch without a cut, a stage that has lost sinks keeps the
 * remaining ones; if none remains, or if the stage is new, it gets all its live sinks. */
static struct bytes choose_sinks(
        const struct commit *c, bool has_cut, struct writer *w, struct bytes stage)
{
    const struct bytes none = bytes_of(NULL, 0);
    const struct commit_placement *placement = commit_placement_find(c, stage);
    struct bytes current = placement == NULL ? none : placement->sinks.packed;
    struct bytes live = list_sinks(c, w, stage, true);
    struct bytes staying = list_sinks(c, w, stage, false);
    struct bytes left = intersect(w, current, live);

    if (w->failed) {
        /* The plan is full, so a later epoch places the stage. */
        return none;
    }
    if (left.size > 0 && left.size == current.size) {
        return has_cut && !bytes_equal(staying, current) ? staying : none;
    }
    if (has_cut || (left.size == 0 && commit_placement_find_unable_node(c) != 0)) {
        return none;
    }
    return left.size > 0 ? left : staying;
}

static bool has_all_holders(const struct commit *c, const struct shuffle_partition *first)
{
    for (uint32_t i = 0; i < first->count; i++) {
        if (!commit_partition_is_held(&first[i]) ||
                commit_partitions_is_holder_gone(c, &first[i])) {
            return false;
        }
    }
    return true;
}

/* A partitioned stage is placed on its holders, and only if it has all of them. This never needs a
 * cut, because a key moves only when its sink has ended, and sources resend that sink's records. */
static void plan_partitioned_stage(const struct commit *c, struct commit_plan *plan,
        struct writer *w, const struct shuffle_partition *first)
{
    struct bytes stage = bytes_text(first->stage);
    const struct commit_placement *current = commit_placement_find(c, stage);
    size_t before = w->size;
    struct shuffle_wire_sinks sinks;

    if (plan->has_cut || !has_all_holders(c, first)) {
        return;
    }
    sinks = commit_partition_place(first, w);
    if (sinks.packed.size == 0 ||
            (current != NULL && bytes_equal(current->sinks.packed, sinks.packed) &&
                    bytes_equal(current->sinks.owners, sinks.owners))) {
        w->size = before;
        return;
    }
    sinks.epoch = commit_log_head(&c->log) + 1;
    plan->placements[plan->count++] = (struct shuffle_cut_placement){stage, sinks};
}

/* Only the chosen sinks stay in `w`, so that unchanged stages take no room from later ones. */
static void plan_stage(
        const struct commit *c, struct commit_plan *plan, struct writer *w, struct bytes stage)
{
    const struct shuffle_partition *first = commit_find_partitions(c, stage);
    size_t before = w->size;
    struct bytes sinks;

    if (first != NULL) {
        plan_partitioned_stage(c, plan, w, first);
        return;
    }
    sinks = choose_sinks(c, plan->has_cut, w, stage);
    w->size = before + sinks.size;
    if (sinks.size > 0) {
        memmove(w->data + before, sinks.data, sinks.size);
        plan->placements[plan->count++] = (struct shuffle_cut_placement){.stage = stage,
                .sinks = {.epoch = commit_log_head(&c->log) + 1,
                        .packed = bytes_of(w->data + before, sinks.size)}};
    }
}

/* --- eviction --- */

/* How a stage with a placement is used. Stages with a lower value are evicted first. */
enum usage {
    USAGE_NONE,
    /* The stage has no sinks, but its sources may be waiting for new sinks. */
    USAGE_SOURCES,
    /* The stage has sinks, and is never evicted. */
    USAGE_SINKS,
    /* The stage has been chosen for eviction. */
    USAGE_EVICTED,
};

static void find_usage(const struct commit *c, const struct bytes *admitted, size_t admitted_count,
        enum usage usage[static COMMIT_STAGES_MAX])
{
    for (size_t i = 0; i < c->placements_count; i++) {
        struct bytes stage = bytes_text(c->placements[i].stage);

        usage[i] = stage_reasons_find(&c->blocked.skipped_stages, stage) != NULL ? USAGE_SOURCES
                                                                                 : USAGE_NONE;
    }
    for (size_t i = 0; i < c->lost_count + admitted_count; i++) {
        bool is_lost = i < c->lost_count;
        const struct commit_placement *placement = commit_placement_find(
                c, is_lost ? bytes_text(c->lost[i].stage) : admitted[i - c->lost_count]);

        if (placement != NULL) {
            usage[placement - c->placements] = is_lost ? USAGE_SOURCES : USAGE_SINKS;
        }
    }
}

/* Marks the victims, and returns the position after the last one. Admission guarantees that
 * there are enough stages without sinks. */
static size_t choose_victims(
        const struct commit *c, size_t victims, enum usage usage[static COMMIT_STAGES_MAX])
{
    size_t end = 0;

    for (enum usage level = USAGE_NONE; level < USAGE_SINKS; level++) {
        for (size_t i = 0; i < c->placements_count && victims > 0; i++) {
            if (usage[i] == level) {
                usage[i] = USAGE_EVICTED;
                victims--;
                end = i + 1 > end ? i + 1 : end;
            }
        }
    }
    assert(victims == 0);
    return end;
}

/* Nodes evict the oldest placement when their table is full, even if its stage is running. The
 * leader therefore lists the new stages first, and then repeats, in the order of the table, each
 * placement that is older than the last victim and has to stay. Such a placement is evicted and
 * added again at once, so in the end exactly the victims are gone. This also works for nodes of
 * earlier releases. */
static void protect_from_eviction(const struct commit *c, struct commit_plan *plan,
        const struct bytes *admitted, size_t admitted_count)
{
    struct shuffle_wire_sinks changed[COMMIT_STAGES_MAX] = {{0}};
    struct shuffle_cut_placement added[COMMIT_STAGES_MAX];
    enum usage usage[COMMIT_STAGES_MAX];
    size_t added_count = 0;
    size_t end;

    for (size_t i = 0; i < plan->count; i++) {
        const struct commit_placement *placement =
                commit_placement_find(c, plan->placements[i].stage);

        if (placement == NULL) {
            added[added_count++] = plan->placements[i];
        } else {
            changed[placement - c->placements] = plan->placements[i].sinks;
        }
    }
    if (c->placements_count + added_count <= COMMIT_STAGES_MAX) {
        return;
    }
    find_usage(c, admitted, admitted_count, usage);
    end = choose_victims(c, c->placements_count + added_count - COMMIT_STAGES_MAX, usage);
    memcpy(plan->placements, added, added_count * sizeof(added[0]));
    plan->count = added_count;
    for (size_t i = 0; i < c->placements_count; i++) {
        bool is_changed = changed[i].packed.size > 0;

        if (is_changed || (i < end && usage[i] != USAGE_EVICTED)) {
            plan->placements[plan->count++] =
                    (struct shuffle_cut_placement){bytes_text(c->placements[i].stage),
                            is_changed ? changed[i] : c->placements[i].sinks};
        }
    }
}

/* --- the plan --- */

bool commit_placement_is_incomplete(const struct commit *c)
{
    struct bytes names[COMMIT_STAGES_MAX];
    size_t count = commit_stages_list(c, names);

    for (size_t i = 0; i < count; i++) {
        if (commit_placement_find(c, names[i]) == NULL) {
            return true;
        }
    }
    return false;
}

/* A lost sink is remembered until neither its node, the placement nor a partition names it. */
static void remove_lost(struct commit *c, struct writer *w)
{
    struct commit_lost *kept = c->lost;
    size_t count = c->lost_count;

    /* Empty the table for now, so that list_sinks does not filter out the lost sinks. */
    c->lost_count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct commit_lost lost = c->lost[i];
        struct bytes stage = bytes_text(lost.stage);
        const struct commit_placement *placement = commit_placement_find(c, stage);
        size_t before = w->size;

        if ((placement != NULL && has_sink(placement->sinks.packed, &lost.sink)) ||
                is_holder(c, stage, &lost.sink) ||
                has_sink(list_sinks(c, w, stage, true), &lost.sink)) {
            *kept++ = lost;
        }
        w->size = before;
    }
    c->lost_count = (size_t)(kept - c->lost);
}

void commit_placement_plan(struct commit *c, struct commit_plan *plan)
{
    struct bytes names[COMMIT_STAGES_MAX];
    size_t count = commit_stages_list(c, names);
    struct writer w;

    *plan = (struct commit_plan){.has_sinks = count > 0};
    plan->memory = xmalloc(PLAN_BYTES);
    w = writer_of(plan->memory, PLAN_BYTES);
    remove_lost(c, &w);
    for (int has_cut = 0; has_cut < 2 && plan->count == 0; has_cut++) {
        plan->has_cut = has_cut != 0;
        for (size_t i = 0; i < count; i++) {
            if (!plan->has_cut ||
                    stage_reasons_find(&c->blocked.skipped_stages, names[i]) == NULL) {
                plan_stage(c, plan, &w, names[i]);
            }
        }
    }
    protect_from_eviction(c, plan, names, count);
}
