/* The replicated state machine: the result of all decided epochs.
 *
 * All nodes hold the same state at the same epoch. It advances in only two ways, whether the input
 * comes from another node or from this node's disk:
 *
 *   commit_decided_apply   adds the next epoch
 *   commit_decided_load    adopts a whole state, and may thereby skip epochs
 *
 * Both update every table, have no other effect, and describe the difference in a struct
 * commit_changes, to which learner/learner.h reacts. There are two exceptions. A node without a
 * roster also learns the keeper from gossip, so the journal stores the keeper separately. And
 * commit_placement.schedule is local to each node, and is written by the leader's policies.
 *
 * Source names (shuffle/exactly_once/named_source.h). An epoch without a cut grants names to
 * sources, records the start and the end of reruns, and removes names (policy/name_plan.h). An
 * epoch with a cut updates the record count and the position of each name whose source took part in
 * the cut. */
#pragma once

#include "commit/tables/archive.h"
#include "commit/tables/log.h"
#include "commit/tables/partition_table.h"
#include "commit/tables/roster.h"
#include "base/actions.h"
#include "base/array.h"

enum {
    COMMIT_STAGES_MAX = CONTROL_STAGES_MAX,
    /* To evict a source name, the leader sends its entry with `removed` set and with this epoch in
     * `ended`. Epoch 1 never has a cut, so no source really ends that early. */
    COMMIT_EVICTED_EPOCH = 1,
};

/* What the leader knows about a stage's need for cuts, and about its speed (policy/schedule.h). */
struct commit_schedule {
    /* The next cut must include the stage. */
    bool is_due;
    /* The stage has the default interval and uncommitted records. It becomes due together with any
     * other such stage. */
    bool is_announced;
    /* The stage has a longer interval than the default, so it is cut only when it is due. */
    bool has_long_interval;
    /* The latest proposed cut leaves the stage out, because it was not due or had to rest. */
    bool is_resting;
    /* The next cut leaves the stage out even if it is due. */
    bool must_rest;
    /* The time that its slowest sink has needed in the running cut, and in the last three of its
     * `cuts` committed ones. */
    uint64_t running_ms;
    uint64_t recent_ms[3];
    uint64_t cuts;
    /* When its latest committed cut began and was decided, and when a member last asked for one. */
    uint64_t cut_ms;
    uint64_t decided_ms;
    uint64_t requested_ms;
    uint64_t rest_until_ms;
    /* The time that its sinks get in the next cut because they were late, or 0 (blocked.c). */
    uint64_t sink_timeout_ms;
};

/* The current placement of a stage. */
struct commit_placement {
    char stage[SHUFFLE_STAGE_MAX + 1];
    /* The packed list and the owners, which follow it in memory, belong to this entry. */
    struct shuffle_wire_sinks sinks;
    /* The latest epoch whose cut may have included the stage. */
    uint64_t cut_epoch;
    /* This is neither stored nor replicated, and starts afresh when a whole state is loaded. */
    struct commit_schedule schedule;
};

/* The result of all epochs so far. A zeroed struct is the state before the first epoch. */
struct commit_decided {
    struct commit_log log;
    struct commit_roster roster;
    struct commit_placement placements[COMMIT_STAGES_MAX];
    size_t placements_count;
    /* The latest epoch that had a cut. */
    uint64_t cut_epoch;
    /* The table of source names, and the latest epoch that removed a name from it. */
    struct shuffle_names named_sources;
    uint64_t removal_epoch;
    /* The evicted names. No name is both here and in the table. */
    struct commit_archive archive;
    /* The unfinished sources of jobs (shuffle/exactly_once/tables/unfinished.h), and the latest
     * epoch that emptied their table. */
    struct shuffle_names unfinished;
    uint64_t all_finished_epoch;
    struct commit_partition_table partitions;
    /* The keeper matters only before a roster exists. It is then the node whose disk alone holds
     * the decisions, so that every leader needs its promise, or 0 if there is none. It is also
     * learned from gossip (keeper.c). Once there is a roster, the voters decide. This field then
     * holds COMMIT_KEEPER_FENCE, or the id of a sole voter if 0.15 or earlier led the epoch. */
    uint64_t keeper;
    /* An epoch at which that node was the keeper, usually the first. */
    uint64_t keeper_epoch;
};

/* Why a source name has left the table. */
enum commit_removal {
    /* An operator has removed it with `weft forget source`. */
    COMMIT_FORGOTTEN,
    /* It was evicted to make room for another name, and has left no trace. */
    COMMIT_EVICTED,
    /* It was evicted into the archive. */
    COMMIT_ARCHIVED,
    /* It was removed in an epoch that this node has missed, so the reason is unknown. */
    COMMIT_REMOVED_IN_MISSED_EPOCH,
};

/* A source name that has a new holder, or has left the table. */
struct commit_name_change {
    /* The entry before the change. For a new name, only `stage` and `name` are set. */
    const struct shuffle_name *before;
    /* The new entry, or NULL if the name has left the table for the reason in `removal`. */
    const struct shuffle_name *after;
    enum commit_removal removal;
};

/* The difference that one call has made. That call initialises the struct, and its caller frees it
 * with commit_changes_close. */
struct commit_changes {
    /* A queue of struct commit_name_change. */
    struct actions names;
    /* The holders of partitions may have changed. */
    bool has_new_holders;
    /* The partition table before an applied epoch that may have changed its holders. */
    struct shuffle_partitions former_holders;
    /* A holder was released, or a partition or a stage was forgotten. */
    bool has_release;
    /* The roster has changed, or the keeper of a state without a roster. */
    bool has_new_deciders;
    bool has_new_history;
    /* The new history has replaced the previous one in a forced recovery. */
    bool is_recovery;
};

void commit_changes_close(struct commit_changes *changes);

/* Applies a decided value, which must be for the epoch after the latest one in the log. */
void commit_decided_apply(
        struct commit_decided *d, const struct epoch_value *value, struct commit_changes *changes);

/* Adopts a stored or received state, which must not have fewer epochs. A state with the same epochs
 * only restores what an earlier release has dropped when it rewrote this node's file: the roster,
 * the partitions and their owners. Returns false, and changes nothing, if the state is abridged,
 * its log is malformed, or a bucket of its archive has not been received. */
bool commit_decided_load(
        struct commit_decided *d, const struct epoch_state *state, struct commit_changes *changes);

/* Room for the lists of a state that the decided state keeps in another form. */
struct commit_state_lists {
    struct shuffle_cut_placement placements[COMMIT_STAGES_MAX];
    struct control_stage_number lagging[COMMIT_STAGES_MAX];
};

/* Returns the state that commit_decided_load reads, except for its log and its archive. The result
 * borrows from both arguments. */
struct epoch_state commit_decided_export(
        const struct commit_decided *d, struct commit_state_lists *lists);

/* Forgets all epochs, before the state of another history is loaded. The roster and the keeper
 * stay, so that loading can report how they change. So does the archive, whose buckets it may
 * need. */
void commit_decided_discard(struct commit_decided *d, struct commit_changes *changes);

void commit_decided_close(struct commit_decided *d);

/* Puts new placements into force. This is one step of applying and of loading. */
void commit_decided_set_placements(
        struct commit_decided *d, const struct shuffle_cut_placement *placements, size_t count);

/* Returns the stage's placement, or NULL. */
struct commit_placement *commit_decided_find_placement(
        const struct commit_decided *d, struct bytes stage);

/* Asserts the invariants. */
void commit_decided_check(const struct commit_decided *d);

/* Copies the name and its bytes into the memory of a queue. Returns NULL if `name` is NULL. */
const struct shuffle_name *commit_copy_name(struct actions *queue, const struct shuffle_name *name);

/* Returns whether the value's cut skips that stage. */
static inline bool commit_skips_stage(const struct epoch_value *value, struct bytes stage)
{
    for (size_t i = 0; i < value->skipped_stages_count; i++) {
        if (bytes_equal(value->skipped_stages[i].stage, stage)) {
            return true;
        }
    }
    return value->only_stages_count > 0 &&
           !array_has_bytes(value->only_stages, value->only_stages_count, stage);
}

static inline uint64_t commit_cut_id_of(const struct epoch_value *value)
{
    return commit_cut_id(value->proposer, value->generation, value->attempt);
}
