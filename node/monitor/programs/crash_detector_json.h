/* Crash detection: follows the runs of programs, and records their ends as incidents.
 *
 * A crash can have three witnesses, and is counted once:
 *
 *   - The program's node sees a handle disconnect without notice.
 *   - The *launcher*, which is `weft run` or `weft dev`, reports the exit code or signal.
 *   - If the node dies too, the other nodes see its id or name return in a new process. Each node
 *     lists the stages of its running programs in NODE_RUNS_KEY for that purpose. All witnesses
 *     write the same row, and a node that was only cut off withdraws that row when it returns.
 *
 * The node of a later run marks a crash as repaired once that run has lasted for a minute or has
 * ended well. The same holds for the failed runs of groups. */
#pragma once

#include "api/request.h"
#include "node/core/state/state.h"

enum {
    /* A finished stage keeps its counters for this long, so that they can be scraped. */
    NODE_FINISHED_STAGE_MS = 60000,
};

/* These two functions handle the reports of a launcher. */
void node_note_program_start(struct node *n);
void node_note_program_end(struct node *n, const struct request_end *end);

/* Handles the end of a run of a group that has had a member on this node for `duration_ms`. */
void node_note_group_end(struct node *n, struct bytes group, uint64_t duration_ms, bool has_failed);

/* Records what has happened to the local peer of one stage. */
void node_update_stage_run(struct node *n, struct shuffle_stage *stage);

/* Follows the runs of groups and of a launched program, updates NODE_RUNS_KEY, and logs crashes. */
void node_publish_runs(struct node *n);

/* Calls node_update_stage_run for every stage, and then node_publish_runs. */
void node_update_runs(struct node *n);

/* Handles a changed KV entry of another node. */
void node_runs_read_entry(
        struct node *n, const struct gossip_member *m, const struct kv_entry *entry);

/* True if the local peer has closed the stage on purpose, and has no recent loss to report. */
bool node_stage_is_finished(const struct node *n, const struct shuffle_stage *stage);

/* Updates the runs and the table of incidents, and removes finished stages. Call this once a
 * second. */
void node_check_runs(struct node *n);
