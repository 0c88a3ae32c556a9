/* What nodes of earlier releases cannot do.
 *
 * A cluster may mix releases during an upgrade. Nodes publish no version number. Instead, each
 * release publishes more about itself in gossip, and the protocols ask the questions below.
 *
 *   release   lacks
 *   0.2       agreed placements of at-most-once stages, and all of `weft:epochs`
 *   0.3       the removal of source names, and voters
 *
 * Release 0.1 takes no part in commits at all. node/commit/keeper.c has the quorum rule of 0.2 and
 * 0.3. */
#pragma once

#include "shuffle/state/members.h"

/* Not in 0.1 and 0.2: the node takes part in placing at-most-once stages. While such an old node is
 * a member, sources choose their sinks from gossip. */
static inline bool compat_agrees_on_placements(const struct shuffle_member *node)
{
    return node->can_place;
}

/* Not in 0.2: the node publishes the keeper that it knows, and whether it can lead. */
static inline bool compat_publishes_epochs(const struct shuffle_member *node)
{
    return node->epochs.is_known;
}

/* Not in 0.2: the node sends and understands BLOCKED. That message lets a cut skip stages, and is
 * also the keepalive during a cut, so a node without it must not be taken for silent. */
static inline bool compat_knows_blocked(const struct shuffle_member *node)
{
    return node->epochs.is_known;
}

enum {
    /* The sink timeout of a PREPARE_CUT when the leader or a participant runs release 0.2. Such a
     * node does not know BLOCKED, so the cut must include all stages or fail as a whole. */
    COMPAT_NO_SINK_TIMEOUT = 0,
};

/* Not in 0.2: the node keeps the table of source names. */
static inline bool compat_knows_names(const struct shuffle_member *node)
{
    return node->epochs.is_known;
}

/* Not in 0.2 and 0.3: the node can remove a source name on request. */
static inline bool compat_removes_names(const struct shuffle_member *node)
{
    return node->epochs.can_forget;
}

/* Not in 0.2 and 0.3: the node has a disk id and keeps the roster, so it can be a voter. */
static inline bool compat_knows_voters(const struct shuffle_member *node)
{
    return node->epochs.disk != 0;
}
