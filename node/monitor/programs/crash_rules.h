/* The rules that decide which crashes in the table of incidents (incidents.h) are a fault.
 *
 * A crash is *open* until another peer joins its stage, or the surviving peers prove that they can
 * do without the crashed one. Three crashes in succession are a *loop*, whatever their nodes are
 * called, until a later run succeeds. A run that ends well also lets the next crash begin a new
 * series. A run that has merely lasted does not, so a program that crashes every few minutes is a
 * loop too. */
#pragma once

#include "node/monitor/programs/incidents.h"

enum {
    NODE_GOOD_RUN_MS = 60000, /* A run of this length ends a crash loop. */
};

enum node_run_outcome {
    NODE_RUN_UNPROVEN,
    NODE_RUN_LONG, /* It has lasted for NODE_GOOD_RUN_MS. */
    NODE_RUN_ENDED_WELL,
};

/* True if this row of the table ends a series of at least three crashes, and is not repaired. */
bool node_is_crash_loop(const struct node *n, const struct node_incident *crash);

/* True if the crash has stayed open for ten seconds. */
bool node_is_open_crash(const struct node *n, const struct node_incident *crash);

/* True if the row belongs to a group whose latest failure is open, or ends a loop. */
bool node_is_failing_group(const struct node *n, const struct node_incident *row);

struct node_crash_total {
    uint64_t crashes;
    bool is_loop;
};

/* Adds up the rows whose node_latest_crash is `latest`. For any other row, the total is 0. */
struct node_crash_total node_sum_crashes(const struct node *n, const struct node_incident *latest);

/* These close the crashes that precede a local run. A good run can also repair them. */
void node_note_later_run(
        struct node *n, const char *stage, uint64_t began_ms, enum node_run_outcome outcome);
void node_note_group_run(
        struct node *n, struct bytes name, uint64_t began_ms, enum node_run_outcome outcome);

/* Closes the crashes that the local peer had survived when it ended well. */
void node_note_good_end(struct node *n, const char *stage, uint64_t ended_ms);

/* Closes the latest crash of the local peer, and marks it as planned. */
void node_note_planned_end(struct node *n, const char *stage);

/* Closes the crashes of the stage's peers that are at least `age_ms` old. */
void node_close_crashes(struct node *n, const char *stage, uint64_t age_ms);

/* Returns the Unix time of the latest crash of the stage or group that is not settled, or 0. */
uint64_t node_latest_unsettled_ms(const struct node *n, struct bytes stage);

/* Closes and repairs the crashes of the stage or group up to that Unix time, and ends their
 * series. */
void node_forget_crashes(struct node *n, struct bytes stage, uint64_t until_unix_ms);
