/* The leader's policy for placements: which sinks the next epoch gives each stage, and which
 * placements make room for new stages. */
#pragma once

#include "commit/state/state.h"

/* The placements that the next epoch changes, and whether that needs a cut. */
struct commit_plan {
    struct shuffle_cut_placement placements[COMMIT_STAGES_MAX];
    size_t count;
    bool has_cut;
    /* Some node has a committing sink. */
    bool has_sinks;
    /* Holds the packed sinks of `placements`. The caller frees it. */
    uint8_t *memory;
    /* The entries of the partition table that the next epoch changes (proposal.c). */
    struct shuffle_partitions partitions;
};

/* Declares the placed sinks of services lost that some sources avoid (state/detours.h), unless the
 * placement has no better ones. Such sinks cannot leave with a cut, which would need the link. */
void commit_placement_plan_drop_avoided(struct commit *c, uint64_t now_ms);

/* Computes the changes of placement that the next epoch should make. */
void commit_placement_plan_make(struct commit *c, struct commit_plan *plan);
