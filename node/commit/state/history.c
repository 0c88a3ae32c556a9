/* Histories: which nodes belong to the same sequence of epochs.
 *
 * A node never takes state or proposals from outside its history. It changes to another history in
 * only three cases:
 *
 *   - It has none, and the other log extends its own. This is how new and emptied nodes join.
 *   - A forced recovery has replaced its history, and the other log extends its own.
 *   - It knows of no cut that the other log lacks, so it has nothing to lose, and discards its
 *     state. If that is true of both sides, the history with the lower id wins. A node never
 *     returns to a history that a forced recovery has replaced.
 *
 * Otherwise both histories continue separately, each with its own leader. That happens when
 * unconnected nodes start without `expect`, or when enough empty nodes start while all nodes with
 * the state are down. Nodes publish their history in gossip, so each side can ignore the other. */
#include "node/commit/internal.h"

#include "base/hash.h"

enum {
    FORMER_MS = 5000, /* The time that gossip needs to spread the history of a recovery. */
    /* The interval between requests for the state while this node has no history. */
    ASK_MS = 500,
    /* The interval once this node has a history of its own. */
    ASK_AGAIN_MS = 5000,
};

/* Returns the history that this node publishes in gossip, which may be COMMIT_HISTORY_DIVERGED. */
static uint64_t published_history(const struct commit *c)
{
    return commit_self(c)->epochs.history;
}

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
    return other != 0 && published_history(c) != 0 && other != published_history(c);
}

bool commit_history_is_foreign_state(const struct commit *c, const struct control_commit *state)
{
    return state->history != 0 && state->history != c->roster.history;
}

void commit_history_note_recovery(struct commit *c, uint64_t now_ms)
{
    c->histories.former_until_ms = now_ms + FORMER_MS;
}

uint64_t commit_history_find_holder(const struct commit *c)
{
    for (size_t i = 0; published_history(c) == 0 && i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (entry->is_member && is_history_id(entry->facts.epochs.history)) {
            return entry->facts.id;
        }
    }
    return 0;
}

uint64_t commit_history_of_proposer(const struct control_commit *value)
{
    bool is_founding =
            value->history == commit_cut_id(value->proposer, value->generation, value->attempt);

    return is_founding ? value->former_history : value->history;
}

/* --- changing to another history --- */

static bool value_has_cut(struct commit *c, struct bytes value)
{
    struct control_commit msg;

    return value.size > 0 && control_read_commit(&c->memory, value, &msg) && msg.has_cut;
}

/* Returns whether there is a cut at `cut_epoch` that only one of the two logs contains. A cut from
 * before the logs diverged is in both, so neither side would lose it. */
static bool is_cut_unshared(
        const struct commit *c, const struct commit_log *other, uint64_t cut_epoch)
{
    return cut_epoch != 0 && !commit_log_shares(&c->log, other, cut_epoch);
}

/* Returns whether this node knows of a cut that the other log lacks. That includes a cut that is
 * still running here or is only accepted, because other nodes may have decided it. */
static bool has_cut_to_lose(struct commit *c, const struct commit_log *other)
{
    return is_cut_unshared(c, other, c->cut_epoch) || c->local_cut.cut_id != 0 ||
           (c->acceptor.accepted.text != NULL &&
                   value_has_cut(c, bytes_text(c->acceptor.accepted.text)));
}

static bool may_discard_state(
        struct commit *c, const struct control_commit *state, const struct commit_log *log)
{
    return !has_cut_to_lose(c, log) &&
           (c->roster.history == 0 || state->history < c->roster.history ||
                   is_cut_unshared(c, log, state->cut_epoch) || value_has_cut(c, state->accepted));
}

/* The node forgets what it has accepted, so it needs a new disk id. */
static void discard_state(struct commit *c)
{
    commit_history_renew_disk_id(c);
    c->log.count = 0;
    c->cut_epoch = 0;
    commit_placement_clear(c);
    commit_names_discard(c);
    commit_partitions_discard(c);
    commit_message_emit_action(c, (struct commit_action){.type = COMMIT_DISCARDED});
}

bool commit_history_join(struct commit *c, const struct control_commit *state)
{
    bool is_successor = c->roster.history == 0 || c->roster.history == state->former_history;
    struct commit_log log = {.count = 0};

    assert(state->history != c->roster.history);
    if (state->history == 0 || state->history == c->roster.former_history || state->epoch == 0 ||
            !commit_log_merge(&log, state->log) || commit_log_head(&log) != state->epoch) {
        return false;
    }
    if (!is_successor || !commit_log_extends(&log, &c->log)) {
        if (!may_discard_state(c, state, &log)) {
            if (c->roster.history == 0) {
                commit_self(c)->epochs.history = COMMIT_HISTORY_DIVERGED;
            }
            return false;
        }
        discard_state(c);
    }
    commit_message_free_value(&c->acceptor.accepted);
    return true;
}

/* Logs of one history contradict each other only after a backup was restored, or a forced recovery
 * was interrupted. Merging them would report two cuts of one epoch as committed. */
bool commit_history_separate_if_diverged(struct commit *c, const struct control_commit *state)
{
    struct commit_log log = {.count = 0};

    assert(state->history == c->roster.history);
    if (state->history == 0 || !commit_log_merge(&log, state->log) ||
            commit_log_head(&log) < commit_log_head(&c->log) || commit_log_extends(&log, &c->log)) {
        return false;
    }
    commit_self(c)->epochs.history = COMMIT_HISTORY_DIVERGED;
    return true;
}

/* --- asking for the state of another history --- */

static bool has_other_history(const struct commit *c, const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && is_history_id(entry->facts.epochs.history) &&
           entry->facts.epochs.history != c->roster.history;
}

/* Requests the state of a member that has another history. The members are asked in turn, in case
 * one of them cannot be reached. */
void commit_history_tick(struct commit *c, uint64_t now_ms)
{
    size_t count = c->members->count;

    if (now_ms >= c->histories.former_until_ms) {
        c->histories.former_until_ms = 0;
    }
    if (!c->startup.has_joined || now_ms < c->histories.request_ms) {
        return;
    }
    c->histories.request_ms = DEADLINE_NEVER;
    for (size_t i = 0; i < count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[c->histories.turn++ % count];

        if (has_other_history(c, entry)) {
            commit_message_request_state(c, entry->facts.id);
            c->histories.request_ms = now_ms + (published_history(c) == 0 ? ASK_MS : ASK_AGAIN_MS);
            return;
        }
    }
}

void commit_history_on_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry)
{
    if (c->histories.request_ms == DEADLINE_NEVER && has_other_history(c, entry)) {
        c->histories.request_ms = now_ms;
    }
}
