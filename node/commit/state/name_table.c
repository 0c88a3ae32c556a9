#include "node/commit/state/name_table.h"

#include "node/commit/state/action_queue.h"
#include "node/commit/state/participants.h"

const struct shuffle_name *commit_name_table_find(
        const struct commit *c, const struct shuffle_name *name)
{
    return shuffle_names_find(&c->decided.named_sources, name->stage, name->name);
}

bool commit_name_table_is_held(const struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_member_entry *entry =
            name->node == 0 ? NULL : commit_participants_find_node(c, name->node);

    return entry != NULL && entry->facts.live && entry->facts.generation == name->generation;
}

uint64_t commit_count_ended_sources(const struct commit *c, struct bytes stage, uint64_t since)
{
    uint64_t count = 0;

    for (size_t i = 0; i < c->decided.named_sources.count; i++) {
        count += c->decided.named_sources.items[i].ended > since &&
                                 bytes_equal(c->decided.named_sources.items[i].stage, stage)
                         ? 1
                         : 0;
    }
    return count;
}

/* --- counts and positions in a cut --- */

/* A source that has reported no position yet keeps the position that it resumed from. */
static void count_source(struct commit *c, struct shuffle_name name)
{
    const struct shuffle_name *known = commit_name_table_find(c, &name);

    if (known != NULL && name.position.size == 0) {
        name.position = known->position;
        name.position_at = known->position_at;
    }
    if (known == NULL || known->records != name.records || known->position_at != name.position_at ||
            !bytes_equal(known->position, name.position) ||
            !shuffle_name_has_same_source(known, &name)) {
        shuffle_names_set(&c->local_cut.named_sources, &name);
    }
}

void commit_name_table_list_changes(
        struct commit *c, const struct shuffle_names *present, bool is_complete)
{
    shuffle_names_clear(&c->local_cut.named_sources);
    for (size_t i = 0; i < present->count; i++) {
        count_source(c, present->items[i]);
    }
    for (size_t i = 0; is_complete && i < c->decided.named_sources.count; i++) {
        struct shuffle_name name = c->decided.named_sources.items[i];

        if (name.node == c->options.id && name.generation == c->options.generation &&
                shuffle_names_find(present, name.stage, name.name) == NULL) {
            name.node = 0; /* Its source has failed, so the name is released. */
            shuffle_names_set(&c->local_cut.named_sources, &name);
        }
    }
}

/* --- decided epochs --- */

/* Tells the streams if the name now belongs to another source. */
static void report_holder(struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_name *known = commit_name_table_find(c, name);
    struct shuffle_name pair[2] = {*name, {.stage = name->stage, .name = name->name}};

    if (known != NULL) {
        pair[1] = *known;
    }
    if (!shuffle_name_has_same_source(&pair[0], &pair[1])) {
        commit_action_queue_push(
                c, (struct commit_action){
                           .type = COMMIT_NAMED, .name = &pair[0], .previous_name = &pair[1]});
    }
}

/* Removes an entry from the table and reports the removal. Does nothing if `known` is NULL. */
static void remove_name(
        struct commit *c, const struct shuffle_name *known, enum commit_removal removal)
{
    if (known != NULL) {
        commit_action_queue_push(
                c, (struct commit_action){
                           .type = COMMIT_NAME_REMOVED, .removal = removal, .name = known});
        shuffle_names_remove(
                &c->decided.named_sources, (size_t)(known - c->decided.named_sources.items));
    }
}

/* A leader of Weft 0.3 does not list evictions. It expects every node with a full table to
 * evict the released name that ended first, and it may grant more names than can be evicted.
 * Returns false if there is no room. */
static bool make_room(struct commit *c)
{
    const struct shuffle_name *oldest = NULL;

    for (size_t i = 0; c->decided.named_sources.count == CONTROL_NAMES_MAX &&
                       i < c->decided.named_sources.count;
            i++) {
        const struct shuffle_name *name = &c->decided.named_sources.items[i];

        if (name->ended != 0 && name->node == 0 &&
                (oldest == NULL || name->ended < oldest->ended)) {
            oldest = name;
        }
    }
    remove_name(c, oldest, COMMIT_EVICTED);
    return c->decided.named_sources.count < CONTROL_NAMES_MAX;
}

/* A grant for which there is no room is ignored, and its source requests the name again. */
static void set_name(struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_name *known = commit_name_table_find(c, name);
    struct shuffle_name next = *name;

    if (known == NULL && !make_room(c)) {
        return;
    }
    if (name->node != 0) {
        report_holder(c, name);
    }
    /* A finished source that is started again counts as ended until it adds records. */
    if (known != NULL && name->ended == 0 && name->records == known->records) {
        next.ended = known->ended;
    }
    /* A grant repeats the name's old position, which must not undo `weft forget partition`. */
    if (known != NULL && name->records > known->records) {
        commit_partition_table_note_passed(&c->decided.partitions, name);
    }
    shuffle_names_set(&c->decided.named_sources, &next);
}

void commit_name_table_apply(struct commit *c, const struct epoch_value *value)
{
    for (size_t i = 0; i < value->names_count; i++) {
        const struct shuffle_name *name = &value->names[i];

        if (name->is_removed) {
            remove_name(c, commit_name_table_find(c, name),
                    name->ended == COMMIT_EVICTED_EPOCH ? COMMIT_EVICTED : COMMIT_FORGOTTEN);
            c->decided.removal_epoch = value->epoch;
        } else {
            set_name(c, name);
        }
    }
}

void commit_name_table_replace(struct commit *c, const struct epoch_state *state, uint64_t head)
{
    struct shuffle_names names = {.items = NULL};

    /* A node of Weft 0.2 never sends names, so an empty list does not show that any were
     * removed. */
    if (state->names_count == 0 && state->removal_epoch <= head) {
        return;
    }
    for (size_t i = 0; i < state->names_count; i++) {
        report_holder(c, &state->names[i]);
        shuffle_names_set(&names, &state->names[i]);
    }
    for (size_t i = c->decided.named_sources.count; i > 0; i--) {
        const struct shuffle_name *known = &c->decided.named_sources.items[i - 1];

        if (shuffle_names_find(&names, known->stage, known->name) == NULL) {
            remove_name(c, known, COMMIT_REMOVED_IN_MISSED_EPOCH);
        }
    }
    shuffle_names_clear(&c->decided.named_sources);
    c->decided.named_sources = names;
    if (c->decided.removal_epoch < state->removal_epoch) {
        c->decided.removal_epoch = state->removal_epoch;
    }
}

void commit_name_table_discard(struct commit *c)
{
    while (c->decided.named_sources.count > 0) {
        remove_name(c, &c->decided.named_sources.items[c->decided.named_sources.count - 1],
                COMMIT_REMOVED_IN_MISSED_EPOCH);
    }
    c->decided.removal_epoch = 0;
}
