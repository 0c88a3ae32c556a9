/* The peers of a stage, in a node's summary and in the answer to the request `pipeline`.
 *
 * Each node reports its own peer, and its waits and losses towards the others. peer_states.h
 * draws the conclusions. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"
#include "shuffle/peers/progress.h"

struct json_object;

/* These write and read the fields `peer` and `receivers` of a stage's row in a summary. All
 * stages of one summary share `sum`. */
void monitor_peers_write(struct json_object *row, const struct node *n,
        const struct shuffle_stage *stage, struct shuffle_process_sum *sum);
void monitor_peers_read(struct monitor_view *view, struct monitor_stage *stage,
        const struct monitor_node *node, struct json_object *row);

/* Writes a sentence about the peer, which is empty if there is nothing to report. */
void monitor_peer_note(const struct node *n, const struct monitor_peer *peer, struct error *note);

/* Appends at most `limit` rows. Peers that have gone come last. */
void monitor_peers_answer(struct json_object *rows, const struct node *n,
        const struct monitor_stage *stage, size_t limit);

/* Appends a row for each program that has crashed without having opened a stage. */
void monitor_crashed_programs_answer(struct json_object *rows, const struct node *n);
