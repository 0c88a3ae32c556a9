/* The life cycle of a committing sink, as a state machine.
 *
 * `weft recv --commit-to`, batches, workers with a database and the simulator all drive this core.
 * tests/unit/clients/exactly_once/lifecycle replays scripts against it.
 *
 *     ┌─► ASK_NODE ─► READ_DIRECTORY ─► PROBE or CHECK_CUT ─► BEGIN_RUN ─► SETTLE ─► ATTACH
 *     │      │                                │                   │                   │ │
 *     ├─ WAIT ◄──────── not ready yet ────────┴───────────────────┴───── refused ─────┤ │
 *     └────────────────────────────────── detached ───────────────────────────────────┘ │
 *                                         ENDED ◄── SETTLE_LAST ◄── end of the input ───┘
 *
 * The driver performs `step`, and reports the result with one of the functions that the step's
 * comment names. After an error of its own, it simply stops. Times are monotonic milliseconds.
 *
 * The history check. A cluster whose data directories were lost or restored uses epoch numbers a
 * second time. A sink must not attach to it, because readers of the directory would skip the new
 * files, and because committed files that are still unfinished would be reported as aborted and
 * deleted. The check therefore precedes every attach, and the first pass of settle.h.
 *
 * The directory's marker (files/epoch_marker_posix.h) names its latest epoch and that epoch's cut.
 * The cluster is rejected if it has decided the epoch with another cut, or if it has not reached
 * the epoch. A directory without a marker is compared by the epochs of its files alone.
 *
 * A node that lacks the epoch may merely be lagging, for any length of time. The check therefore
 * probes the cluster: it requests the outcome of the node's next epoch, which makes the leader
 * send that epoch or decide it. A cluster that decides new epochs below the directory's has lost
 * its history, whereas one without a majority decides none, and the sink keeps waiting. A probe
 * may also be answered with the state of another lagging node, so a rejection takes
 * LIFECYCLE_PROBES answered probes, with pauses in which the nodes exchange what they know.
 *
 * The partition check. When the cluster grants a partition to an attached sink, it reports the last
 * epoch that committed records to that partition. A directory that lacks this epoch is new or is an
 * outdated copy, and the sink must disconnect before it returns any mark:
 *
 *     ATTACH ── granted ──► CHECK_PARTITION ──► ATTACH    the directory has the epoch
 *                                           ──► WAIT      an unsettled file may have the epoch
 *                                           ──► FAILED    otherwise */
#pragma once

#include "clients/c/exactly_once/lifecycle/settle.h"
#include "shuffle/wire/reason.h"

enum {
    LIFECYCLE_PROBES = 3,
    LIFECYCLE_PROBE_PAUSE_MS = 1000,
    /* A refusal becomes an error only after this time, because the node may be shutting down. */
    LIFECYCLE_REFUSED_MS = 10000,
};

enum lifecycle_step {
    /* Request the outcome of epoch 0. Call lifecycle_node_answered, lifecycle_node_absent or
     * lifecycle_refused. */
    LIFECYCLE_ASK_NODE,
    /* Read the directory's marker, and call lifecycle_directory_read. */
    LIFECYCLE_READ_DIRECTORY,
    /* For these two, request the outcome of `question`, and call lifecycle_outcome_answered. */
    LIFECYCLE_PROBE,
    LIFECYCLE_CHECK_CUT,
    /* Begin a run or resume one (run_file_posix.h), and call lifecycle_run_begun. */
    LIFECYCLE_BEGIN_RUN,
    /* Perform a pass of `settle`, and call lifecycle_settled. */
    LIFECYCLE_SETTLE,
    /* Attach the sink and write its records, with further passes whenever they are due. Then call
     * lifecycle_input_ended, lifecycle_lost, lifecycle_node_absent or lifecycle_refused.
     * A sink with a partition calls lifecycle_granted when it receives the frame WORKER. */
    LIFECYCLE_ATTACH,
    /* While the sink stays attached and handles no frames, perform a pass of `settle`, read the
     * directory's marker, and call lifecycle_partition_checked. Disconnect the sink unless the next
     * step is LIFECYCLE_ATTACH, which continues on the same connection. */
    LIFECYCLE_CHECK_PARTITION,
    /* Wait until `wake_ms` for the reason in `wait` and `message`, and call lifecycle_woken. */
    LIFECYCLE_WAIT,
    /* Wait until `wake_ms`, perform a pass of `settle`, and call lifecycle_settled. */
    LIFECYCLE_SETTLE_LAST,

    /* The remaining steps are final. */

    /* The run is complete. Its marker is removed once the program is done with the records. */
    LIFECYCLE_ENDED,
    /* The input has ended, but a file is still unfinished. The next program resumes the run. */
    LIFECYCLE_UNSETTLED,
    /* The deadline has passed during the history check. `message` says what was awaited. */
    LIFECYCLE_TIMED_OUT,
    /* The cluster or the directory is rejected, or the node refuses the sink. `message` says why. */
    LIFECYCLE_FAILED,
};

enum lifecycle_wait {
    LIFECYCLE_WAIT_NODE, /* The node is absent, or has refused the sink. */
    LIFECYCLE_WAIT_HISTORY, /* The history check has no result yet. */
    LIFECYCLE_WAIT_LATEST, /* A new run cannot begin until the node knows the latest epoch. */
};

/* The result of LIFECYCLE_BEGIN_RUN. */
enum lifecycle_run {
    LIFECYCLE_RUN_OPEN,
    LIFECYCLE_RUN_NOT_YET, /* The node may lack the latest epochs. */
    LIFECYCLE_RUN_COMPLETE, /* An earlier program has received the end of the input. */
};

/* Why a sink is no longer attached, although its input has not ended. */
enum lifecycle_loss {
    LIFECYCLE_DETACHED, /* The node has left the sink out, or the sink had no room. */
    LIFECYCLE_DROPPED, /* The node has exited, or has failed or refused the sink. */
    LIFECYCLE_REJECTED, /* The node has refused the sink, and only an operator can change that. */
};

/* The options in which `weft recv`, batches and workers with a database differ. */
struct lifecycle_options {
    /* A single program reads all files, and stores the latest epoch that it has read (settle.h).
     * That program must receive every file, so the last files are settled even after an error, such
     * as a lost source. If only the reading of a run is left, the sink does not attach. */
    bool is_single_reader;
    /* The sink may keep run markers. Otherwise LIFECYCLE_BEGIN_RUN is omitted. */
    bool has_runs;
    /* The sink attaches again after the end of the input, which a node also announces when it
     * shuts down. */
    bool outlives_input;
    /* The sink tries to attach again after its node has dropped it. */
    bool outlives_node;
    /* The length of a LIFECYCLE_WAIT for the node. Other waits grow to this length. */
    uint64_t pause_ms;
    /* How long the last files may take after the end of the input; UINT64_MAX for no limit. */
    uint64_t settle_last_ms;
    /* The partition that the sink claims, if any. The driver sets it. */
    struct commit_partition partition;
};

/* The options of `weft recv --commit-to`. */
struct lifecycle_options lifecycle_recv_options(void);

/* Returns the options of a batch reader. Its input ends when the given number of sources have
 * ended, or never if that number is 0. */
struct lifecycle_options lifecycle_batch_options(uint32_t sources);

/* The options of a sink without files, whose storage settles its records itself. */
struct lifecycle_options lifecycle_database_options(void);

/* The progress of the probes of one history check. */
struct lifecycle_probes {
    uint64_t wanted; /* The epoch of the pending probe, or 0. */
    uint64_t next_ms; /* The earliest time of the next probe. */
    unsigned answered;
};

struct lifecycle {
    struct lifecycle_options options;
    struct settle settle;
    /* The sink stops waiting for the history check and for the latest epoch at this time. It is
     * UINT64_MAX unless the driver sets it. */
    uint64_t deadline_ms;

    /* The step that the driver must perform next. */
    enum lifecycle_step step;
    /* The epoch and cut whose outcome LIFECYCLE_PROBE or LIFECYCLE_CHECK_CUT must request. */
    struct commit_file question;
    enum lifecycle_wait wait;
    uint64_t wake_ms;
    uint64_t pause_ms; /* Grows with each wait until the sink is attached. */
    struct error message;

    struct outcome_node node; /* The latest answer to LIFECYCLE_ASK_NODE. */
    struct lifecycle_probes probes;
    enum lifecycle_run run;
    /* The last epoch that committed records to the partition, according to the latest grant. */
    uint64_t partition_epoch;
    /* The sink has passed the partition check at least once. */
    bool has_held_partition;
    /* The history check has rejected the cluster. */
    bool has_lost_history;
    /* The time at which continued refusals become an error, or UINT64_MAX if there are none. */
    uint64_t refusal_deadline_ms;
    /* The time after which no further LIFECYCLE_SETTLE_LAST begins. */
    uint64_t settle_deadline_ms;
};

/* `path` names the directory in messages. It is borrowed, as are `stage` and the sink's `files`,
 * which are NULL for a database. The first step is LIFECYCLE_ASK_NODE. */
void lifecycle_init(struct lifecycle *l, struct lifecycle_options options, const char *path,
        struct bytes stage, struct commit_files *files);

/* Returns to LIFECYCLE_ASK_NODE after the driver has stopped. The answered probes still count. */
void lifecycle_restart(struct lifecycle *l);

/* Initializes the sink's files for this node. `random` makes the current file's name unique. */
void lifecycle_node_answered(struct lifecycle *l, const struct outcome_node *node, uint64_t random);

/* No node is listening. The sink waits for one without a limit. */
void lifecycle_node_absent(struct lifecycle *l, uint64_t now_ms, const char *reason);

/* The node did not accept the connection, or did not answer. */
void lifecycle_refused(struct lifecycle *l, uint64_t now_ms, const char *reason);

/* The attached sink has received an event, so earlier refusals no longer count. */
void lifecycle_accepted(struct lifecycle *l);

/* Reports the directory's marker, whose epoch is 0 if there is none. `highest` is the highest epoch
 * of a committed file. */
void lifecycle_directory_read(
        struct lifecycle *l, uint64_t now_ms, const struct commit_file *marker, uint64_t highest);

/* The cluster has granted the sink's partition, to which `epoch` was the last to commit records. */
void lifecycle_granted(struct lifecycle *l, uint64_t epoch);

/* `latest` is the highest epoch of the directory's marker and of its committed files. */
void lifecycle_partition_checked(struct lifecycle *l, uint64_t now_ms, uint64_t latest);

void lifecycle_outcome_answered(struct lifecycle *l, uint64_t now_ms, enum outcome outcome);
void lifecycle_run_begun(struct lifecycle *l, uint64_t now_ms, enum lifecycle_run run);
void lifecycle_settled(struct lifecycle *l, uint64_t now_ms);
void lifecycle_woken(struct lifecycle *l);

/* Classifies a failed sink. `reason_code` is that of the latest frame REASON. */
enum lifecycle_loss lifecycle_loss_of(bool is_left_out, unsigned reason_code);

/* Decides whether the sink attaches again at once, retries after a pause, or fails. */
void lifecycle_lost(
        struct lifecycle *l, uint64_t now_ms, enum lifecycle_loss loss, const char *reason);

/* The input has ended, and all records of the sink are committed. `has_error` is true if the sink
 * has reported an error nevertheless, such as a lost source. */
void lifecycle_input_ended(struct lifecycle *l, uint64_t now_ms, bool has_error);
