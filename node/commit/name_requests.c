/* The requests of this node to grant or remove a source name. A node repeats its request to the
 * leader until it sees the result. */
#include "node/commit/commit.h"

#include <inttypes.h>

#include "base/error.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/diagnosis/waiting.h"
#include "node/commit/policy/name_plan.h"
#include "node/commit/state/leadership.h"
#include "node/commit/state/node_wait.h"
#include "node/commit/state/participants.h"
#include "node/control/compat.h"

static void send_request(struct commit *c, uint64_t now_ms, const struct shuffle_name *wanted)
{
    commit_messenger_ask_leader(c, now_ms,
            &(struct epoch_message){
                    EPOCH_WANT_NAMES, .want_names = {.names = wanted, .names_count = 1}});
    commit_tick(c, now_ms);
}

void commit_request_source_name(struct commit *c, uint64_t now_ms,
        const struct shuffle_name *wanted, struct shuffle_reason *why)
{
    const struct shuffle_name *known = commit_find_name(c, wanted);
    uint64_t outdated = commit_participants_find_without_feature(c, compat_knows_names);
    uint64_t leader = commit_leadership_find_leader(c);
    int size = (int)wanted->name.size;
    const char *name = (const char *)wanted->name.data;

    if (outdated != 0) {
        commit_node_wait_describe(
                (struct commit_wait){COMMIT_WAIT_NAMES_UNSUPPORTED, outdated}, why);
        why->code = SHUFFLE_WAIT_SOURCE_NAME;
        return;
    }
    if (known != NULL && commit_participants_hold_name(c, known)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, known->node,
                "waiting for the source on node %" PRIu64
                " that is already using the name \"%.*s\"",
                known->node, size, name);
    } else if (known == NULL && !commit_name_plan_has_room(c)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, 0,
                "waiting for room in the table of %d source names; list them with weft info -o "
                "json, and remove one with: weft forget source STAGE NAME",
                CONTROL_NAMES_MAX);
    } else if (!commit_waiting_explain(c, now_ms, why)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, leader,
                "waiting for node %" PRIu64 ", the leader, to register the source name \"%.*s\"",
                leader, size, name);
    }
    /* Whatever holds up the cluster, the source itself is waiting for its name. */
    why->code = SHUFFLE_WAIT_SOURCE_NAME;
    send_request(c, now_ms, wanted);
}

int commit_forget_source_name(struct commit *c, uint64_t now_ms, const struct shuffle_name *name,
        uint64_t since, struct error *err)
{
    const struct shuffle_name *known = commit_find_name(c, name);
    uint64_t outdated = commit_participants_find_without_feature(c, compat_removes_names);
    struct shuffle_name wanted;

    if (outdated != 0) {
        return error_set(err, ERR_INVALID,
                "node %" PRIu64
                " runs a version of Weft that cannot remove names; upgrade it first",
                outdated);
    }
    /* This node's table is known to be current only after a new epoch. */
    if (known == NULL && commit_head(c) <= since) {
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
    if (commit_participants_hold_name(c, known) &&
            c->decided.cut_epoch > since + COMMIT_FORGET_EPOCHS) {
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
