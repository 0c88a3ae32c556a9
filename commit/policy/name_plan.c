#include "commit/policy/name_plan.h"

#include <assert.h>

#include "commit/state/participants.h"

/* --- eviction --- */

static bool is_listed(const struct shuffle_names *names, const struct shuffle_name *name)
{
    return shuffle_names_find(names, name->stage, name->name) != NULL;
}

/* The sizes of the table and the archive after the changes that have been planned so far. */
struct occupancy {
    size_t names;
    size_t user_names;
    size_t archive_entries;
};

static bool is_user_name(const struct shuffle_name *name)
{
    return !shuffle_name_is_disposable(name);
}

static void occupy(struct occupancy *o, const struct shuffle_name *name)
{
    o->names++;
    o->user_names += is_user_name(name) ? 1 : 0;
}

static void vacate(struct occupancy *o, const struct shuffle_name *name)
{
    o->names--;
    o->user_names -= is_user_name(name) ? 1 : 0;
}

static struct occupancy occupancy_of(const struct commit *c)
{
    struct occupancy o = {.archive_entries = c->decided.archive.entries_count};

    for (size_t i = 0; i < c->decided.named_sources.count; i++) {
        occupy(&o, &c->decided.named_sources.items[i]);
    }
    return o;
}

/* Returns the name of that kind (a user's or not) whose source ended first, or NULL. Names
 * that are requested or are among the `changes` of the next epoch are not considered. */
static const struct shuffle_name *find_oldest(
        const struct commit *c, const struct shuffle_names *changes, bool of_user)
{
    const struct shuffle_name *oldest = NULL;

    for (size_t i = 0; i < c->decided.named_sources.count; i++) {
        const struct shuffle_name *name = &c->decided.named_sources.items[i];

        if (name->ended != 0 && (oldest == NULL || name->ended < oldest->ended) &&
                is_user_name(name) == of_user && !commit_participants_hold_name(c, name) &&
                !is_listed(changes, name) && !is_listed(&c->requested_names, name)) {
            oldest = name;
        }
    }
    return oldest;
}

static bool is_archived(const struct commit *c, const struct shuffle_name *name)
{
    struct shuffle_name archived;

    return commit_archive_find(&c->decided.archive, name, &archived);
}

/* Returns whether a user's name can move into the archive in favour of the newcomer. A state
 * without a history cannot be abridged, and so cannot be sent with an archive. A name that returns
 * from the archive makes room there. */
static bool may_archive(
        const struct commit *c, const struct occupancy *o, const struct shuffle_name *newcomer)
{
    return c->decided.roster.history != 0 &&
           (o->archive_entries < COMMIT_ARCHIVE_ENTRIES_MAX ||
                   commit_participants_can_extend_archive(c) || is_archived(c, newcomer));
}

static const struct shuffle_name *find_victim(const struct commit *c,
        const struct shuffle_names *changes, const struct occupancy *o,
        const struct shuffle_name *newcomer)
{
    const struct shuffle_name *victim = NULL;

    if (commit_archive_is_full(&c->decided.archive) && is_user_name(newcomer) &&
            !is_archived(c, newcomer)) {
        return NULL;
    }
    if (o->user_names > COMMIT_USER_NAMES_KEPT && may_archive(c, o, newcomer)) {
        victim = find_oldest(c, changes, true);
    }
    return victim != NULL ? victim : find_oldest(c, changes, false);
}

bool commit_name_plan_has_room(const struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_names no_changes = {.items = NULL};
    struct occupancy o = occupancy_of(c);

    return o.names < CONTROL_NAMES_MAX || find_victim(c, &no_changes, &o, name) != NULL;
}

/* --- at the leader --- */

/* A request to remove a name describes the entry that its sender has seen. A request that was
 * delayed must not remove a newer entry with the same name. */
static bool is_same_entry(const struct shuffle_name *a, const struct shuffle_name *b)
{
    return a->generation == b->generation && a->number == b->number && a->records == b->records;
}

bool commit_name_plan_is_outdated(const struct commit *c, const struct shuffle_name *wanted)
{
    struct shuffle_name archived;
    const struct shuffle_name *known = commit_recall_name(c, wanted, &archived);

    if (wanted->name.size == 0) {
        /* A request to remove a stage's archived names has their number in `records`. */
        return wanted->records == 0 ||
               wanted->records != commit_archive_count_stage(&c->decided.archive, wanted->stage);
    }
    if (wanted->is_removed) {
        return known == NULL || !is_same_entry(known, wanted);
    }
    if (known != NULL && known->is_condensed) {
        return true;
    }
    if (wanted->is_reopened) {
        /* The source may have failed and released the name while its request was under way. */
        return known == NULL || !is_same_entry(known, wanted) || known->ended != wanted->ended;
    }
    if (commit_name_plan_is_for_rerun(wanted)) {
        return known == NULL || !shuffle_name_has_same_source(known, wanted) ||
               !is_same_entry(known, wanted);
    }
    return known != NULL && shuffle_name_has_same_source(known, wanted);
}

/* A removal with `is_reopened` leaves a tombstone. */
static void plan_removal(const struct commit *c, struct shuffle_names *changes,
        const struct shuffle_name *known, enum commit_removal cause)
{
    struct shuffle_name removal = {.stage = known->stage, .name = known->name, .is_removed = true};

    if (cause == COMMIT_EVICTED) {
        removal.ended = COMMIT_EVICTED_EPOCH;
        if (is_user_name(known) && commit_participants_can_extend_archive(c)) {
            removal.beginning = known->beginning;
        }
    } else {
        removal.is_reopened = known->name.size > 0;
    }
    shuffle_names_set(changes, &removal);
}

static void plan_new_name(const struct commit *c, struct shuffle_names *changes,
        struct occupancy *o, const struct shuffle_name *name)
{
    if (o->names == CONTROL_NAMES_MAX) {
        const struct shuffle_name *victim = find_victim(c, changes, o, name);

        if (victim == NULL) {
            return;
        }
        plan_removal(c, changes, victim, COMMIT_EVICTED);
        vacate(o, victim);
        o->archive_entries += is_user_name(victim) ? 1 : 0;
    }
    o->archive_entries -= is_archived(c, name) ? 1 : 0;
    shuffle_names_set(changes, name);
    occupy(o, name);
}

/* Reopens a finished name, or finishes and releases it in the epoch that is being planned. */
static void plan_rerun(const struct commit *c, struct shuffle_names *changes,
        struct shuffle_name name, bool is_reopened)
{
    name.is_reopened = is_reopened;
    if (is_reopened) {
        name.ended = 0;
    } else {
        name.ended = commit_head(c) + 1;
        name.node = 0;
    }
    shuffle_names_set(changes, &name);
}

/* The table may have changed since the request arrived, so its conditions are checked again. */
static void plan_request(const struct commit *c, struct shuffle_names *changes, struct occupancy *o,
        const struct shuffle_name *wanted)
{
    const struct shuffle_name *known = commit_find_name(c, wanted);
    struct shuffle_name name = {.stage = wanted->stage, .name = wanted->name};

    if (commit_name_plan_is_outdated(c, wanted)) {
        return;
    }
    if (known != NULL && commit_name_plan_is_for_rerun(wanted)) {
        plan_rerun(c, changes, *known, wanted->is_reopened);
        return;
    }
    if (known != NULL && commit_participants_hold_name(c, known)) {
        return;
    }
    if (wanted->is_removed) {
        plan_removal(c, changes, wanted, COMMIT_FORGOTTEN);
        if (known != NULL) {
            vacate(o, known);
        }
        return;
    }
    if (known != NULL) {
        name = *known;
    } else {
        (void)commit_archive_find(&c->decided.archive, wanted, &name);
    }
    name.node = wanted->node;
    name.generation = wanted->generation;
    name.number = wanted->number;
    if (known == NULL) {
        plan_new_name(c, changes, o, &name);
    } else {
        shuffle_names_set(changes, &name);
    }
}

struct shuffle_names commit_name_plan_make(struct commit *c)
{
    struct shuffle_names changes = {.items = NULL};
    struct occupancy o;

    if (c->requested_names.count == 0) {
        return changes;
    }
    o = occupancy_of(c);
    for (size_t i = 0; i < c->requested_names.count; i++) {
        plan_request(c, &changes, &o, &c->requested_names.items[i]);
    }
    assert(o.names <= CONTROL_NAMES_MAX && changes.count <= CONTROL_NAMES_MAX);
    shuffle_names_clear(&c->requested_names);
    return changes;
}

void commit_name_plan_mark_archiving(const struct commit *c, struct epoch_value *value)
{
    size_t entries = c->decided.archive.entries_count;
    bool archives = false;
    bool has_beginning = false;

    for (size_t i = 0; i < value->names_count; i++) {
        const struct shuffle_name *name = &value->names[i];

        if (name->is_removed && name->ended == COMMIT_EVICTED_EPOCH && is_user_name(name)) {
            archives = true;
            has_beginning |= name->beginning != 0;
            entries++;
        } else if (!name->is_removed && is_archived(c, name)) {
            entries--;
        }
    }
    value->extends_archive = has_beginning || entries > COMMIT_ARCHIVE_ENTRIES_MAX;
    value->archives_names = archives && !value->extends_archive;
}
