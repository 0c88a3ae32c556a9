/* Implements `weft forget partition` and `weft forget stage`, at the node that received the
 * command. */
#include "node/commit/commit.h"

#include <inttypes.h>
#include <string.h>

#include "base/error.h"
#include "node/commit/partition_claims.h"
#include "node/commit/state/participants.h"
#include "node/control/compat.h"

enum {
    /* The time for which `weft forget` waits for the release of a worker that has just exited. */
    RELEASE_MS = 2000,
};

/* Returns an entry that the command covers and that a worker holds, or NULL. */
static const struct shuffle_partition *find_held(
        const struct shuffle_partition *first, const struct commit_partition_forget *forget)
{
    for (uint32_t i = 0; i < first->count; i++) {
        if ((forget->is_whole_stage || i == forget->index) && commit_partition_is_held(&first[i])) {
            return &first[i];
        }
    }
    return NULL;
}

static bool is_forgotten(
        const struct shuffle_partition *first, const struct commit_partition_forget *forget)
{
    return first == NULL || first->count != forget->count ||
           (!forget->is_whole_stage && first[forget->index].epoch == 0);
}

/* Returns whether this node has seen all changes since the command's latest request. */
static bool has_seen_all_changes(
        const struct commit *c, const struct commit_partition_forget *forget)
{
    return c->forgotten.gaps == forget->forgotten_gaps &&
           c->forgotten.count - forget->forgotten_count <= COMMIT_FORGOTTEN_MAX;
}

/* Returns whether an epoch since the command's latest request has carried the command out. */
static bool has_taken_effect(const struct commit *c, const struct commit_partition_forget *forget)
{
    for (uint64_t n = c->forgotten.count;
            n > forget->forgotten_count && c->forgotten.count - n < COMMIT_FORGOTTEN_MAX; n--) {
        const struct shuffle_partition *change =
                &c->forgotten.changes[(n - 1) % COMMIT_FORGOTTEN_MAX];

        if (strcmp(change->stage, forget->stage) == 0 &&
                (change->count == 0 ||
                        (!forget->is_whole_stage && change->index == forget->index))) {
            return true;
        }
    }
    return false;
}

static int check_forgetting(const struct commit *c, const struct shuffle_partition *first,
        const struct commit_partition_forget *forget, struct error *err)
{
    uint64_t outdated = commit_participants_find_without_feature(c, compat_knows_partitions);

    if (first == NULL) {
        return error_set(err, ERR_NOT_FOUND, "the stage %s has no partitions", forget->stage);
    }
    if (!forget->is_whole_stage && forget->index >= first->count) {
        return error_set(err, ERR_NOT_FOUND,
                "the stage %s has no partition %" PRIu32 "; its partitions are 0 to %" PRIu32,
                forget->stage, forget->index, first->count - 1);
    }
    if (outdated != 0) {
        return error_set(err, ERR_INVALID,
                "node %" PRIu64
                " runs a version of Weft that does not support partitions; upgrade it first",
                outdated);
    }
    return 0;
}

static void request_forgetting(
        struct commit *c, uint64_t now_ms, struct commit_partition_forget *forget)
{
    struct shuffle_partition request = {.index = 0};

    memcpy(request.stage, forget->stage, sizeof(request.stage));
    if (!forget->is_whole_stage) {
        request.index = forget->index;
        request.count = forget->count;
    }
    forget->is_requested = true;
    forget->forgotten_count = c->forgotten.count;
    forget->forgotten_gaps = c->forgotten.gaps;
    commit_partition_claims_send(c, now_ms, &request, 1);
    commit_tick(c, now_ms);
}

/* Returns whether an epoch was decided since the command began, and otherwise asks for one. Only a
 * new epoch proves that this node's table is current. */
static bool has_current_table(
        struct commit *c, uint64_t now_ms, struct commit_partition_forget *forget)
{
    if (forget->fresh_epoch == 0) {
        forget->fresh_epoch = commit_head(c) + 1;
    }
    if (commit_head(c) < forget->fresh_epoch) {
        commit_request_outcome(c, now_ms, forget->fresh_epoch);
        return false;
    }
    if (forget->refuse_ms == 0) {
        forget->refuse_ms = now_ms + RELEASE_MS;
    }
    return true;
}

int commit_forget_partitions(struct commit *c, uint64_t now_ms,
        struct commit_partition_forget *forget, bool *is_done, struct error *err)
{
    const struct shuffle_partition *first = commit_find_partitions(c, bytes_text(forget->stage));
    const struct shuffle_partition *held;
    int code;

    *is_done = forget->is_requested && (has_taken_effect(c, forget) || is_forgotten(first, forget));
    if (*is_done) {
        return 0;
    }
    if (forget->is_requested && !has_seen_all_changes(c, forget)) {
        return error_set(err, ERR_INVALID,
                "this node has missed some commits, and cannot tell whether the command took "
                "effect; stop the workers of stage %s, and run it again",
                forget->stage);
    }
    if (!c->options.has_disk) {
        return error_set(err, ERR_INVALID,
                "this node has no node.data_dir, so it does not know the partitions; run the "
                "command on another node");
    }
    if (!has_current_table(c, now_ms, forget)) {
        return 0;
    }
    code = check_forgetting(c, first, forget, err);
    if (code != 0) {
        return code;
    }
    forget->count = first->count;
    held = find_held(first, forget);
    if (held != NULL && now_ms >= forget->refuse_ms) {
        return error_set(err, ERR_INVALID,
                "a worker on node %" PRIu64 " holds partition %" PRIu32 "/%" PRIu32
                " of stage %s; stop it first",
                held->holder.node, held->index, held->count, held->stage);
    }
    *is_done = held == NULL && is_forgotten(first, forget);
    if (held == NULL && !*is_done) {
        request_forgetting(c, now_ms, forget);
    }
    return 0;
}
