#include "commit/acceptor/local_cut.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "commit/acceptor/messenger.h"
#include "commit/acceptor/presence.h"
#include "commit/state/leadership.h"
#include "commit/state/stages.h"
#include "base/deadline.h"
#include "shuffle/exactly_once/tables/unfinished.h"

enum {
    /* The interval at which a failing disk is reported to the leader. */
    DISK_REPORT_INTERVAL_MS = 1000,
};

/* The `cut_id` of the returned action is 0 if no cut was running. */
struct commit_action commit_local_cut_end(struct commit *c, enum shuffle_outcome_code outcome)
{
    struct commit_action action = {
            .type = c->local_cut.cut_id != 0 ? COMMIT_OUTCOME : COMMIT_INSTALL_PLACEMENTS,
            .cut_id = c->local_cut.cut_id,
            .epoch = c->local_cut.epoch,
            .outcome = outcome};

    c->local_cut.cut_id = 0;
    c->local_cut.keepalive_ms = DEADLINE_NEVER;
    return action;
}

void commit_local_cut_cancel(struct commit *c, enum shuffle_outcome_code outcome)
{
    if (c->local_cut.cut_id != 0) {
        commit_action_queue_push(c, commit_local_cut_end(c, outcome));
    }
}

/* Counts the committing sinks and the claims of this node. */
static size_t count_sinks(const struct commit *c)
{
    return commit_self(c)->sinks_count + c->claims.count;
}

/* Returns the stage of a sink or a claim. `i` is below count_sinks. */
static struct bytes stage_at(const struct commit *c, size_t i)
{
    const struct shuffle_member *self = commit_self(c);

    if (i < self->sinks_count) {
        return self->sinks[i].stage;
    }
    return bytes_text(c->claims.items[i - self->sinks_count].partition.stage);
}

/* Returns whether the cut includes a placed stage that has a sink on this node. */
static bool has_sinks(const struct commit *c, const struct epoch_value *value)
{
    for (size_t i = 0; i < count_sinks(c); i++) {
        if (!commit_skips_stage(value, stage_at(c, i)) &&
                commit_find_placement(c, stage_at(c, i)) != NULL) {
            return true;
        }
    }
    return false;
}

void commit_local_cut_begin(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_prepare_cut *prepare)
{
    const struct epoch_value *value = &prepare->value;
    size_t members_count;
    uint64_t *members = commit_presence_list_members(c, prepare, &members_count);

    assert(value->epoch == commit_head(c) + 1);
    assert(commit_compare_terms(value->term, c->acceptor.promised) == 0);
    /* A new cut shows that the previous one, if it is still running, was abandoned. */
    commit_local_cut_cancel(c, SHUFFLE_OUTCOME_ABORTED);
    c->local_cut.cut_id = commit_cut_id_of(value);
    c->local_cut.is_written = false;
    stage_set_clear(&c->local_cut.timed_stages);
    c->local_cut.epoch = value->epoch;
    c->local_cut.term = value->term;
    c->local_cut.attempt = value->attempt;
    c->local_cut.leader = from;
    c->local_cut.has_sinks = has_sinks(c, value);
    c->local_cut.keepalive_ms = now_ms + COMMIT_KEEPALIVE_MS;
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_CUT,
                                        .value = *value,
                                        .members = members,
                                        .members_count = members_count,
                                        .sink_timeout_ms = prepare->sink_timeout_ms});
    free(members);
}

/* A source that has reported no position yet keeps the position that it resumed from, and
 * likewise the name's beginning. */
static void count_source(struct commit *c, struct shuffle_name name)
{
    const struct shuffle_name *known = commit_find_name(c, &name);

    if (known != NULL && name.position.size == 0) {
        name.position = known->position;
        name.position_at = known->position_at;
    }
    if (known != NULL && name.beginning == 0) {
        name.beginning = known->beginning;
    }
    if (known == NULL || known->records != name.records || known->position_at != name.position_at ||
            known->beginning != name.beginning || !bytes_equal(known->position, name.position) ||
            !shuffle_name_has_same_source(known, &name)) {
        shuffle_names_set(&c->local_cut.named_sources, &name);
    }
}

void commit_local_cut_list_names(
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
    shuffle_unfinished_trim_notes(&c->local_cut.named_sources, CONTROL_NAMES_MAX);
}

void commit_local_cut_send_written(struct commit *c)
{
    const struct epoch_written written = {.term = c->acceptor.promised,
            .epoch = c->local_cut.epoch,
            .attempt = c->local_cut.attempt,
            .stream_checksum = c->local_cut.stream_checksum,
            .names = c->local_cut.named_sources.items,
            .names_count = c->local_cut.named_sources.count,
            .partitions = c->local_cut.written_partitions.items,
            .partitions_count = c->local_cut.written_partitions.count,
            .sink_times = c->local_cut.sink_times,
            .sink_times_count = c->local_cut.timed_stages.count};

    if (c->local_cut.cut_id != 0 && c->local_cut.is_written) {
        c->local_cut.keepalive_ms = DEADLINE_NEVER;
        commit_messenger_send(
                c, c->local_cut.leader, &(struct epoch_message){EPOCH_WRITTEN, .written = written});
    }
}

void commit_local_cut_send_blocked(struct commit *c, uint64_t to)
{
    struct stage_reasons waits = {.items = NULL};
    struct epoch_blocked blocked = {.term = c->acceptor.promised,
            .epoch = commit_head(c),
            .attempt = c->local_cut.cut_id == 0 ? 0 : c->local_cut.attempt};

    stage_reasons_set(&waits, c->local_cut.blocked.items, c->local_cut.blocked.count);
    for (size_t i = 0; c->disk.is_failing && i < count_sinks(c); i++) {
        struct shuffle_reason why;

        (void)shuffle_reason_set(&why, SHUFFLE_WAIT_CLUSTER, c->options.id,
                COMMIT_DISK_FAILING_FORMAT, c->options.id);
        stage_reasons_add(&waits, stage_at(c, i), &why);
    }
    commit_stages_trim(c, &waits);
    blocked.stages = waits.items;
    blocked.stages_count = waits.count;
    commit_messenger_send(c, to, &(struct epoch_message){EPOCH_BLOCKED, .blocked = blocked});
    stage_reasons_clear(&waits);
}

/* A node with sinks cannot send WRITTEN while its disk fails, so the leader has to skip their
 * stages. */
void commit_local_cut_report_disk(struct commit *c, uint64_t now_ms)
{
    bool is_blocked = c->disk.is_failing && count_sinks(c) > 0;
    /* A failure is reported periodically for as long as it lasts, and a recovery only once. */
    bool must_report_failure = is_blocked && now_ms >= c->local_cut.disk_report_ms;
    bool must_report_recovery = !is_blocked && c->local_cut.disk_report_ms != 0;

    if (must_report_failure || must_report_recovery) {
        c->local_cut.disk_report_ms = is_blocked ? now_ms + DISK_REPORT_INTERVAL_MS : 0;
        commit_local_cut_send_blocked(c, commit_leadership_find_leader(c));
    }
}

void commit_local_cut_keep_alive(struct commit *c, uint64_t now_ms)
{
    if (now_ms >= c->local_cut.keepalive_ms) {
        c->local_cut.keepalive_ms = now_ms + COMMIT_KEEPALIVE_MS;
        commit_local_cut_send_blocked(c, c->local_cut.leader);
    }
}
