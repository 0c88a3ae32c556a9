/* Simulated handles of peers (shuffle/peers/handle.h), which check these invariants:
 *
 *   - A message arrives at most once, at the right node, and with its sender.
 *   - The messages of a source arrive in order and without holes, and before those of any later
 *     source of the same node.
 *   - The node reports each gap before the next message, without relying on the sender's report.
 *   - DONE means that all messages of the source have arrived.
 *   - A handle hears nothing of checkpoints, and fails only with its node's process. */
#pragma once

#include "tests/sim/harness.h"

#define HANDLES_STAGE "mesh"

enum {
    HANDLES_NODES_MAX = 30,
};

struct handle;

/* One source of a handle. */
struct outlet {
    struct outlet *previous; /* The previous source between the same two nodes, of any handle. */
    struct handle *sender;
    struct handle *receiver; /* NULL while it is not known. */
    struct world_program *program;
    uint64_t to;
    uint64_t wire_records; /* The records and envelopes that were sent. */
    uint64_t sent; /* The program's own records. */
    uint64_t received;
    uint64_t earlier_losses; /* What the receiver had been told before the latest record. */
    bool is_finishing;
};

struct handle {
    struct handle *next;
    struct handles *all;
    struct world_program *program; /* The sink. */
    bool is_ordinary; /* The program is an ordinary sink, and sends nothing. */
    bool is_leaving;
    uint64_t listed; /* The nodes in the latest PEERS, with one bit for each. */
    uint64_t lists; /* The number of PEERS frames. */
    struct shuffle_wire_sender sender;
    uint64_t barriers;
    /* These are indexed by the sending node. */
    uint64_t received[HANDLES_NODES_MAX + 1];
    uint64_t losses[HANDLES_NODES_MAX + 1];
    const struct outlet *current[HANDLES_NODES_MAX + 1];
};

struct handles {
    struct world *w;
    struct handle *first;
    struct handle *latest[HANDLES_NODES_MAX + 1];
    /* The latest source from one node to another. */
    struct outlet *outlets[HANDLES_NODES_MAX + 1][HANDLES_NODES_MAX + 1];
    bool is_stopping[HANDLES_NODES_MAX + 1];
};

/* Frees the handles and their world. */
void handles_close(struct handles *all);

struct handle *handle_open(struct handles *all, uint64_t node);
struct handle *handle_open_ordinary(struct handles *all, uint64_t node);

/* Begins a leave. The program exits when its node reports the end of its messages. */
void handle_leave(struct handle *h);

/* Closes the sink and all sources, as the death of the program does. */
void handle_kill(struct handle *h);

/* Fails the simulation if this source or an earlier one has a gap that `h` was not told of. */
void handle_check_gaps(const struct handle *h, const struct outlet *latest);

struct outlet *outlet_open(struct handle *h, uint64_t to);

/* Sends a record of at least 32 bytes. An escaped record itself looks like a barrier. */
void outlet_send(struct outlet *o, size_t bytes, bool is_escaped);
void outlet_send_barrier(struct outlet *o);
void outlet_send_envelope(struct outlet *o, uint8_t kind, struct bytes content);
void outlet_finish(struct outlet *o);
