/* The requests that a node sends to the leader about its partitions: claims and releases.
 *
 * The node compares the claims of its workers with the decided table, and repeats a request for as
 * long as they differ. It claims only partitions that its table shows as free, so a worker that
 * waits for a held partition causes no messages and no epochs. Claims and releases go straight to
 * the leader, so a stage resumes without waiting for gossip. */
#pragma once

#include "commit/state/state.h"

/* Sends claims, or requests to forget partitions, to the leader. */
void commit_partition_claims_send(
        struct commit *c, uint64_t now_ms, const struct shuffle_partition *requests, size_t count);

/* Replaces the list of this node's claims, and schedules their review. */
void commit_partition_claims_set(
        struct commit *c, uint64_t now_ms, const struct shuffle_partitions *claims);

/* Repeats the claims that are not granted and the releases that are not decided, if that is due. */
void commit_partition_claims_tick(struct commit *c, uint64_t now_ms);
