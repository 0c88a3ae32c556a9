/* `weft recv --commit-to` on a simulated host.
 *
 * It drives the same cores as the command, clients/c/exactly_once/lifecycle/lifecycle.h and
 * clients/c/exactly_once/files/commit_files.h, in a directory that loses its unsynced changes when
 * the host crashes. It has no run markers, and no other process locks its files.
 *
 * Each step takes time, so that a fault can happen between any two. Like the command, it exits
 * when its node or its host fails, or at the end of the input. The caller starts the next one,
 * which finds the files of the previous one.
 *
 *   struct recvs all;
 *
 *   recvs_open(&all, w);
 *   struct world_recv *r = world_recv(w, 1, "orders");
 *   world_checked_source(w, ...);
 *   ...
 *   recvs_check_end(&all);
 *   world_free(w);
 *   recvs_close(&all);
 *
 * The files and the decided epochs are checked all the time, by check.c, check_partitions.c and agreement.c. */
#pragma once

#include "clients/c/exactly_once/lifecycle/lifecycle.h"
#include "tests/sim/commits/agreement.h"
#include "tests/sim/commits/directory.h"
#include "tests/sim/commits/presence.h"

enum {
    WORLD_LISTED_MAX = 8, /* The most sources that a simulated command can list. */
};

struct world_recv {
    uint64_t node;
    size_t place; /* its index among the commands of the same node and stage */
    char stage[WORLD_STAGE_BYTES];
    struct world_directory directory;
    /* The option --partition. The command has none if `partitions` is 0. */
    uint32_t partition;
    uint32_t partitions;
    uint32_t sources; /* The option --sources, or 0 for --follow. The run begins at epoch 0. */
    /* The listed sources with the states that the directory remembers, or an empty string. */
    char listed[WORLD_LISTED_MAX * (SHUFFLE_STAGE_MAX + 2)];
    uint32_t workers; /* The option --workers, or 0. */
    /* The node has first sent the list with a finished source, which a new directory rejects. */
    bool was_told_of_earlier_end;
    bool has_list; /* The node has sent the list at least once. */
    uint32_t interval_ms; /* The option --commit-interval, or 0. It applies from the next attach. */
    /* Set by a test that will not use the directory again. It may keep unfinished files. */
    bool is_abandoned;
    /* Set by a test after `weft forget partition` or `weft forget stage` has given up the
     * directory. Later holders of the partition then need not have its files. */
    bool is_forgotten;

    struct error exit_reason; /* Why the latest command has exited. */
    bool is_running;
    bool hangs;
    uint64_t write_us; /* the extra time that syncing new records takes */
    uint64_t mark_us; /* the extra time that each mark takes, even without new records */
    uint64_t sync_us; /* the extra time that each sync of a file or of the directory takes */
    bool has_records; /* Records have arrived since the latest mark. */
    /* The time of its next turn, or UINT64_MAX. The sink's steps are scheduled separately. */
    uint64_t at_us;

    /* The sink. */
    struct world_program *sink; /* NULL: not attached */
    struct commit_files files;
    uint32_t number; /* on its node; 0: none yet */
    bool is_granted; /* This sink was granted its partition, and has passed the check. */
    struct shuffle_wire_mark mark; /* to return to the node */

    /* A bit for each listed name that has been unfinished in all epochs from `attach_epoch` on. */
    uint32_t unfinished_names;
    uint64_t attach_epoch;

    struct lifecycle life;
    struct world_program *call; /* The pending request for an outcome, or NULL. */
    struct commit_files earlier; /* Settles the files of earlier runs. */
    struct commit_file latest; /* The directory's marker, which outlives the command. */
};

/* The outcome of a cut through the committing stages. */
struct world_decision {
    uint64_t epoch;
    uint64_t cut;
    enum shuffle_outcome_code code;
};

/* All commands of a world, and what is known of its committed epochs. */
struct recvs {
    struct world *w;
    struct world_recv **items;
    size_t count;
    struct world_decision *decisions;
    size_t decisions_count;
    /* The latest decided epoch that was checked, by node. */
    uint64_t heads[AGREEMENT_NODES_MAX + 1];
    struct presence presence;
    struct agreement agreement;
    /* Set by a test once this stage has that many partitions. No other kind of worker may then
     * receive its records, and no worker of the right kind may be refused. */
    const char *partitioned_stage;
    uint32_t partitions;
    /* Set by a test. New directories of this stage get that commit interval. */
    struct bytes paced_stage;
    uint32_t interval_ms;
};

/* Sets the callbacks of the world, which must have none. */
void recvs_open(struct recvs *all, struct world *w);
/* In a third of the seeds, gives the stage a commit interval of its own, which is usually short.
 * The other stages keep the default pace. */
void recvs_vary_pace(struct recvs *all, const char *stage);
/* After world_free. */
void recvs_close(struct recvs *all);

static inline struct recvs *recvs_of(const struct world *w)
{
    return w->options.owner;
}

/* Starts the command on a node that is up, with the directory that this node and stage had before.
 * The previous command in that directory must have exited. */
struct world_recv *world_recv(struct world *w, uint64_t node, const char *stage);
/* Starts one of several commands on a node, each of which has its own directory. */
struct world_recv *world_recv_beside(
        struct world *w, uint64_t node, const char *stage, size_t place);
/* Creates an empty directory for a worker of partition I/N, or for a worker without a partition if
 * `partitions` is 0. No command is started yet. */
struct world_recv *world_recv_add(
        struct world *w, const char *stage, uint32_t partition, uint32_t partitions);
/* Gives the next commands in this directory a list of sources, such as "east,west". NULL makes them
 * follow their stage instead. */
void world_recv_list(struct world_recv *r, const char *names);
/* Copies a directory as it is at this moment, like a snapshot of its disk. */
struct world_recv *world_recv_copy(struct world *w, const struct world_recv *original);
/* Starts the command in this directory on a node that is up, and moves the directory there if
 * necessary. The previous command in the directory must have exited. */
void world_recv_start(struct world *w, struct world_recv *r, uint64_t node);
void world_recv_kill(struct world *w, struct world_recv *r);
void world_recv_hang(struct world *w, struct world_recv *r, bool hangs);

/* Returns true if the sink is attached and all files have their final names. */
bool world_recv_is_settled(const struct world_recv *r);

/* Returns true if the latest command has exited with 0. */
bool world_recv_has_succeeded(const struct world_recv *r);

/* Returns true if the command is attached, and the cluster has granted its partition. */
bool world_recv_holds_partition(const struct world_recv *r);

/* --- check.c --- */

/* Returns the epoch of a file if it is committed, even if it has no final name yet, or 0. */
uint64_t world_file_epoch(const struct world *w, const struct world_recv *r, const char *name);
/* Checks the node's log of decided epochs. */
void world_check_log(struct world *w, struct world_node *n);
/* Checks an outcome that a program has received against all earlier reports of that cut. */
void world_check_decision(struct world *w, uint64_t node, uint64_t epoch, uint64_t cut,
        enum shuffle_outcome_code code);
/* Checks the files that have their final names. */
void world_check_files(struct world *w, const char *stage);
/* Checks a final name just before a file receives it. */
void world_check_name(struct world *w, const struct world_recv *r, const char *name);
/* Checks the outcomes and the end of a source whose sinks are all such commands. */
void world_recv_check_source(struct world *w, size_t source);
/* Checks that every source that began in the command's job has finished, when that job succeeds. */
void world_check_job(struct world *w, const struct world_recv *r);
/* Notes which listed names are unfinished when the command attaches. */
void world_note_listed(struct world *w, struct world_recv *r);
/* Checks a command with a list that exits with 0. Each listed name must have finished, all records of
 * that run must be committed, and the command must have published its own committed files. An end
 * is invalid if the name was reopened before the command attached. */
void world_check_listed_job(struct world *w, const struct world_recv *r);
/* Starts a source that is checked in this way. */
size_t world_checked_source(struct world *w, const struct world_source_options *options);
/* Checks that each command has settled its files at the end of a run. */
void recvs_check_end(const struct recvs *all);

/* --- check_partitions.c --- */

/* Returns true if the directory contains the latest committed file of its partition. */
bool world_recv_is_current(const struct world *w, const struct world_recv *r);
/* Checks the epoch with which the cluster has granted the worker's partition. */
void world_check_grant(struct world *w, const struct world_recv *r, uint64_t epoch);
/* Checks that a record belongs to the worker that has received it. */
void world_check_delivery(
        struct world *w, const struct world_recv *r, const struct world_record *record);
/* Checks a committed file of a partition just before it receives its final name. */
void world_check_holder(
        struct world *w, const struct world_recv *r, const struct commit_file *file);
/* Checks that a worker that was refused has a stale directory or the wrong number of partitions. */
void world_check_refusal(struct world *w, const struct world_recv *r, const char *reason);
