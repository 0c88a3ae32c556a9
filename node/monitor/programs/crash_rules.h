/* The rules that decide which of the incidents (incidents_json.h) are a fault.
 *
 * A crash is *open* until another peer joins its stage, or the surviving peers prove that they can
 * do without the crashed one. Three crashes in succession are a *loop*, whatever their nodes are
 * called, until a later run succeeds. A run that ends well also lets the next crash begin a new
 * series. A run that has merely lasted does not, so a program that crashes every few minutes is a
 * loop too.
 *
 * Four fields of a row describe its latest crash. The first two give it one of four states:
 *
 *   open       `state` is NODE_CRASH_OPEN. After ten seconds, the crash is a fault.
 *   closed     `state` is NODE_CRASH_CLOSED. The crash is a fault only if it ends a loop.
 *   repaired   `state` is NODE_CRASH_REPAIRED. It is no fault, but counts towards a later loop.
 *   settled    It is repaired, and `settled` equals `count`. It counts towards no loop.
 *
 * The other two add a fact to any state but the first. A crash with `is_planned` forms a series
 * only with crashes under the same node name or id. `successor` is the node with that name or id on
 * which the program ran again.
 *
 *   Event                                      New state          Function
 *   The program crashes, or crashes again.     open               node_add_crashes
 *   A later run begins.                        closed             node_note_later_run
 *   It begins under the same name or id. (1)   closed, successor  node_note_later_run
 *   A survivor ends well.                      closed             node_note_good_end
 *   A survivor is not blocked a minute later.  closed             node_close_crashes
 *   The end turns out to have been planned.    closed, planned    node_note_planned_end
 *   A later run lasts or ends well. (2)        repaired           node_note_later_run
 *   A later run ends well. (1)                 settled            node_note_later_run
 *   The operator runs `weft forget stage`.     settled            node_forget_crashes
 *
 *   (1) The run's node must *replace* the node of the crash: it is the same node, or it has started
 *       since the crash and the other node is gone. crash_rules.c has the exact rule.
 *   (2) After three or more crashes under one name or id, this needs a replacement too.
 *
 * Only a new crash leads back to an earlier state. node_note_group_run closes, repairs and settles
 * the row of a group in the same way, but needs no replacement. */
#pragma once

#include "node/monitor/programs/incidents_json.h"

enum {
    NODE_GOOD_RUN_MS = 60000, /* A run of this length ends a crash loop. */
};

enum node_run_outcome {
    NODE_RUN_UNPROVEN,
    NODE_RUN_LONG, /* It has lasted for NODE_GOOD_RUN_MS. */
    NODE_RUN_ENDED_WELL,
};

/* True if this incident ends a series of at least three crashes, and is not repaired. */
bool node_is_crash_loop(const struct node *n, const struct node_program *crash);

/* True if the crash has stayed open for ten seconds. */
bool node_is_open_crash(const struct node *n, const struct node_program *crash);

/* True if the row belongs to a group whose latest failure is open, or ends a loop. */
bool node_is_failing_group(const struct node *n, const struct node_program *row);

/* The crashes of one program. The age, the code and the signal are those of the latest crash. */
struct node_crash_total {
    uint64_t crashes;
    uint64_t age_ms;
    uint64_t exit_code; /* 0 if it is unknown. */
    uint64_t signal; /* 0 if there was none. */
    bool is_loop;
};

/* Adds a row to the total. The latest crash must be added first. */
void node_add_to_total(
        const struct node *n, const struct node_program *crash, struct node_crash_total *total);

/* Adds up the rows whose node_latest_crash is `latest`. For any other row, the total is 0. */
struct node_crash_total node_sum_crashes(const struct node *n, const struct node_program *latest);

/* These close the crashes that precede a local run. A good run can also repair them. */
void node_note_later_run(
        struct node *n, const char *stage, uint64_t began_ms, enum node_run_outcome outcome);
void node_note_group_run(
        struct node *n, const char *name, uint64_t began_ms, enum node_run_outcome outcome);

/* Closes the crashes that the local peer had survived when it ended well. */
void node_note_good_end(struct node *n, const char *stage, uint64_t ended_ms);

/* Closes the latest crash of the local peer, and marks it as planned. */
void node_note_planned_end(struct node *n, const char *stage);

/* Closes the crashes of the stage's peers that are at least `age_ms` old. */
void node_close_crashes(struct node *n, const char *stage, uint64_t age_ms);

/* Returns the Unix time of the latest crash of the stage or group that is not settled, or 0. */
uint64_t node_latest_unsettled_ms(const struct node *n, const char *stage);

/* Closes and repairs the crashes of the stage or group up to that Unix time, and ends their
 * series. */
void node_forget_crashes(struct node *n, const char *stage, uint64_t until_unix_ms);
