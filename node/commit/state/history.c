#include "node/commit/state/history.h"

#include "base/hash.h"

enum {
    FORMER_MS = 5000, /* The time that gossip needs to spread the history of a recovery. */
};

static bool is_history_id(uint64_t history)
{
    return history != 0 && history != COMMIT_HISTORY_DIVERGED;
}

void commit_history_renew_disk_id(struct commit *c)
{
    uint64_t *disk = &commit_self(c)->epochs.disk;
    const uint64_t parts[] = {c->options.seed, c->options.id, c->options.generation, *disk};

    *disk = hash_words(parts, 4) | 1;
}

bool commit_history_is_foreign(const struct commit *c, const struct shuffle_member *facts)
{
    uint64_t other = facts->epochs.history;

    if (c->histories.former_until_ms != 0 && other == c->roster.former_history) {
        return false;
    }
    return other != 0 && commit_self(c)->epochs.history != 0 &&
           other != commit_self(c)->epochs.history;
}

bool commit_history_is_foreign_state(const struct commit *c, const struct epoch_state *state)
{
    return state->roster.history != 0 && state->roster.history != c->roster.history;
}

void commit_history_note_recovery(struct commit *c, uint64_t now_ms)
{
    c->histories.former_until_ms = now_ms + FORMER_MS;
}

uint64_t commit_history_find_holder(const struct commit *c)
{
    for (size_t i = 0; commit_self(c)->epochs.history == 0 && i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (entry->is_member && is_history_id(entry->facts.epochs.history)) {
            return entry->facts.id;
        }
    }
    return 0;
}

uint64_t commit_history_of_proposer(const struct epoch_value *value)
{
    bool is_founding = value->roster.history ==
                       commit_cut_id(value->proposer, value->generation, value->attempt);

    return is_founding ? value->roster.former_history : value->roster.history;
}

bool commit_history_is_other(const struct commit *c, const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && is_history_id(entry->facts.epochs.history) &&
           entry->facts.epochs.history != c->roster.history;
}
