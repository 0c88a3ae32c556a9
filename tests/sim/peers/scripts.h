/* Scripted programs on the library's real cores, for measuring flow control (flow_test.c). Each
 * node runs one program with one thread, which repeats its script until it reaches SCRIPT_STOP. */
#pragma once

#include "tests/sim/peers/library.h"

enum {
    SCRIPT_STEPS_MAX = 14,
    SCRIPT_ROLES_MAX = 3,
};

enum script_action {
    SCRIPT_REPEAT, /* Returns to the step after SCRIPT_LOOP, or else to the first step. */
    SCRIPT_LOOP,
    SCRIPT_STOP,
    SCRIPT_SEND, /* Sends `count` records to the node `to`. */
    SCRIPT_BARRIER, /* Sends a barrier to each of the first `count` nodes. */
    SCRIPT_FLUSH,
    SCRIPT_PROCESS, /* Receives `count` records, and works on each at once. */
    SCRIPT_ALIGN, /* Does the same until `count` barriers have arrived. */
    SCRIPT_RESUME,
    SCRIPT_RECEIVE, /* Adds `count` records to the batch. */
    SCRIPT_DRAIN, /* Adds the result of one drain to the batch. */
    SCRIPT_COLLECT, /* Adds records to the batch until a receive finds none. */
    SCRIPT_WORK, /* Works on the batch, and for another `count` milliseconds. */
    SCRIPT_SWITCH, /* Continues with the handle of the other stage. */
    SCRIPT_MEET, /* Waits outside Weft until the node `to` has had this step equally often. */
};

struct script_step {
    enum script_action action;
    uint64_t count;
    uint64_t to;
    size_t bytes;
};

struct script_setup {
    uint64_t seconds;
    size_t nodes;
    unsigned options;
    uint64_t record_us; /* The work of node 1 for each record. */
    uint64_t kilobyte_us;
    int timeout_ms; /* The timeout of each send, or 0 for none. No call may fail. */
    uint64_t round_trip_ms;
};

struct script_result {
    uint64_t records; /* The records that node 1 has finished. */
    uint64_t ahead; /* The most records that were sent and not finished, over all nodes. */
    uint64_t send_ms; /* The longest send. */
};

/* Runs the first script on node 1, and so on. A node without a script runs the previous one. */
struct script_result scripts_run(const struct script_setup *setup,
        const struct script_step scripts[SCRIPT_ROLES_MAX][SCRIPT_STEPS_MAX]);
