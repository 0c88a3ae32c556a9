/* The handover of keys between the pipes of a stage.
 *
 * A pipe that starts takes keys from the other pipes, which may still hold earlier records with
 * these keys. Each pipe therefore reports its *passed epoch*: it has passed on all its input up to
 * that epoch. Before its first run, a pipe waits until the other running pipes have passed all
 * epochs before its own first batch. A pipe waits only for earlier epochs than its own, so pipes
 * cannot wait for each other. The pipe's node decides when the wait ends
 * (node/admission/handover.h).
 *
 * Pipes with fixed partitions take no part in this, because their keys never move. */
#pragma once

#include "connectors/pipe/pipe_directory_posix.h"

/* The caller sets `dir`, which is borrowed. The other fields start at 0, and belong to the thread
 * of the status reporter. */
struct handover {
    const struct pipe_directory *dir;
    uint64_t passed_epoch;
    /* The input up to `processed_epoch` has been processed, and its output is in the files up to
     * `output_epoch`. */
    uint64_t processed_epoch;
    uint64_t output_epoch;
};

/* Returns the passed epoch. DIR/in must already have received all batches up to `settled_epoch`. */
uint64_t handover_find_passed(struct handover *h, uint64_t settled_epoch);

/* Returns true if the pipe may process its first batches, and otherwise explains why not. */
bool handover_is_complete(const struct handover *h, struct error *why);
