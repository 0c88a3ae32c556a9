/* Checks that a sink's directory belongs to the commit history of the cluster.
 *
 * A cluster whose data directories were lost or restored uses epoch numbers a second time. A sink
 * must not attach to it, because readers of the directory would skip the new files, and because
 * committed files that are still unfinished would be reported as aborted and deleted.
 *
 * The directory's marker (files/epoch_marker_posix.h) names its latest epoch and that epoch's cut.
 * The cluster is refused if it has decided the epoch with another cut, or if it has not reached
 * the epoch. A directory without a marker is compared by the epochs of its files alone.
 *
 * A node that lacks the epoch may merely be behind, for any length of time. The check therefore
 * probes the cluster: it requests the outcome of the node's next epoch, which makes the leader
 * send that epoch or decide it. A cluster that decides new epochs below the directory's has lost
 * its history, whereas one without a majority decides none, and the sink keeps waiting. A probe
 * may also be answered with the state of another node that is behind, so a refusal takes
 * HISTORY_PROBES answered probes, with pauses in which the nodes exchange what they know. */
#pragma once

#include "clients/c/files/sink_dir_posix.h"
#include "clients/protocol/client_posix.h"

enum {
    HISTORY_PROBES = 3,
    HISTORY_PAUSE_MS = 1000,
};

enum history_result {
    HISTORY_MATCHES,
    HISTORY_UNKNOWN, /* The caller tries again soon; `err` says what it is waiting for. */
};

/* The progress of one check. It starts zeroed. */
struct history {
    uint64_t wanted; /* The epoch of the pending probe, or 0. */
    uint64_t probe_ms; /* The earliest time of the next probe. */
    unsigned answered; /* probes */
};

/* Call this before each attach, and before settling any file. `answer` is the node's answer to
 * settle_request for epoch 0. `processed` is the latest batch that the program has received, or 0.
 * Returns enum history_result, ERR_INVALID if the cluster is refused, or ERR_IO. */
int history_check(struct history *h, struct sink_dir *dir, const char *socket,
        const struct client_answer *answer, uint64_t processed, struct error *err);
