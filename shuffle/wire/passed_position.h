/* The position with which a partitioned pipe tells the cluster which input it is passing on.
 *
 * A pipe is a named source of its second stage. Before it sends the output of a run, it sets this
 * position, which a cut then commits together with the first of those records. Nodes copy the epoch
 * to the partition (commit/tables/partition_table.h), where it outlives the source's
 * name. All integers are little-endian:
 *
 *   bytes 89 57 50 01   a magic number
 *   stage u64           XXH3-64 of the name of the first stage, which may not fit into a position
 *   partition u32       the index of the pipe's partition
 *   epoch u64           the last epoch of the run's input */
#pragma once

#include "base/bytes.h"

/* The last position of any pipe whose job has lost a source. It fails the job of the next stage. */
#define SHUFFLE_INCOMPLETE_POSITION "\x89WP-incomplete"

enum {
    SHUFFLE_PASSED_BYTES = 24,
};

struct shuffle_passed {
    uint64_t stage_hash;
    uint32_t partition;
    uint64_t epoch;
};

/* Returns the position, which points into `memory`. */
struct bytes shuffle_passed_encode(
        const struct shuffle_passed *passed, uint8_t memory[static SHUFFLE_PASSED_BYTES]);

/* Returns false for any other kind of position. */
bool shuffle_passed_decode(struct bytes position, struct shuffle_passed *passed);
