/* Requests to grant or remove a source name, and the eviction policy of the table.
 *
 * A node repeats its request to the leader until it sees the result. The leader collects the
 * requests, and lists the resulting changes in the next epoch. A name can be granted or removed
 * only if no source holds it: the previous source has ended, or its node is not live.
 *
 * Eviction. When the table is full, each new name replaces a name whose source has ended.
 * Pipes and `send --from` generate a name for every run, and these must not push out the names
 * that users have chosen. A user's name is therefore evicted only while users hold more than
 * half of the table. If no name can be evicted, the new source waits. */
#include "node/commit/internal.h"

#include <stdio.h>

/* --- eviction --- */

static bool is_listed(const struct shuffle_names *names, const struct shuffle_name *name)
{
    return shuffle_names_find(names, name->stage, name->name) != NULL;
}

/* Returns the name of that kind (generated or not) whose source ended first, or NULL. Names
 * that are requested or are among the `changes` of the next epoch are not considered. */
static const struct shuffle_name *find_oldest(
        const struct commit *c, const struct shuffle_names *changes, bool is_generated)
{
    const struct shuffle_name *oldest = NULL;

    for (size_t i = 0; i < c->named_sources.count; i++) {
        const struct shuffle_name *name = &c->named_sources.items[i];

        if (name->ended != 0 && (oldest == NULL || name->ended < oldest->ended) &&
                shuffle_name_is_generated(name) == is_generated && !commit_names_is_held(c, name) &&
                !is_listed(changes, name) && !is_listed(&c->requested_names, name)) {
            oldest = name;
        }
    }
    return oldest;
}

/* The size of the table after the changes that have been planned so far. */
struct occupancy {
    size_t names;
    size_t user_names;
};

static void occupy(struct occupancy *o, const struct shuffle_name *name)
{
    o->names++;
    o->user_names += shuffle_name_is_generated(name) ? 0 : 1;
}

static void vacate(struct occupancy *o, const struct shuffle_name *name)
{
    o->names--;
    o->user_names -= shuffle_name_is_generated(name) ? 0 : 1;
}

static struct occupancy occupancy_of(const struct shuffle_names *names)
{
    struct occupancy o = {.names = 0};

    for (size_t i = 0; i < names->count; i++) {
        occupy(&o, &names->items[i]);
    }
    return o;
}

static const struct shuffle_name *find_victim(
        const struct commit *c, const struct shuffle_names *changes, const struct occupancy *o)
{
    const struct shuffle_name *victim =
            o->user_names > COMMIT_USER_NAMES_KEPT ? find_oldest(c, changes, false) : NULL;

    return victim != NULL ? victim : find_oldest(c, changes, true);
}

static bool has_room(const struct commit *c)
{
    const struct shuffle_names no_changes = {.items = NULL};
    struct occupancy o = occupancy_of(&c->named_sources);

    return o.names < CONTROL_NAMES_MAX || find_victim(c, &no_changes, &o) != NULL;
}

/* --- at the leader --- */

/* A request to remove a name describes the entry that its sender has seen. A request that was
 * delayed must not remove a newer entry with the same name. */
static bool is_same_entry(const struct shuffle_name *a, const struct shuffle_name *b)
{
    return a->generation == b->generation && a->number == b->number && a->records == b->records;
}

/* Returns whether the result of the request is already decided, and its sender has missed that. */
static bool is_outdated(const struct shuffle_name *wanted, const struct shuffle_name *known)
{
    if (wanted->is_removed) {
        return known == NULL || !is_same_entry(known, wanted);
    }
    return known != NULL && shuffle_name_has_same_source(known, wanted);
}

void commit_name_requests_add(struct commit *c, uint64_t from, const struct control_commit *want)
{
    for (size_t i = 0; i < want->names_count &&
                       commit_participants_find_without_feature(c, compat_knows_names) == 0;
            i++) {
        const struct shuffle_name *wanted = &want->names[i];
        const struct shuffle_name *known = commit_names_find(c, wanted);

        if (is_outdated(wanted, known)) {
            commit_message_send_state(c, from, CONTROL_STATE, 0, "");
        } else if (known == NULL ? !has_room(c) : commit_names_is_held(c, known)) {
            /* A source may have ended since the latest cut, which only another cut can reveal. */
            commit_proposal_include_stage(c, wanted->stage);
            commit_agenda_add(c, COMMIT_DUE_NAME_COUNTS);
            commit_agenda_add(c, COMMIT_DUE_CUT);
        } else if (c->requested_names.count < CONTROL_NAMES_MAX / 2) {
            /* Each request can also cause an eviction, so the limit ensures that all changes fit
             * into one epoch. */
            shuffle_names_set(&c->requested_names, wanted);
        }
    }
}

static void plan_removal(struct shuffle_names *changes, struct occupancy *o,
        const struct shuffle_name *known, uint64_t ended)
{
    shuffle_names_set(changes, &(struct shuffle_name){.stage = known->stage,
                                       .name = known->name,
                                       .ended = ended,
                                       .is_removed = true});
    vacate(o, known);
}

static void plan_new_name(const struct commit *c, struct shuffle_names *changes,
        struct occupancy *o, const struct shuffle_name *name)
{
    if (o->names == CONTROL_NAMES_MAX) {
        const struct shuffle_name *victim = find_victim(c, changes, o);

        if (victim == NULL) {
            return;
        }
        plan_removal(changes, o, victim, COMMIT_EVICTED_EPOCH);
    }
    shuffle_names_set(changes, name);
    occupy(o, name);
}

/* The table may have changed since the request arrived, so its conditions are checked again. */
static void plan_request(const struct commit *c, struct shuffle_names *changes, struct occupancy *o,
        const struct shuffle_name *wanted)
{
    const struct shuffle_name *known = commit_names_find(c, wanted);
    struct shuffle_name name = {.stage = wanted->stage, .name = wanted->name};

    if (is_outdated(wanted, known) || (known != NULL && commit_names_is_held(c, known))) {
        return;
    }
    if (wanted->is_removed) {
        if (commit_participants_find_without_feature(c, compat_removes_names) == 0) {
            plan_removal(changes, o, known, 0);
        }
        return;
    }
    name = known == NULL ? name : *known;
    name.node = wanted->node;
    name.generation = wanted->generation;
    name.number = wanted->number;
    if (known == NULL) {
        plan_new_name(c, changes, o, &name);
    } else {
        shuffle_names_set(changes, &name);
    }
}

struct shuffle_names commit_name_requests_plan(struct commit *c)
{
    struct shuffle_names changes = {.items = NULL};
    struct occupancy o;

    if (c->requested_names.count == 0) {
        return changes;
    }
    o = occupancy_of(&c->named_sources);
    for (size_t i = 0; i < c->requested_names.count; i++) {
        plan_request(c, &changes, &o, &c->requested_names.items[i]);
    }
    assert(o.names <= CONTROL_NAMES_MAX && changes.count <= CONTROL_NAMES_MAX);
    shuffle_names_clear(&c->requested_names);
    return changes;
}

/* --- at the requesting node --- */

static void send_request(struct commit *c, uint64_t now_ms, const struct shuffle_name *wanted)
{
    commit_message_ask_leader(c, now_ms,
            &(struct control_commit){.step = CONTROL_WANT, .names = wanted, .names_count = 1});
    commit_tick(c, now_ms);
}

void commit_request_source_name(struct commit *c, uint64_t now_ms,
        const struct shuffle_name *wanted, char why[static STAGE_REASON_BYTES])
{
    const struct shuffle_name *known = commit_names_find(c, wanted);
    uint64_t outdated = commit_participants_find_without_feature(c, compat_knows_names);
    int size = (int)wanted->name.size;
    const char *name = (const char *)wanted->name.data;

    if (outdated != 0) {
        commit_waiting_describe((struct commit_wait){COMMIT_WAIT_NAMES_UNSUPPORTED, outdated}, why);
        return;
    }
    if (known != NULL && commit_names_is_held(c, known)) {
        (void)snprintf(why, STAGE_REASON_BYTES,
                "waiting for the source on node %" PRIu64
                " that is already using the name \"%.*s\"",
                known->node, size, name);
    } else if (known == NULL && !has_room(c)) {
        (void)snprintf(why, STAGE_REASON_BYTES,
                "waiting for room in the table of %d source names; list them with weft info -o "
                "json, and remove one with: weft forget source STAGE NAME",
                CONTROL_NAMES_MAX);
    } else if (!commit_waiting_explain(c, now_ms, why)) {
        (void)snprintf(why, STAGE_REASON_BYTES,
                "waiting for node %" PRIu64 ", the leader, to register the source name \"%.*s\"",
                commit_participants_find_leader(c), size, name);
    }
    send_request(c, now_ms, wanted);
}

int commit_forget_source_name(struct commit *c, uint64_t now_ms, const struct shuffle_name *name,
        uint64_t since, struct error *err)
{
    const struct shuffle_name *known = commit_names_find(c, name);
    uint64_t outdated = commit_participants_find_without_feature(c, compat_removes_names);
    struct shuffle_name wanted;

    if (outdated != 0) {
        return error_set(err, ERR_INVALID,
                "node %" PRIu64
                " runs a version of Weft that cannot remove names; upgrade it first",
                outdated);
    }
    /* This node's table is known to be current only after a new epoch. */
    if (known == NULL && commit_log_head(&c->log) <= since) {
        commit_request_outcome(c, now_ms, since + 1);
        return 0;
    }
    if (known == NULL) {
        return error_set(err, ERR_NOT_FOUND,
                "the stage %.*s has no source named \"%.*s\"; weft info -o json lists the names",
                (int)name->stage.size, (const char *)name->stage.data, (int)name->name.size,
                (const char *)name->name.data);
    }
    /* Each request for a held name causes a cut, which releases it if its source is gone. */
    if (commit_names_is_held(c, known) && c->cut_epoch > since + COMMIT_FORGET_EPOCHS) {
        return error_set(err, ERR_INVALID,
                "a source on node %" PRIu64
                " is using the name \"%.*s\"; stop it first, or if it has exited, try again when "
                "the sinks of its stage accept records",
                known->node, (int)name->name.size, (const char *)name->name.data);
    }
    wanted = *known;
    wanted.is_removed = true;
    send_request(c, now_ms, &wanted);
    return 0;
}
