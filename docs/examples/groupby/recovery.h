/* Sends rows and barriers among a fixed set of peers, and notices when they have to roll back.
 *
 * An *epoch* is an attempt to finish the job. A peer begins a new one when it starts, when another
 * peer joins, and when a message may have been lost. Every message carries its epoch. A peer adopts
 * any higher epoch that arrives, and drops the messages of lower ones.
 *
 * A function that returns false has begun a new epoch. The caller must then align a barrier with
 * the flag ROLLBACK, and restore the snapshot on which the peers have agreed. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "query.h"

enum {
    PEERS_MAX = 64,
    BATCH_BYTES = ROW_BYTES
};

enum barrier_flag {
    ROLLBACK = 1,
    MORE_INPUT = 2
};

/* A summary of the values and flags in the barriers of all peers. */
struct agreement {
    uint64_t lowest;
    uint64_t lowest_node; /* A node whose peer has sent the lowest value. */
    uint64_t highest;
    uint64_t checksum;
    uint64_t flags; /* A flag is set if any peer has set it. */
};

/* Waits for the peers, and begins an epoch. The program fails whenever any other peer appears. */
void recovery_open(size_t peer_count);

/* Adds a row to the batch for the owner of its key. Rows that arrive are passed to query_add. */
bool recovery_send(const char *row, struct key key);

/* Sends the batches and then a barrier, and receives until it has the barriers of all peers. Until
 * the next call, the query's state contains exactly the rows that were sent before those
 * barriers. */
bool recovery_align(uint64_t value, uint64_t flags, struct agreement *agreement);

void recovery_close(void);
