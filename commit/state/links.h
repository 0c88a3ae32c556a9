/* What this node knows about broken links between nodes.
 *
 * Gossip travels around a broken link, so a live node need not be reachable. Probes
 * (acceptor/probes.h) show which nodes are *unreachable* from this node, and two conclusions are
 * published in gossip for the choice of the leader (leadership.h):
 *
 *   report      A node that is *in use*, because one of its programs needs epochs, lists the nodes
 *               that it cannot reach. A report is withdrawn only when that node replies, so that
 *               leadership does not return to a broken link.
 *   isolation   A node that cannot reach a majority of the voters says that it cannot lead.
 *
 * A node that receives nothing cannot publish anything either, because KV entries travel only in
 * replies. It is passed over because of the reports of the others. */
#pragma once

#include "commit/state/state.h"

enum {
    /* A node is unreachable when it has missed more probes than this, in addition to those for
     * which its measured delay allows. */
    COMMIT_PROBES_MISSED_MAX = 4,
    /* The maximum number of reports per node. Further unreachable nodes are not published. */
    COMMIT_REPORTS_MAX = 64,
};

/* Returns how long to wait for an answer from the node. This follows its measured delay, but leaves
 * a stopping node the time to commit without it. */
uint64_t commit_links_timeout_ms(const struct commit *c, uint64_t id);

/* Returns the link to that node, or NULL if the node is not being probed. */
struct commit_link *commit_links_find(const struct commit *c, uint64_t id);

static inline bool commit_link_is_broken(const struct commit_link *link)
{
    return link->unanswered > COMMIT_PROBES_MISSED_MAX;
}

static inline bool commit_link_is_replying(const struct commit_link *link)
{
    return link->has_replied && link->unanswered <= 1;
}

/* Returns whether gossip lists the node as a participant, but it does not reply to probes. */
bool commit_links_is_unreachable(const struct commit *c, uint64_t id);

/* Returns whether this node reaches too few nodes to lead. */
bool commit_links_is_isolated(const struct commit *c);

/* Returns whether a program or the shutdown of this node needs the leader. */
bool commit_links_is_in_use(const struct commit *c);

/* Reports whether an exactly-once source is attached, or a sink has sources or uncommitted
 * records. `stalled` lists the stages with a stream that is not moving, each with the node at
 * its other end. */
void commit_set_stream_use(struct commit *c, bool is_in_use, const struct stage_reasons *stalled);

/* Returns whether the record reports that node as unreachable. */
static inline bool commit_links_has_report(const struct control_epochs *record, uint64_t id)
{
    return array_has_u64(record->unreachable, record->unreachable_count, id);
}

/* Returns whether that member reports this node as unreachable. */
bool commit_links_is_reported_by(const struct commit *c, uint64_t id);

/* Updates the summary of what the other nodes have published. */
void commit_links_on_members_changed(struct commit *c);

/* Returns whether another node replies to this node, or this node is the only voter. */
bool commit_links_can_be_served(const struct commit *c);

/* Updates the reports in this node's facts. */
void commit_links_publish(struct commit *c);
