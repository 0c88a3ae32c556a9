/* What nodes of earlier releases cannot do.
 *
 * A cluster may mix releases during an upgrade. Nodes publish a protocol level since
 * release 0.8. Each earlier release published a flag for each of its new abilities instead. The
 * protocols ask the questions below.
 *
 *   release   lacks
 *   0.2       agreed placements of at-most-once stages, and all of `weft:epochs`
 *   0.3       the removal of source names, voters, and partitions
 *   0.4       probes, and a choice of the leader that considers broken links and slow disks
 *   0.5       sources that survive a missed cut, and cuts that list only their own stages
 *   0.6       detours of services around broken links, and claims of tables
 *   0.7       the reopening of finished source names, and cuts without idle members
 *   0.8       abridged states, and tombstones of forgotten source names
 *
 * Release 0.1 takes no part in commits at all. agreement/commit/policy/keeper.h has the quorum rule
 * of 0.2 and 0.3. */
#pragma once

#include "agreement/control/member_epochs.h"

/* Returns whether the node takes part in placing at-most-once stages. Releases 0.1 and 0.2 do not,
 * and while one of their nodes is a member, sources choose their sinks from gossip. */
static inline bool compat_agrees_on_placements(const struct shuffle_member *node)
{
    return node->can_place;
}

/* Returns whether the node publishes `weft:epochs`, which contains the keeper that it knows and
 * whether it can lead. Release 0.2 does not. */
static inline bool compat_publishes_epochs(const struct shuffle_member *node)
{
    return control_epochs_of(node)->is_known;
}

/* Returns whether the node sends and understands BLOCKED. Release 0.2 does not. That message lets a
 * cut skip stages. It is also the keepalive during a cut, so a node that cannot send it must not be
 * considered silent. */
static inline bool compat_knows_blocked(const struct shuffle_member *node)
{
    return control_epochs_of(node)->is_known;
}

enum {
    /* The sink timeout of a PREPARE_CUT when the leader or a participant runs release 0.2. Such a
     * node does not know BLOCKED, so the cut must include all stages or fail as a whole. */
    COMPAT_NO_SINK_TIMEOUT = 0,
};

/* Returns whether the node keeps the table of source names. Release 0.2 does not. */
static inline bool compat_knows_names(const struct shuffle_member *node)
{
    return control_epochs_of(node)->is_known;
}

/* Returns whether the node can remove a source name on request. Releases 0.2 and 0.3 cannot. */
static inline bool compat_removes_names(const struct shuffle_member *node)
{
    return control_epochs_of(node)->can_forget;
}

/* Returns whether the node keeps the partition table. Releases 0.2 and 0.3 do not. */
static inline bool compat_knows_partitions(const struct shuffle_member *node)
{
    return control_epochs_of(node)->can_partition;
}

/* A leader of Weft 0.3 or earlier cuts all stages for every request, and its members do not name
 * the stages that they need. Every stage has the default interval while such a node takes part. */
static inline bool compat_knows_intervals(const struct shuffle_member *node)
{
    return control_epochs_of(node)->knows_intervals;
}

/* Returns whether the node has a disk id and keeps the roster, so that it can be a voter. Nodes of
 * releases 0.2 and 0.3 cannot be voters. */
static inline bool compat_knows_voters(const struct shuffle_member *node)
{
    return control_epochs_of(node)->disk != 0;
}

/* Returns whether the node replies to probes, and considers their results when it chooses the
 * leader. Releases up to 0.4 do not. */
static inline bool compat_knows_probes(const struct shuffle_member *node)
{
    return control_epochs_of(node)->can_probe;
}

/* Returns whether the node understands a cut that lists the stages that it includes. Releases up to
 * 0.5 need a list of all other stages instead. */
static inline bool compat_knows_selection(const struct shuffle_member *node)
{
    return control_epochs_of(node)->can_isolate;
}

/* Returns whether the node leads the records of services around broken links. Releases up to 0.6 do
 * not. */
static inline bool compat_knows_detours(const struct shuffle_member *node)
{
    return control_epochs_of(node)->detours.is_supported;
}

/* Returns whether a node with this value of `weft:needs` has gossiped claims of tables since it
 * started, which release 0.6 never does. */
static inline bool compat_knows_claims(struct bytes needs)
{
    return needs.size > 0;
}

/* Returns whether the node lets a finished source name become unfinished without new records. */
static inline bool compat_reopens_names(const struct shuffle_member *node)
{
    return node->level >= SHUFFLE_LEVEL_0_8;
}

/* Returns whether the node knows that idle members step aside from cuts. An earlier release takes
 * every node that a cut omits for a failed one. */
static inline bool compat_knows_stepping_aside(const struct shuffle_member *node)
{
    return node->level >= SHUFFLE_LEVEL_0_8;
}

/* Returns whether the node can read an abridged state. */
static inline bool compat_reads_abridged_states(const struct shuffle_member *node)
{
    return node->level >= SHUFFLE_LEVEL_0_9;
}

/* Returns whether the node keeps tombstones of forgotten names (shuffle/tables/unfinished.h). */
static inline bool compat_keeps_tombstones(const struct shuffle_member *node)
{
    return node->level >= SHUFFLE_LEVEL_0_9;
}
