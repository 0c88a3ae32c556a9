/* Implements `weft forget node`, which removes voters that will not return.
 *
 * The node that received the command checks it against gossip, and repeats a request to the leader
 * until the roster no longer lists the nodes. While a majority of the voters is present, an
 * ordinary epoch removes the absent ones (policy/voters.h).
 *
 * Without a majority only a forced recovery helps. The leader holds an election in which all
 * responding participants take the place of the majority. It thereby obtains the longest log among
 * them, completes any cut that one of them has accepted, and starts a new history. Epochs that
 * only the absent voters knew are lost. */
#include "node/commit/commit.h"

#include <inttypes.h>

#include "base/error.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/policy/keeper.h"
#include "node/commit/policy/quorum.h"
#include "node/commit/state/participants.h"

static bool is_given_up(const struct commit_forget *forget, uint64_t id)
{
    for (size_t i = 0; i < forget->count; i++) {
        if (forget->ids[i] == id) {
            return true;
        }
    }
    return false;
}

/* Returns an absent voter, or 0 if there is none. If `named` is set, only the voters that the
 * command lists are considered, and otherwise only the voters that it does not list. */
static uint64_t find_absent_voter(
        const struct commit *c, const struct commit_forget *forget, bool named)
{
    for (size_t i = 0; i < c->decided.roster.voters_count; i++) {
        const struct control_node *voter = &c->decided.roster.voters[i];

        if (!commit_voter_is_present(c, voter) && is_given_up(forget, voter->id) == named) {
            return voter->id;
        }
    }
    return 0;
}

/* Fails if one of the listed nodes is running. A voter that has returned with an empty disk may
 * still be forgotten, because it has lost its promises and no longer counts as that voter. */
static int check_not_running(
        const struct commit *c, const struct commit_forget *forget, struct error *err)
{
    for (size_t i = 0; i < forget->count; i++) {
        uint64_t id = forget->ids[i];
        const struct shuffle_member_entry *entry = commit_participants_find_node(c, id);
        const struct control_node *voter = commit_roster_find_voter(&c->decided.roster, id);
        bool is_lost = voter != NULL
                               ? !commit_voter_is_present(c, voter)
                               : c->decided.roster.history == 0 && !commit_quorum_is_possible(c);

        if (entry != NULL && commit_participants_include(c, entry) && !is_lost) {
            return error_set(err, ERR_INVALID,
                    "node %" PRIu64 " is running; stop it first. A node that is stopped with "
                    "SIGTERM hands over its vote by itself",
                    id);
        }
    }
    return 0;
}

static int check_force(
        const struct commit *c, const struct commit_forget *forget, struct error *err)
{
    uint64_t unnamed = find_absent_voter(c, forget, false);
    uint64_t outdated = commit_keeper_find_outdated(c, true);

    if (!forget->is_forced) {
        return error_set(err, ERR_INVALID,
                "the cluster has no majority that could remove a node. Start the missing nodes, or "
                "add --force if they are lost for good; the latest commits may then be lost");
    }
    if (unnamed == 0 && commit_keeper_is_absent(c) && c->decided.keeper != COMMIT_KEEPER_FENCE &&
            !is_given_up(forget, c->decided.keeper)) {
        unnamed = c->decided.keeper;
    }
    if (unnamed != 0) {
        return error_set(err, ERR_INVALID,
                "node %" PRIu64 " is missing too, and may know the latest commits. Start it, or "
                "add it to the command if it is lost for good",
                unnamed);
    }
    if (outdated != 0) {
        return error_set(err, ERR_INVALID,
                "node %" PRIu64 " runs a version of Weft that cannot take part in a recovery; "
                "upgrade or stop it first",
                outdated);
    }
    return 0;
}

int commit_forget_begin(const struct commit *c, struct commit_forget *forget, struct error *err)
{
    int code = check_not_running(c, forget, err);

    if (!commit_self(c)->active) {
        return error_set(err, ERR_INVALID,
                "this node is still joining the cluster, or is leaving it; try again in a few "
                "seconds, or on another node");
    }
    if (code == 0 && !commit_quorum_is_possible(c)) {
        code = check_force(c, forget, err);
    }
    forget->history = c->decided.roster.history;
    forget->is_recovery = !commit_quorum_is_possible(c);
    return code;
}

int commit_forget_continue(struct commit *c, uint64_t now_ms, const struct commit_forget *forget,
        bool *is_done, struct error *err)
{
    bool has_quorum = commit_quorum_is_possible(c);
    bool has_voter = find_absent_voter(c, forget, true) != 0;
    bool may_force = !has_quorum && c->decided.roster.history == forget->history;
    const struct epoch_message want = {
            EPOCH_WANT_VOTER_REMOVAL, .want_voter_removal = {.history = c->decided.roster.history,
                                              .roster_epoch = c->decided.roster.epoch,
                                              .is_forced = may_force}};
    int code = may_force ? check_force(c, forget, err) : 0;

    *is_done = has_quorum && !has_voter && commit_roster_is_confirmed(c);
    if (code == 0 && (has_voter || may_force)) {
        commit_messenger_ask_leader(c, now_ms, &want);
        commit_tick(c, now_ms);
    } else if (code == 0 && !commit_roster_is_confirmed(c)) {
        /* This node may have missed the epoch that confirms the new roster. */
        commit_request_outcome(c, now_ms, c->decided.roster.epoch + 1);
    }
    return code;
}
