#include "commit/state/history.h"

#include "base/hash.h"

static bool is_history_id(uint64_t history)
{
    return history != 0 && history != COMMIT_HISTORY_DIVERGED;
}

void commit_history_renew_disk_id(struct commit *c)
{
    uint64_t *disk = &commit_self(c)->epochs->disk;
    const uint64_t parts[] = {c->options.seed, c->options.id, c->options.generation, *disk};

    *disk = hash_words(parts, 4) | 1;
}

bool commit_history_is_foreign(const struct commit *c, const struct shuffle_member *facts)
{
    uint64_t other = control_epochs_of(facts)->history;

    if (c->histories.former_until_ms != 0 && other == c->decided.roster.former_history) {
        return false;
    }
    return other != 0 && commit_self(c)->epochs->history != 0 &&
           other != commit_self(c)->epochs->history;
}

static bool contradicts_log(const struct commit *c, const struct epoch_state *state)
{
    struct commit_log log = {.count = 0};

    return commit_log_merge(&log, state->log) && commit_log_head(&log) >= commit_head(c) &&
           !commit_log_extends(&log, &c->decided.log);
}

enum commit_standing commit_history_classify(
        const struct commit *c, const struct epoch_state *state)
{
    uint64_t history = state->roster.history;
    uint64_t head = commit_head(c);

    if (history != c->decided.roster.history) {
        return history == 0 ? COMMIT_STANDING_BEHIND : COMMIT_STANDING_FOREIGN;
    }
    if (history != 0 && contradicts_log(c, state)) {
        return COMMIT_STANDING_DIVERGED;
    }
    if (state->epoch == head) {
        return COMMIT_STANDING_SAME;
    }
    return state->epoch > head ? COMMIT_STANDING_AHEAD : COMMIT_STANDING_BEHIND;
}

bool commit_history_is_overtaken(const struct commit *c, const struct epoch_state *state)
{
    return state->roster.history == c->decided.roster.history && state->epoch > commit_head(c);
}

uint64_t commit_history_find_holder(const struct commit *c)
{
    for (size_t i = 0; commit_self(c)->epochs->history == 0 && i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (entry->is_member && is_history_id(control_epochs_of(&entry->facts)->history)) {
            return entry->facts.id;
        }
    }
    return 0;
}

bool commit_history_is_listening(const struct commit *c)
{
    return c->options.has_disk && !c->startup.has_joined && !commit_self(c)->draining &&
           c->decided.roster.history == 0 && commit_history_find_holder(c) == 0;
}

uint64_t commit_history_of_proposer(const struct epoch_value *value)
{
    bool is_founding = value->roster.history == commit_cut_id_of(value);

    return is_founding ? value->roster.former_history : value->roster.history;
}

bool commit_history_is_other(const struct commit *c, const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && entry->facts.can_commit &&
           is_history_id(control_epochs_of(&entry->facts)->history) &&
           control_epochs_of(&entry->facts)->history != c->decided.roster.history;
}
