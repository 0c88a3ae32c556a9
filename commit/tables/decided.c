#include "commit/tables/decided.h"

#include <assert.h>
#include <string.h>

#include "base/macros.h"
#include "shuffle/exactly_once/tables/unfinished.h"
#include "shuffle/tables/key_owners.h"

/* --- placements --- */

struct commit_placement *commit_decided_find_placement(
        const struct commit_decided *d, struct bytes stage)
{
    return array_find_text(d->placements, d->placements_count, sizeof(*d->placements), stage);
}

/* Appends an empty placement for the stage. If the table is full, a new stage evicts the oldest
 * stage. All nodes follow this rule; see policy/placement_plan.c for how the leader chooses
 * another victim. */
static struct commit_placement *add_placement(struct commit_decided *d, struct bytes stage)
{
    struct commit_placement *placement;

    if (d->placements_count == COMMIT_STAGES_MAX) {
        shuffle_placement_free_sinks(&d->placements[0].sinks);
        array_remove(d->placements, &d->placements_count, 0, 1, sizeof(*d->placements));
    }
    placement = &d->placements[d->placements_count++];
    *placement = (struct commit_placement){.cut_epoch = d->cut_epoch};
    memcpy(placement->stage, stage.data, stage.size);
    return placement;
}

void commit_decided_set_placements(
        struct commit_decided *d, const struct shuffle_cut_placement *placements, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct commit_placement *placement = commit_decided_find_placement(d, placements[i].stage);

        if (placement == NULL) {
            placement = add_placement(d, placements[i].stage);
        }
        shuffle_placement_copy_with_owners(&placement->sinks, &placements[i].sinks);
    }
}

static void clear_placements(struct commit_decided *d)
{
    while (d->placements_count > 0) {
        shuffle_placement_free_sinks(&d->placements[--d->placements_count].sinks);
    }
}

static void load_placements(struct commit_decided *d, const struct epoch_state *state)
{
    d->cut_epoch = state->cut_epoch;
    clear_placements(d);
    commit_decided_set_placements(d, state->placements, state->placements_count);
    for (size_t i = 0; i < state->lagging_count; i++) {
        struct commit_placement *found = commit_decided_find_placement(d, state->lagging[i].stage);

        if (found != NULL) {
            found->cut_epoch = state->lagging[i].number;
        }
    }
}

/* --- source names --- */

const struct shuffle_name *commit_copy_name(struct actions *queue, const struct shuffle_name *name)
{
    struct shuffle_name *copy;

    if (name == NULL) {
        return NULL;
    }
    copy = actions_copy(queue, name, sizeof(*name));
    copy->stage = actions_copy_bytes(queue, name->stage);
    copy->name = actions_copy_bytes(queue, name->name);
    copy->position = actions_copy_bytes(queue, name->position);
    return copy;
}

static const struct shuffle_name *find_name(
        const struct commit_decided *d, const struct shuffle_name *name)
{
    return shuffle_names_find(&d->named_sources, name->stage, name->name);
}

static void report_name(struct commit_changes *changes, struct commit_name_change change)
{
    change.before = commit_copy_name(&changes->names, change.before);
    change.after = commit_copy_name(&changes->names, change.after);
    *(struct commit_name_change *)actions_push(&changes->names) = change;
}

/* Reports the name if it is about to belong to another source. `known` is its entry, or NULL. */
static void report_holder(struct commit_changes *changes, const struct shuffle_name *known,
        const struct shuffle_name *name)
{
    const struct shuffle_name blank = {.stage = name->stage, .name = name->name};
    const struct shuffle_name *before = known != NULL ? known : &blank;

    if (!shuffle_name_has_same_source(name, before)) {
        report_name(changes, (struct commit_name_change){.before = before, .after = name});
    }
}

/* Removes an entry from the table and reports the removal. Does nothing if `known` is NULL. */
static void remove_name(struct commit_decided *d, struct commit_changes *changes,
        const struct shuffle_name *known, enum commit_removal removal)
{
    if (known != NULL) {
        if (known->ended != 0) {
            shuffle_unfinished_remove(&d->unfinished, known);
        }
        report_name(changes, (struct commit_name_change){.before = known, .removal = removal});
        shuffle_names_remove(&d->named_sources, (size_t)(known - d->named_sources.items));
    }
}

/* Evicts the released name that ended first if the table is full, and returns whether there is room
 * for another name. A value that Weft 0.3 has stored lists no evictions. It relies on this rule,
 * and it may grant more names than can be evicted. */
static bool make_room(struct commit_decided *d, struct commit_changes *changes)
{
    const struct shuffle_name *oldest = NULL;

    for (size_t i = 0; d->named_sources.count == CONTROL_NAMES_MAX && i < d->named_sources.count;
            i++) {
        const struct shuffle_name *name = &d->named_sources.items[i];

        if (name->ended != 0 && name->node == 0 &&
                (oldest == NULL || name->ended < oldest->ended)) {
            oldest = name;
        }
    }
    remove_name(d, changes, oldest, COMMIT_EVICTED);
    return d->named_sources.count < CONTROL_NAMES_MAX;
}

/* Stores an epoch's entry for a name, and updates the table of unfinished sources. A grant for
 * which there is no room is ignored, and its source requests the name again. */
static void set_name(
        struct commit_decided *d, struct commit_changes *changes, const struct shuffle_name *name)
{
    const struct shuffle_name *known = find_name(d, name);
    struct shuffle_name next = *name;

    if (known == NULL && !make_room(d, changes)) {
        return;
    }
    if (known == NULL) {
        commit_archive_remove(&d->archive, name);
    }
    if (name->node != 0) {
        report_holder(changes, known, name);
    }
    /* A finished source that is started again counts as ended until it adds records or reopens its
     * name. A reopened name has begun in every job that is running. */
    if (name->is_reopened && known != NULL && known->ended != 0) {
        shuffle_unfinished_add(&d->unfinished, &(struct shuffle_name){.stage = name->stage,
                                                       .name = name->name,
                                                       .began = commit_log_head(&d->log)});
    } else if (known != NULL && name->ended == 0 && name->records == known->records) {
        next.ended = known->ended;
        next.is_reopened = known->is_reopened;
    }
    /* A grant repeats the name's old position, which must not undo `weft forget partition`. */
    if (known != NULL && name->records > known->records) {
        commit_partition_table_note_passed(&d->partitions, name);
    }
    if (next.ended != 0) {
        shuffle_unfinished_remove(&d->unfinished, name);
    }
    shuffle_names_set(&d->named_sources, &next);
}

/* Applies the removal of a name from the table or the archive. A removal without a name stands for
 * all archived names of its stage. */
static void apply_removal(struct commit_decided *d, struct commit_changes *changes,
        const struct epoch_value *value, const struct shuffle_name *removal)
{
    const struct shuffle_name *known = find_name(d, removal);
    struct shuffle_name archived;

    if (removal->name.size == 0) {
        commit_archive_remove_stage(&d->archive, removal->stage);
    } else if (commit_archive_find(&d->archive, removal, &archived)) {
        report_name(changes,
                (struct commit_name_change){.before = &archived, .removal = COMMIT_FORGOTTEN});
        commit_archive_remove(&d->archive, removal);
    } else if (removal->ended != COMMIT_EVICTED_EPOCH) {
        remove_name(d, changes, known, COMMIT_FORGOTTEN);
    } else if ((value->archives_names || value->extends_archive) && known != NULL &&
               !shuffle_name_is_disposable(known)) {
        /* A node that has applied epochs with release 0.16 may lack the beginning. */
        archived = *known;
        archived.beginning = value->extends_archive ? removal->beginning : 0;
        commit_archive_add(&d->archive, &archived);
        remove_name(d, changes, known, COMMIT_ARCHIVED);
    } else {
        remove_name(d, changes, known, COMMIT_EVICTED);
    }
}

static void apply_notes(struct commit_decided *d, const struct epoch_value *value)
{
    for (size_t i = 0; i < value->names_count; i++) {
        if (shuffle_unfinished_is_note(&value->names[i])) {
            shuffle_unfinished_apply(
                    &d->unfinished, &d->named_sources, &value->names[i], value->epoch);
        }
    }
}

/* The notes of a cut refer to the holders of names before its epoch, and those of an epoch without
 * a cut refer to the holders that it grants. */
static void apply_names(
        struct commit_decided *d, struct commit_changes *changes, const struct epoch_value *value)
{
    bool had_unfinished = d->unfinished.count > 0;

    if (value->has_cut) {
        apply_notes(d, value);
    }
    for (size_t i = 0; i < value->names_count; i++) {
        const struct shuffle_name *name = &value->names[i];

        if (shuffle_unfinished_is_note(name)) {
            continue;
        }
        if (name->is_removed) {
            apply_removal(d, changes, value, name);
            d->removal_epoch = value->epoch;
            if (name->is_reopened) {
                shuffle_unfinished_add_tombstone(&d->unfinished, name, value->epoch);
            }
        } else {
            set_name(d, changes, name);
        }
    }
    commit_archive_condense(&d->archive);
    if (!value->has_cut) {
        apply_notes(d, value);
    }
    if (had_unfinished && d->unfinished.count == 0) {
        d->all_finished_epoch = value->epoch;
    }
}

/* Stores a name of a state directly after the `loaded` names that precede it there, and returns
 * their new number. All nodes keep their names in the same order, so a search from that place finds
 * a known name within a few steps. */
static size_t load_name(struct shuffle_names *table, struct commit_changes *changes,
        const struct shuffle_name *name, size_t loaded)
{
    struct shuffle_names rest = {.items = NULL};
    const struct shuffle_name *known;
    struct shuffle_name displaced;
    size_t at = table->count;

    if (loaded < table->count) {
        rest = (struct shuffle_names){&table->items[loaded], table->count - loaded};
    }
    known = shuffle_names_find(&rest, name->stage, name->name);
    report_holder(changes, known, name);
    if (known != NULL) {
        at = (size_t)(known - table->items);
        shuffle_names_set(&rest, name); /* This replaces the entry in place. */
    } else {
        shuffle_names_set(table, name);
    }
    if (at == table->count) {
        /* The table has not grown, so the state lists this name twice. */
        return loaded;
    }
    displaced = table->items[loaded];
    table->items[loaded] = table->items[at];
    table->items[at] = displaced;
    return loaded + 1;
}

/* Adopts the state's table of names, and reports the differences. `head` is the latest epoch that
 * was known before the state. */
static void load_names(struct commit_decided *d, struct commit_changes *changes,
        const struct epoch_state *state, uint64_t head)
{
    struct shuffle_names *table = &d->named_sources;
    size_t loaded = 0;

    /* A state that Weft 0.2 has stored has no names, so an empty list does not show that any were
     * removed. */
    if (state->names_count == 0 && state->removal_epoch <= head) {
        return;
    }
    for (size_t i = 0; i < state->names_count; i++) {
        loaded = load_name(table, changes, &state->names[i], loaded);
    }
    while (table->count > loaded) {
        remove_name(d, changes, &table->items[table->count - 1], COMMIT_REMOVED_IN_MISSED_EPOCH);
    }
    d->removal_epoch = MAX(d->removal_epoch, state->removal_epoch);
}

/* Adopts the state's table of unfinished sources. `head` is the latest epoch that was known before
 * the state.
 *
 * A state that a release before 0.7 has stored lacks this table, so an empty list proves nothing
 * unless an epoch after `head` has emptied it. Without that proof, the entries of unfinished names
 * are kept. */
static void load_unfinished(
        struct commit_decided *d, const struct epoch_state *state, uint64_t head)
{
    if (state->unfinished_count > 0 || state->all_finished_epoch > head) {
        shuffle_names_clear(&d->unfinished);
    }
    for (size_t i = d->unfinished.count; i > 0; i--) {
        const struct shuffle_name *name = find_name(d, &d->unfinished.items[i - 1]);

        if (name == NULL || name->ended != 0) {
            shuffle_names_remove(&d->unfinished, i - 1);
        }
    }
    for (size_t i = 0; i < state->unfinished_count; i++) {
        shuffle_unfinished_add(&d->unfinished, &state->unfinished[i]);
    }
    d->all_finished_epoch = MAX(d->all_finished_epoch, state->all_finished_epoch);
}

/* --- the whole state --- */

static void init_changes(struct commit_changes *changes)
{
    *changes = (struct commit_changes){.has_new_holders = false};
    actions_init(&changes->names, sizeof(struct commit_name_change));
}

void commit_changes_close(struct commit_changes *changes)
{
    actions_close(&changes->names);
    shuffle_partitions_clear(&changes->former_holders);
}

static void set_deciders(struct commit_decided *d, struct commit_changes *changes,
        const struct epoch_roster *roster, uint64_t keeper)
{
    changes->is_recovery =
            roster->former_history != 0 && roster->former_history == d->roster.history;
    changes->has_new_history = roster->history != d->roster.history;
    changes->has_new_deciders = changes->has_new_history || roster->epoch != d->roster.epoch ||
                                (roster->history == 0 && keeper != d->keeper);
    if (d->keeper != keeper || d->keeper_epoch == 0) {
        d->keeper = keeper;
        d->keeper_epoch = commit_log_head(&d->log);
    }
    commit_roster_read(&d->roster, roster);
}

/* Adds the value's epoch to the log, and records it as the latest cut of every stage that its cut
 * did not skip. */
static void add_epoch(struct commit_decided *d, const struct epoch_value *value)
{
    assert(value->epoch == commit_log_head(&d->log) + 1);
    commit_log_add(&d->log, value->epoch, value->proposer, value->generation, value->attempt);
    if (!value->has_cut) {
        return;
    }
    for (size_t i = 0; i < d->placements_count; i++) {
        if (!commit_skips_stage(value, bytes_text(d->placements[i].stage))) {
            d->placements[i].cut_epoch = value->epoch;
        }
    }
    d->cut_epoch = value->epoch;
}

void commit_decided_apply(
        struct commit_decided *d, const struct epoch_value *value, struct commit_changes *changes)
{
    init_changes(changes);
    if (value->partitions_count > 0 && !value->has_cut) {
        changes->has_new_holders = true;
        shuffle_partitions_copy(&changes->former_holders, &d->partitions.entries);
    }
    add_epoch(d, value);
    commit_partition_table_apply(&d->partitions, value);
    changes->has_release = d->partitions.release_epoch == value->epoch;
    commit_decided_set_placements(d, value->placements, value->placements_count);
    apply_names(d, changes, value);
    set_deciders(d, changes, &value->roster, value->keeper);
}

bool commit_decided_load(
        struct commit_decided *d, const struct epoch_state *state, struct commit_changes *changes)
{
    uint64_t head = commit_log_head(&d->log);
    uint64_t release_epoch = d->partitions.release_epoch;
    bool is_new = head == 0 || state->epoch > head;

    assert(state->epoch >= head);
    init_changes(changes);
    if (state->is_abridged || !commit_archive_can_load(&d->archive, state->archive)) {
        return false;
    }
    if (is_new) {
        if (!commit_log_merge(&d->log, state->log)) {
            return false;
        }
        commit_archive_load(&d->archive, state->archive);
        load_names(d, changes, state, head);
        load_unfinished(d, state, head);
    }
    if (is_new || state->partitions_epoch > d->partitions.changed_epoch) {
        load_placements(d, state);
        commit_partition_table_read(&d->partitions, state);
        changes->has_new_holders = true;
        changes->has_release = d->partitions.release_epoch != release_epoch;
    }
    set_deciders(d, changes, &state->roster, state->keeper);
    return true;
}

struct epoch_state commit_decided_export(
        const struct commit_decided *d, struct commit_state_lists *lists)
{
    struct epoch_state state = {.epoch = commit_log_head(&d->log),
            .keeper = d->keeper,
            .keeper_epoch = d->keeper_epoch,
            .placements = lists->placements,
            .placements_count = d->placements_count,
            .cut_epoch = d->cut_epoch,
            .lagging = lists->lagging,
            .names = d->named_sources.items,
            .names_count = d->named_sources.count,
            .unfinished = d->unfinished.items,
            .unfinished_count = d->unfinished.count,
            .all_finished_epoch = d->all_finished_epoch,
            .removal_epoch = d->removal_epoch};

    for (size_t i = 0; i < d->placements_count; i++) {
        const struct commit_placement *placement = &d->placements[i];
        struct bytes stage = bytes_text(placement->stage);

        lists->placements[i] = (struct shuffle_cut_placement){stage, placement->sinks};
        if (placement->cut_epoch < d->cut_epoch) {
            lists->lagging[state.lagging_count++] =
                    (struct control_stage_number){stage, placement->cut_epoch};
        }
    }
    commit_roster_write(&d->roster, &state.roster);
    commit_partition_table_write(&d->partitions, &state);
    return state;
}

static void clear_tables(struct commit_decided *d)
{
    clear_placements(d);
    shuffle_names_clear(&d->named_sources);
    shuffle_names_clear(&d->unfinished);
    commit_partition_table_clear(&d->partitions);
}

void commit_decided_discard(struct commit_decided *d, struct commit_changes *changes)
{
    init_changes(changes);
    changes->has_new_holders = true;
    changes->has_release = true;
    while (d->named_sources.count > 0) {
        remove_name(d, changes, &d->named_sources.items[d->named_sources.count - 1],
                COMMIT_REMOVED_IN_MISSED_EPOCH);
    }
    clear_tables(d);
    d->log.count = 0;
    d->cut_epoch = 0;
    d->removal_epoch = 0;
    d->all_finished_epoch = 0;
}

void commit_decided_close(struct commit_decided *d)
{
    clear_tables(d);
    commit_archive_close(&d->archive);
}

void commit_decided_check(const struct commit_decided *d)
{
    assert(d->cut_epoch <= commit_log_head(&d->log));
    assert((d->roster.history != 0) == (d->roster.voters_count > 0));
    assert(d->named_sources.count <= CONTROL_NAMES_MAX);
    assert(d->archive.entries_count <= COMMIT_ARCHIVE_ENTRIES_MAX);
    commit_partition_table_check(&d->partitions);
    for (size_t i = 1; i < d->log.count; i++) {
        assert(d->log.ranges[i - 1].last <= d->log.ranges[i].last);
    }
}
