/* The commit core's record of a member, which each node publishes in the KV entry `weft:epochs`:
 *
 *   {"keeper":"1","epoch":"12","can_lead":true,"is_waiting":false,"disk":"5843","history":"9021"}
 *
 * The record is attached to the member's entry in the table of the streams, which never read it. */
#pragma once

#include "shuffle/control/control_json.h"

/* What a member publishes to lead services around broken links
 * (commit/state/detours.h). */
struct control_detours {
    /* The nodes that do not reply to the member's probes, in ascending order. */
    const uint64_t *unanswering;
    size_t unanswering_count;
    /* The nodes whose sinks the member's sources should not need, in ascending order. */
    const uint64_t *avoided;
    size_t avoided_count;
    /* The stages that have had a source there since it began to avoid a node, each with its present
     * number of sources. */
    const struct control_stage_number *sources;
    size_t sources_count;
    /* The stages whose exactly-once sink there ends after that many sources. */
    const struct control_stage_number *jobs;
    size_t jobs_count;
};

/* The commit state that a member publishes in its gossip entry `weft:epochs`
 * (commit/commit.h). */
struct control_epochs {
    bool is_known;
    /* The node whose disk holds the only copy of the decisions, or 0 if a majority holds them. */
    uint64_t keeper;
    uint64_t epoch; /* a decided epoch at which `keeper` was valid */
    bool can_lead; /* its disk works, and it reaches other nodes */
    bool is_waiting; /* it needs an epoch, and the leader does not answer */
    bool is_disk_failing;
    /* The member's disk works, but its writes take long (commit/acceptor/disk.h). */
    bool has_slow_disk;
    /* The id of the member's disk (commit/tables/roster.h). */
    uint64_t disk;
    /* The commit history that the member belongs to, or 0 if it can still join any history. */
    uint64_t history;
    /* The latest epoch that the member knows to have moved a partition, or 0. */
    uint64_t partitions_epoch;
    /* The nodes that the member reports as unreachable, in ascending order, and whether its
     * programs still need a leader (commit/state/links.h). */
    const uint64_t *unreachable;
    size_t unreachable_count;
    bool is_in_use;
    /* The member has had no exactly-once program for some seconds. */
    bool is_idle;
    struct control_detours detours;
    /* The member's zone (control_zone_id), which it publishes in the separate entry `weft:zone`. */
    uint64_t zone;
};

/* Returns the id that stands for the name of a zone. Nodes without a zone share the id 0. */
uint64_t control_zone_id(struct bytes name);

/* Returns the member's record, which is empty if the member has published none. The pointer is valid
 * until the record is set again, or the member is removed. */
static inline const struct control_epochs *control_epochs_of(const struct shuffle_member *member)
{
    static const struct control_epochs unknown = {.is_known = false};

    return member->epochs != NULL ? member->epochs : &unknown;
}

/* Returns whether the member's record, which always names its disk, has arrived. */
static inline bool control_has_disk_id(const struct shuffle_member *member)
{
    return control_epochs_of(member)->disk != 0;
}

/* Returns whether both records would be published as the same text. */
bool control_epochs_are_equal(const struct control_epochs *a, const struct control_epochs *b);

/* Returns a deep copy in a single allocation, which the caller frees. */
struct control_epochs *control_epochs_copy(const struct control_epochs *epochs);

/* Replaces the record of a member with a deep copy of `epochs`, which may point into the record that
 * it replaces. The other facts about the member must be set first. */
void control_epochs_set(
        struct shuffle_members *members, uint64_t id, const struct control_epochs *epochs);

/* These read and write the KV entry, like the functions of control_json.h. */
bool control_read_epochs(
        struct control_memory *m, struct bytes json, struct control_epochs *epochs);
int control_write_epochs(const struct control_epochs *epochs, char *text, size_t capacity);
