/* Periodic sampling of the cluster's stages, for the metrics and the timeline.
 *
 * The state of a stage follows from the summaries of all nodes (gather.h). If every node gathered
 * them, the cost would grow with the square of the cluster's size. One node, the *sampler*,
 * therefore gathers them every SAMPLE_INTERVAL_MS, and sends the resulting sample (sample_json.h)
 * to each member that answered.
 *
 * A healthy node that knows of a stage is a *candidate*, and publishes NODE_SAMPLING_KEY. The
 * sampler is the live candidate with the lowest id, which is usually the leader and is then
 * connected to the other nodes anyway. A cluster without stages has no candidate, and sends
 * nothing. Each side of a partition has its own sampler. Two samplers at once do no harm, because
 * a node ignores a sample that closely follows the previous one. If no node is healthy, each
 * active node takes its own samples. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/sampling/timeline_json.h"

enum {
    /* A larger cluster is not sampled, because the sampler's two connections with each member would
     * leave too few for records. */
    NODE_SAMPLING_MEMBERS_MAX = 400,
    /* The limit on all copies of one sample together, which use the memory for urgent frames. */
    NODE_SAMPLING_TOTAL_BYTES = 1024 * 1024,
};

/* Updates this node's candidacy, and begins a sample if one is due. Call it on every tick. */
void node_check_sampling(struct node *n);
uint64_t node_sampling_deadline_ms(const struct node *n);

/* Handles the text of a sample that a peer has sent. */
void node_receive_sample(struct node *n, struct bytes text);

/* Adds a change of another member to the timeline. */
void node_timeline_note_member(
        struct node *n, const struct gossip_member *m, enum timeline_node_change kind);

/* Adds a crash to the timeline. A later call for the same node, stage and moment updates it. */
node_crash_listener node_timeline_note_crash;

void node_sampling_close(struct node *n);
