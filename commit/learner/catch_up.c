#include "commit/learner/catch_up.h"

#include <assert.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "commit/acceptor/messenger.h"
#include "commit/learner/learner.h"
#include "commit/state/history.h"
#include "commit/state/participants.h"

enum {
    /* The interval between requests for the state while this node has no history. */
    ASK_MS = 500,
    /* The interval once this node has a history of its own. */
    ASK_AGAIN_MS = 5000,
    /* The time that a lagging node waits for a state before it may ask again. It doubles with each
     * unanswered request, so that an overloaded node is not given ever more work. */
    TIMEOUT_MIN_MS = 500,
    TIMEOUT_MAX_MS = 2000,
};

/* --- requesting missed epochs --- */

static bool is_pending(
        const struct commit *c, uint64_t now_ms, const struct commit_state_request *request)
{
    return commit_head(c) < request->epoch && now_ms < request->sent_ms + request->timeout_ms &&
           commit_participants_include_id(c, request->peer);
}

static void request_epochs(struct commit *c, uint64_t now_ms, struct commit_state_request *latest,
        uint64_t peer, uint64_t epoch)
{
    uint64_t timeout_ms = TIMEOUT_MIN_MS;

    if (is_pending(c, now_ms, latest)) {
        return;
    }
    if (commit_head(c) < latest->epoch && peer == latest->peer) {
        timeout_ms = MIN(2 * latest->timeout_ms, TIMEOUT_MAX_MS);
    }
    *latest = (struct commit_state_request){
            .peer = peer, .epoch = epoch, .sent_ms = now_ms, .timeout_ms = timeout_ms};
    commit_messenger_send_state(c, peer, EPOCH_STATE_REQUEST);
}

void commit_catch_up_on_gap(struct commit *c, uint64_t now_ms, uint64_t from, uint64_t epoch)
{
    request_epochs(c, now_ms, &c->catch_up.after_gap, from, epoch);
}

bool commit_catch_up_awaits_state(const struct commit *c, uint64_t now_ms)
{
    return is_pending(c, now_ms, &c->catch_up.after_abridged);
}

/* --- changing to another history --- */

static bool has_accepted_cut(const struct epoch_state *state)
{
    struct commit_value value = {.text = NULL};
    bool has_cut = commit_value_parse(&value, state->accepted) && value.decoded.has_cut;

    commit_value_clear(&value);
    return has_cut;
}

/* Returns whether there is a cut at `cut_epoch` that only one of the two logs contains. A cut from
 * before the logs diverged is in both, so neither side would lose it. */
static bool is_cut_unshared(
        const struct commit *c, const struct commit_log *other, uint64_t cut_epoch)
{
    return cut_epoch != 0 && !commit_log_shares(&c->decided.log, other, cut_epoch);
}

/* Returns whether this node knows of a cut that the other log lacks. That includes a cut that is
 * still running here or is only accepted, because other nodes may have decided it. */
static bool has_cut_to_lose(const struct commit *c, const struct commit_log *other)
{
    return is_cut_unshared(c, other, c->decided.cut_epoch) || c->local_cut.cut_id != 0 ||
           c->acceptor.accepted.decoded.has_cut;
}

static bool may_discard_state(
        const struct commit *c, const struct epoch_state *state, const struct commit_log *log)
{
    return !has_cut_to_lose(c, log) &&
           (c->decided.roster.history == 0 || state->roster.history < c->decided.roster.history ||
                   is_cut_unshared(c, log, state->cut_epoch) || has_accepted_cut(state));
}

/* Prepares this node to join the history of `state`, and returns false if it must not. On success
 * this node's log is a prefix of the state's log, possibly because it was discarded, and the caller
 * must adopt the state. */
static bool join_history(struct commit *c, const struct epoch_state *state)
{
    bool is_successor = c->decided.roster.history == 0 ||
                        c->decided.roster.history == state->roster.former_history;
    struct commit_log log = {.count = 0};

    assert(state->roster.history != 0 && state->roster.history != c->decided.roster.history);
    if (state->roster.history == c->decided.roster.former_history || state->epoch == 0 ||
            !commit_log_merge(&log, state->log) || commit_log_head(&log) != state->epoch) {
        return false;
    }
    if (!is_successor || !commit_log_extends(&log, &c->decided.log)) {
        if (!may_discard_state(c, state, &log)) {
            if (c->decided.roster.history == 0) {
                commit_self(c)->epochs->history = COMMIT_HISTORY_DIVERGED;
            }
            return false;
        }
        commit_learner_discard(c);
    }
    commit_value_clear(&c->acceptor.accepted);
    return true;
}

/* --- adopting a state --- */

void commit_catch_up_adopt(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state)
{
    if (commit_archive_receive(&c->decided.archive, state->archive) && state->is_abridged) {
        /* The sender has more buckets for this node than fit into one answer. */
        c->catch_up.after_abridged = (struct commit_state_request){.peer = from,
                .epoch = state->epoch,
                .sent_ms = now_ms,
                .timeout_ms = TIMEOUT_MIN_MS};
        commit_messenger_send_state(c, from, EPOCH_STATE_REQUEST);
        return;
    }
    switch (commit_history_classify(c, state)) {
    case COMMIT_STANDING_SAME:
        /* A state with the same latest epoch proves that the placements are current. */
        if (c->startup.has_joined) {
            commit_learner_confirm_placements(c);
        }
        break;
    case COMMIT_STANDING_AHEAD:
        assert(state->epoch > commit_head(c));
        if (state->is_abridged) {
            request_epochs(c, now_ms, &c->catch_up.after_abridged, from, state->epoch);
        } else {
            commit_learner_load(c, now_ms, state);
        }
        break;
    case COMMIT_STANDING_BEHIND:
        break;
    case COMMIT_STANDING_DIVERGED:
        /* The others now treat this node as if it belonged to another history. */
        commit_self(c)->epochs->history = COMMIT_HISTORY_DIVERGED;
        break;
    case COMMIT_STANDING_FOREIGN:
        /* commit_catch_up_tick requests the whole state of another history. */
        if (!state->is_abridged && commit_archive_can_load(&c->decided.archive, state->archive) &&
                join_history(c, state)) {
            commit_learner_load(c, now_ms, state);
        }
        break;
    }
}

/* --- requests that gossip causes --- */

/* Requests the state of a member that has another history. The members are asked in turn, in case
 * one of them cannot be reached. */
void commit_catch_up_tick(struct commit *c, uint64_t now_ms)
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

        if (commit_history_is_other(c, entry)) {
            commit_messenger_send_state(c, entry->facts.id, EPOCH_STATE_REQUEST);
            c->histories.request_ms =
                    now_ms + (commit_self(c)->epochs->history == 0 ? ASK_MS : ASK_AGAIN_MS);
            return;
        }
    }
}

void commit_catch_up_on_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry)
{
    if (c->histories.request_ms == DEADLINE_NEVER && commit_history_is_other(c, entry)) {
        c->histories.request_ms = now_ms;
    }
}

bool commit_catch_up_request_newer_table(struct commit *c)
{
    size_t count = c->members->count;

    /* The members are asked in turn, in case one of them cannot be reached. */
    for (size_t i = 0; i < count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[c->startup.turn++ % count];

        if (commit_participants_include(c, entry) &&
                control_epochs_of(&entry->facts)->history == c->decided.roster.history &&
                control_epochs_of(&entry->facts)->partitions_epoch > commit_head(c)) {
            commit_messenger_send_state(c, entry->facts.id, EPOCH_STATE_REQUEST);
            return true;
        }
    }
    return false;
}
