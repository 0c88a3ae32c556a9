/* The members that a leader asks, and what their answers are enough for. */
#include "node/commit/internal.h"

#include <stdlib.h>

/* --- nodes --- */

bool commit_is_participant(const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && entry->facts.can_commit &&
           (entry->facts.active || entry->facts.draining);
}

const struct shuffle_member_entry *commit_node_at(
        const struct commit *c, size_t i)
{
    const struct shuffle_member_entry *others = c->members->items;
    uint64_t own = c->options.id;

    if (i > 0 && others[i - 1].facts.id >= own) {
        return &others[i - 1];
    }
    return i < c->members->count && others[i].facts.id < own ? &others[i]
                                                             : c->own.items;
}

const struct shuffle_member_entry *commit_find_node(
        const struct commit *c, uint64_t id)
{
    return id == c->options.id ? c->own.items
                               : shuffle_members_find(c->members, id);
}

static bool can_lead(const struct shuffle_member_entry *entry)
{
    return !entry->facts.epochs.is_known || entry->facts.epochs.can_lead;
}

/* If no node can lead, the first one tries. */
uint64_t commit_leader(const struct commit *c)
{
    uint64_t first = 0;

    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_node_at(c, i);

        if (commit_is_participant(entry) && entry->facts.active) {
            if (can_lead(entry)) {
                return entry->facts.id;
            }
            first = first == 0 ? entry->facts.id : first;
        }
    }
    return first;
}

bool commit_can_split(const struct commit *c)
{
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (commit_is_participant(entry) && !entry->facts.epochs.is_known) {
            return false;
        }
    }
    return true;
}

/* --- participants --- */

void commit_set_asked(struct commit *c, uint64_t now_ms, bool with_silent)
{
    struct commit_lead *lead = &c->lead;

    free(lead->asked);
    lead->asked = shuffle_allocated(
            calloc(c->members->count + 1, sizeof(*lead->asked)));
    lead->asked_count = 0;
    lead->answers = 0;
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_node_at(c, i);
        uint64_t id = entry->facts.id;

        if (entry == c->own.items ||
                (commit_is_participant(entry) &&
                        (with_silent || !commit_is_silent(c, id)))) {
            lead->asked[lead->asked_count++] =
                    (struct commit_participant){.id = id,
                            .generation = entry->facts.generation,
                            .heard_ms = now_ms};
        }
    }
}

struct commit_participant *commit_find_asked(
        const struct commit_lead *lead, uint64_t id)
{
    for (size_t i = 0; i < lead->asked_count; i++) {
        if (lead->asked[i].id == id) {
            return &lead->asked[i];
        }
    }
    return NULL;
}

bool commit_count_answer(struct commit_lead *lead, uint64_t from)
{
    struct commit_participant *asked = commit_find_asked(lead, from);

    if (asked == NULL || asked->has_answered) {
        return false;
    }
    asked->has_answered = true;
    lead->answers++;
    return true;
}

/* --- quorums --- */

/* Without `expect`, a live node may know a keeper that this one does not. A silent one is
 * skipped if it publishes what it knows. */
static bool has_heard_all(const struct commit *c)
{
    for (size_t i = 0; i < c->lead.asked_count; i++) {
        const struct commit_participant *asked = &c->lead.asked[i];
        const struct shuffle_member_entry *entry =
                commit_find_node(c, asked->id);

        if (!asked->has_answered &&
                !(commit_is_silent(c, asked->id) && entry != NULL &&
                        entry->facts.epochs.is_known)) {
            return false;
        }
    }
    return true;
}

/* All live nodes know the keeper of the value. */
static bool has_told_all(const struct commit *c)
{
    const struct commit_accepted *value = &c->lead.value;

    for (size_t i = 0; i < c->lead.asked_count; i++) {
        const struct commit_participant *asked = &c->lead.asked[i];
        const struct shuffle_member_entry *entry =
                commit_find_node(c, asked->id);

        if (!asked->has_answered && entry != NULL &&
                !(entry->facts.epochs.is_known &&
                        entry->facts.epochs.keeper == value->keeper &&
                        entry->facts.epochs.epoch >= value->epoch)) {
            return false;
        }
    }
    return true;
}

bool commit_gets_keeper(const struct commit *c)
{
    return c->options.expect == 0 && c->keeper == 0;
}

/* What a leader without `expect` needs beside its own answer and that of the keeper. */
static bool knows_enough(const struct commit *c)
{
    if (c->options.expect > 0) {
        return true;
    }
    if (c->lead.state == COMMIT_ELECTING) {
        return has_heard_all(c) &&
               (c->keeper != 0 || c->keeper_epoch <= commit_log_head(&c->log));
    }
    return c->keeper != 0 || has_told_all(c);
}

bool commit_has_quorum(const struct commit *c)
{
    const struct commit_participant *self =
            commit_find_asked(&c->lead, c->options.id);
    const struct commit_participant *keeper =
            commit_find_asked(&c->lead, c->keeper);

    return self->has_answered && knows_enough(c) &&
           (c->keeper == 0 || (keeper != NULL && keeper->has_answered)) &&
           c->lead.answers > c->options.expect / 2;
}
