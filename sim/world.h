/* Deterministic simulation of a cluster: whole nodes in one process.
 *
 * The production core of the node (gossip, KV, shuffle, streams, checkpoints) runs
 * in virtual time on a simulated network, with simulated disks and local programs.
 *
 *   struct world *w = world_new(&(struct world_options){.nodes = 3, ...});
 *   world_run(w, 3000);
 *   world_apply(w, 1, WORLD_KILL);
 *   assert_true(world_within(w, world_agrees, 0, 20000));
 *   world_free(w);
 *
 * Nodes are numbered from 1 to `nodes`. Node 3 has the id 3 and the address 10.0.0.3, node 300 has
 * 10.0.1.44. A node's seeds are the other nodes with the lowest numbers. Each node's monotonic
 * clock starts at a random value.
 *
 * The simulator drives a node like the adaptors over libuv. One turn of the event loop runs due
 * timers, feeds input from the sockets, drains the core after each input, and writes output. A turn
 * consists of single effects (a datagram, a write, a log line), and a fault can happen between any
 * two of them. A paused node does nothing, but its kernel still accepts connections, and receives
 * data until its buffers are full.
 *
 * Connections deliver bytes in order, in pieces of random size, at the speed of the link. A full
 * buffer stops the sender. Bytes that are blocked by a network cut are retransmitted until they
 * arrive. The host of a killed process answers with a reset. A lost host (WORLD_LOSE) does not
 * answer until it is up again, and then it answers with a reset.
 *
 * Replay. Everything follows from the seed: the same seed, options and calls give the same run, to
 * the byte. `only` restricts faults and the trace to some nodes. It does not affect link quality,
 * KV entries or new programs. A restricted run draws different random numbers, so it is not an
 * exact replay.
 *
 * A line of the trace is `TIME ms  EVENT`: milliseconds since the start with three
 * decimals in ten columns, two spaces, and the event, which begins with `node N` if it
 * concerns a node.
 *
 * Checks. The invariants listed in sim/check.c are checked after each call into a node's core.
 * In a cluster of more than WORLD_SMALL_NODES nodes, the expensive checks run only once per gossip
 * interval on each node. A violation is printed with seed and time, and aborts the process.
 *
 * Memory. A simulation needs memory for the nodes themselves, up to 128 bytes for each pair of
 * nodes, and the bounded tables of the checks. */
#pragma once

#include <stdio.h>

#include "node/core/node.h"

enum {
    WORLD_NODES_MAX = 4096,
    WORLD_SMALL_NODES = 16,
    WORLD_SEEDS = 3, /* The default number of seeds in a cluster above WORLD_SMALL_NODES. */
    WORLD_TEXT_BYTES = 512,
    WORLD_STAGE_BYTES = SHUFFLE_STAGE_MAX + 1,
    WORLD_QUEUE_BYTES = 64 * 1024, /* The default of a link's `queue_bytes`. */
};

/* The properties of the network in one direction between two nodes. The opposite direction is a
 * separate link. A datagram passes through these steps in order:
 *
 *   datagram_max_bytes ─► loss, in bursts ─► bandwidth with a queue ─► delay,
 *   jitter, reordering ─► duplication ─► the cut, checked at arrival
 *
 * A connection is subject to delay, jitter, its own bandwidth, refused connects and cuts, but not
 * to loss: its bytes are retransmitted until they arrive, in order. Fractions range from 0 to 1. A
 * value of 0 disables a property. */
struct world_link {
    /* These apply to both datagrams and connections. */
    uint64_t delay_us; /* The minimum delay. */
    uint64_t jitter_us; /* A uniformly random delay of up to this much is added. */

    /* These apply to datagrams only. */
    double loss; /* The fraction of datagrams that is lost. */
    /* The mean number of consecutive losses (Gilbert's model). At 1 or less, losses are
     * independent. */
    double burst;
    double doubled; /* The fraction of delivered datagrams that arrives twice. */
    double reordered; /* The fraction that is delayed by an additional `reorder_us`. */
    uint64_t reorder_us;
    uint64_t datagram_bytes_per_s; /* The bandwidth. Datagrams queue when they exceed it. */
    uint64_t queue_bytes; /* The size of the queue. Datagrams that do not fit are lost. */
    uint64_t datagram_max_bytes; /* Larger datagrams are lost. */

    /* These apply to connections only. */
    double refused; /* The fraction of connection attempts that is refused. */
    uint64_t bytes_per_s; /* The bandwidth of each connection. */
};

/* The bottleneck through which each node sends all its connections and datagrams. With an uplink,
 * nodes also apply the unsent limit of shuffle/link/congestion.h. */
struct world_uplink_options {
    uint64_t bytes_per_s; /* The bandwidth, or 0 if the nodes have no uplinks. */
    uint64_t queue_us; /* The size of the queue, as the time that it needs to drain. */
};

enum world_fault {
    WORLD_KILL, /* The process is killed, and its host resets the connections. */
    WORLD_LOSE, /* The host is lost, with all programs on it. */
    WORLD_STOP, /* The process receives SIGTERM. */
    WORLD_PAUSE, /* The process receives SIGSTOP. */
    WORLD_RESUME, /* The process receives SIGCONT. */
    /* A suspended virtual machine: its monotonic clock stops and its system receives
     * nothing. Its wall clock is correct after WORLD_THAW. */
    WORLD_FREEZE,
    WORLD_THAW,
};

struct world_options {
    size_t nodes; /* The number of nodes, from 1 to WORLD_NODES_MAX. */
    uint64_t seed;
    /* The number of seeds per node. 0 means all other nodes in a small cluster, and WORLD_SEEDS in
     * a large cluster. */
    size_t seeds;
    struct world_link link; /* The initial link between every pair of nodes. */
    size_t buffer_bytes; /* The buffer size of each socket, in each direction. */
    bool has_disk; /* Nodes have a data_dir. */
    uint64_t store_us; /* The maximum duration of a write to the data_dir. */
    double store_fails; /* The fraction of those writes that fails. */
    /* A template for the options of every node. The fields gossip, pool, streams, checkpoint,
     * memory_budget_bytes and keys are copied from it. */
    const struct node_options *node_template;

    /* Each of these callbacks receives the number of a node, and may be NULL. */
    /* Called after each call into the node's core. */
    void (*hook)(void *owner, uint64_t node);
    void (*news)(void *owner, uint64_t node, const struct gossip_action *news);
    /* Called when the node's process has ended. WORLD_STOP means that it exited by itself. */
    void (*ended)(void *owner, uint64_t node, enum world_fault why);
    void *owner;

    FILE *out; /* Receives everything that the world prints. */
    bool traces; /* If set, every event is printed. */
    /* Selects the nodes that faults and the trace apply to. The array is indexed by node number and
     * is borrowed. NULL selects all nodes. */
    const bool *only;

    /* The remaining options are for tests, and need world_open of tests/sim/harness.h. */
    struct world_uplink_options uplink; /* This is no fault, so world_end_faults keeps it. */
    size_t zones; /* Consecutive nodes share one of that many zones, from 0 to 4. */
    /* Makes gossip as large as in a cluster that has run for a month. Ids have 32 scattered bits
     * instead of being the nodes' numbers, generations are days apart, and each process starts with
     * a heartbeat and KV versions in the millions. */
    bool is_aged;
    size_t diskless_nodes; /* This many nodes, the last ones, have none in spite of `has_disk`. */
};

struct world; /* Both structs are defined in sim/internal.h. */
struct world_program;

/* Creates a cluster. Each node starts at a random time within the first gossip interval. */
struct world *world_new(const struct world_options *options);
void world_free(struct world *w);

/* --- time -------------------------------------------------------------- */

uint64_t world_now_ms(const struct world *w);
void world_run(struct world *w, uint64_t ms);

/* Runs until the condition holds, for at most `ms`, and returns true if it holds. The condition is
 * evaluated every 20 ms, with `about` as its argument. */
typedef bool world_condition(struct world *w, uint64_t about);
bool world_within(struct world *w, world_condition *holds, uint64_t about, uint64_t ms);

/* --- faults of nodes ------------------------------------------------------ */

/* Applies a fault. The node must be up, except for WORLD_RESUME and WORLD_THAW. */
void world_apply(struct world *w, uint64_t node, enum world_fault fault);

/* Restarts a node that is down, with a higher generation. Its data directory is erased first,
 * unless `with_data` is set. */
void world_restart(struct world *w, uint64_t node, bool with_data);

/* Steps the wall clock. A node derives only its generation from it, at its start. */
void world_step_clock(struct world *w, uint64_t node, int64_t ms);

/* --- the network ----------------------------------------------------------- */

void world_set_link(struct world *w, uint64_t from, uint64_t to, const struct world_link *link);
const struct world_link *world_link_of(const struct world *w, uint64_t from, uint64_t to);

/* Cuts or restores one direction between two nodes. A cut is independent of the link's other
 * properties. */
void world_set_cut(struct world *w, uint64_t from, uint64_t to, bool is_cut);
bool world_is_cut_between(const struct world *w, uint64_t from, uint64_t to);

/* Returns true if connections are cut, whether or not datagrams are. */
bool world_is_tcp_cut_between(const struct world *w, uint64_t from, uint64_t to);

/* Resets all connections between the two nodes. */
void world_break(struct world *w, uint64_t a, uint64_t b);

/* Repairs the network, so that every link has 0.5 ms of delay and up to 0.5 ms of jitter, and
 * resumes all paused or frozen nodes. */
void world_end_faults(struct world *w);

/* --- programs at the local sockets ------------------------------------------ */

enum world_role {
    WORLD_SOURCE, /* Acts like `weft send`. */
    WORLD_SINK, /* Acts like `weft recv`. */
    WORLD_CALLER, /* Sends a request, as `weft barrier` does. */
};

enum world_program_state {
    WORLD_WAITING, /* The program has not attached yet. */
    WORLD_RUNNING,
    WORLD_DONE, /* The program has exited with code 0. */
    WORLD_FAILED, /* It has exited with an error, which is described in `text`. */
    WORLD_LEFT, /* The program or its host has died. */
};

struct world_record {
    size_t source; /* The program number of the source that sent it. */
    uint64_t number;
};

/* A MARK that a program received. */
struct world_mark {
    uint64_t checkpoint;
    uint64_t epoch;
    uint64_t records; /* The records that the source had sent, or the sink had received. */
};

/* Starts a program that sends this request, and stores the answer in its `text`. */
size_t world_call(struct world *w, uint64_t node, const char *json);

struct world_program *world_program(const struct world *w, size_t number);

/* Returns the hash of a record's key. The source must have been started with `keys`. */
uint64_t world_key_hash(const struct world_program *source, uint64_t record);

/* Ends the input of a source. */
void world_end_source(struct world *w, size_t program);

/* --- state -------------------------------------------------------------------- */

/* Sets a KV entry of a node, which must be up and not paused. Aborts if the node has no room for
 * the entry. */
void world_set(struct world *w, uint64_t node, const char *key, const char *value);

/* Returns the node's core, or NULL while the node is down. */
struct node *world_node(struct world *w, uint64_t node);

/* Conditions for world_within. */

/* Holds if every node that is up is active, and considers exactly those nodes live. */
bool world_agrees(struct world *w, uint64_t unused);
bool world_program_has_ended(struct world *w, uint64_t program);

/* Prints a line for each node, with its state, generation, live members, leader, number of KV
 * entries and latest checkpoint. */
void world_print_nodes(struct world *w);

/* Call at the end of a run: aborts if a source lost records in a committed
 * checkpoint and was not notified. */
void world_check_end(struct world *w);
