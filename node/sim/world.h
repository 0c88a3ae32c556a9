/* Deterministic simulation of a cluster: whole nodes in one process.
 *
 * The production core of the node (gossip, KV, shuffle, streams, checkpoints) runs
 * in virtual time on a simulated network, with simulated disks and local programs.
 *
 *   struct world *w = world_new(&(struct world_options){.nodes = 3, ...});
 *   size_t sink = world_sink(w, &(struct world_sink_options){.node = 2, ...});
 *   world_run(w, 3000);
 *   world_apply(w, 1, WORLD_KILL);
 *   assert_true(world_within(w, world_agrees, 0, 20000));
 *   world_free(w);
 *
 * Nodes are numbered from 1 to `nodes`. Node 3 has the id 3 and the address 10.0.0.3,
 * node 300 has 10.0.1.44. The first other nodes are its seeds. Its monotonic clock
 * starts at a random value.
 *
 * The simulator drives a node like the adaptors over libuv. One turn of the event
 * loop runs due timers, feeds input from the sockets, drains the core after each
 * input, and writes output. A turn consists of single effects (a datagram, a write,
 * a log line), and a fault can happen between any two of them. A paused node does
 * nothing, but its system still accepts connections, and bytes up to its buffers.
 *
 * Connections deliver bytes in order, in pieces of random size, at the speed of the
 * link. A full buffer stops the sender. Bytes that meet a cut are resent until they
 * arrive. The system of a killed process answers with a reset. A lost host
 * (WORLD_LOSE) does not answer until it is up again, and then with a reset.
 *
 * Replay. Everything follows from the seed: the same seed, options and calls give the
 * same run, to the byte. `only` restricts faults and the trace to some nodes. Link
 * quality, KV entries and new programs are not affected; the run draws other random numbers
 * than the original.
 *
 * A line of the trace is `TIME ms  EVENT`: milliseconds since the start with three
 * decimals in ten columns, two spaces, and the event, which begins with `node N` if it
 * concerns a node.
 *
 * Checks. The invariants listed in node/sim/check.c are checked after each call into a
 * node's core: all of them up to WORLD_SMALL_NODES nodes, else the cheap ones, and the
 * others once per gossip interval and node. A violation is printed with seed and time,
 * and aborts the process.
 *
 * Memory: the nodes themselves, up to 128 bytes for each pair of nodes, and the bounded
 * tables of the checks. */
#pragma once

#include <stdio.h>

#include "node/core/node.h"

enum {
    WORLD_NODES_MAX = 4096,
    WORLD_SMALL_NODES = 16,
    WORLD_SEEDS = 3, /* default of `seeds` above WORLD_SMALL_NODES */
    WORLD_TEXT_BYTES = 512,
    WORLD_STAGE_BYTES = SHUFFLE_STAGE_MAX + 1,
    WORLD_QUEUE_BYTES = 64 * 1024, /* default of a link's queue_bytes */
};

/* A link is one direction between two nodes; the way back is another link and may
 * differ. A datagram passes these elements in this order:
 *
 *   datagram_max_bytes ─► loss, in bursts ─► bandwidth with a queue ─► delay,
 *   jitter, reordering ─► duplication ─► the cut, checked at arrival
 *
 * A connection is subject to delay, jitter, its own bandwidth, refused connects and
 * the cuts only: its bytes are resent until they arrive, in order. Shares are 0 to 1.
 * An element that is 0 is off. */
struct world_link {
    /* These apply to both datagrams and connections. */
    uint64_t delay_us; /* the minimum delay */
    uint64_t jitter_us; /* a uniformly random delay of up to this much is added */

    /* These apply to datagrams only. */
    double loss; /* the fraction of datagrams that is lost */
    /* The mean number of consecutive losses (Gilbert's model). At 1 or less, losses are
     * independent. */
    double burst;
    double doubled; /* the fraction of delivered datagrams that arrives twice */
    double reordered; /* the fraction that is delayed by an additional `reorder_us` */
    uint64_t reorder_us;
    uint64_t datagram_bytes_per_s; /* bandwidth, for which datagrams queue */
    uint64_t queue_bytes; /* size of that queue; the excess is lost */
    uint64_t datagram_max_bytes; /* larger ones are lost */

    /* These apply to connections only. */
    double refused; /* the fraction of connection attempts that is refused */
    uint64_t bytes_per_s; /* bandwidth of each connection */
};

enum world_fault {
    WORLD_KILL, /* kills the process, and its host resets the connections */
    WORLD_LOSE, /* loses the host, with all programs on it */
    WORLD_STOP, /* SIGTERM */
    WORLD_PAUSE, /* SIGSTOP */
    WORLD_RESUME, /* SIGCONT */
    /* A suspended virtual machine: its monotonic clock stops and its system receives
     * nothing. Its wall clock is correct after WORLD_THAW. */
    WORLD_FREEZE,
    WORLD_THAW,
};

struct world_options {
    size_t nodes; /* 1 to WORLD_NODES_MAX */
    uint64_t seed;
    size_t seeds; /* seed addresses per node; 0: all others, or WORLD_SEEDS */
    struct world_link link; /* the initial link between every pair of nodes */
    size_t buffer_bytes; /* buffer size of each socket, in each direction */
    bool has_disk; /* nodes have a data_dir */
    uint64_t store_us; /* maximum duration of a write to the data_dir */
    double store_fails; /* the fraction of those writes that fails */
    /* Settings of all nodes: gossip, pool, streams, checkpoint, memory_budget_bytes and
     * keys are copied. */
    const struct node_options *like;

    /* Callbacks with the number of the node; each may be NULL. */
    /* Called after each call into the node's core. */
    void (*hook)(void *owner, uint64_t node);
    void (*news)(void *owner, uint64_t node, const struct gossip_action *news);
    /* Called when the node's process has ended. WORLD_STOP means that it exited by itself. */
    void (*ended)(void *owner, uint64_t node, enum world_fault why);
    void *owner;

    FILE *out; /* receives everything that the world prints */
    bool traces; /* prints all events */
    const bool *only; /* by node; borrowed; NULL: all nodes */
};

struct world; /* Both structs are defined in node/sim/internal.h. */
struct world_program;

/* Each node starts at a random moment of the first interval. */
struct world *world_new(const struct world_options *options);
void world_free(struct world *w);

/* --- time -------------------------------------------------------------- */

uint64_t world_now_ms(const struct world *w);
void world_run(struct world *w, uint64_t ms);

/* Runs until the condition holds, at most `ms`, and returns whether it does. The
 * condition is evaluated every 20 ms. */
typedef bool world_condition(struct world *w, uint64_t about);
bool world_within(struct world *w, world_condition *holds, uint64_t about, uint64_t ms);

/* --- faults of nodes ------------------------------------------------------ */

/* Applies a fault. The node must be up, except for WORLD_RESUME and WORLD_THAW. */
void world_apply(struct world *w, uint64_t node, enum world_fault fault);

/* Starts a new process of a node that is down, with a higher generation. `with_data`:
 * its data_dir has survived. */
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

/* Like world_set_cut, but for connections only, as if a firewall dropped TCP and let gossip
 * pass. */
void world_set_tcp_cut(struct world *w, uint64_t from, uint64_t to, bool is_cut);
/* Returns true if connections are cut, whether or not datagrams are. */
bool world_is_tcp_cut_between(const struct world *w, uint64_t from, uint64_t to);

/* Resets all connections between the two nodes. */
void world_break(struct world *w, uint64_t a, uint64_t b);

/* Every link gets 0.5 ms of delay and up to 0.5 ms of jitter, and paused or frozen nodes
 * continue. */
void world_end_faults(struct world *w);

/* --- programs at the local sockets ------------------------------------------ */

enum world_role {
    WORLD_SOURCE, /* weft send */
    WORLD_SINK, /* weft recv */
    WORLD_CALLER, /* weft barrier and other requests */
};

enum world_program_state {
    WORLD_WAITING, /* not attached yet */
    WORLD_RUNNING,
    WORLD_DONE, /* has exited with 0 */
    WORLD_FAILED, /* has exited with another code; `text` has the reason */
    WORLD_LEFT, /* the program or its host has died */
};

struct world_record {
    size_t source; /* the number of its program */
    uint64_t number;
};

/* A MARK that a program received. */
struct world_mark {
    uint64_t checkpoint;
    uint64_t epoch;
    uint64_t records; /* records that the source had sent, or the sink had received */
};

struct world_source_options {
    uint64_t node;
    const char *stage;
    uint32_t sinks; /* sinks to wait for */
    uint64_t records; /* in total; 0: until world_end_source */
    uint64_t pace_us; /* between two records; 0: as fast as the node reads */
    size_t record_bytes; /* at least 16, the default */
    uint64_t keys; /* number of distinct keys; 0: all keys differ */
    const char *name; /* the name under which it resumes; NULL: none */
};

struct world_sink_options {
    uint64_t node;
    const char *stage;
    uint32_t sources; /* sources to wait for; 0: follow */
    uint64_t pace_us; /* processing time of one record */
    size_t window_bytes; /* credit; 0: 64 KiB */
    bool commits; /* as `recv --commit-to`; the caller handles its records */
    /* With `commits`, the worker's previous number, and otherwise the number of workers. 0 means
     * none. */
    uint32_t number;
};

/* Each starts a program at a node that is up and returns its number. */
size_t world_source(struct world *w, const struct world_source_options *o);
size_t world_sink(struct world *w, const struct world_sink_options *o);
/* Starts a program that sends this request, and stores the answer in its `text`. */
size_t world_call(struct world *w, uint64_t node, const char *json);

struct world_program *world_program(const struct world *w, size_t number);

/* Ends the input of a source. */
void world_end_source(struct world *w, size_t program);

/* --- state -------------------------------------------------------------------- */

/* Sets a KV entry of a node, which must be up and not paused. Aborts if the node has no room for
 * the entry. */
void world_set(struct world *w, uint64_t node, const char *key, const char *value);

/* NULL while the node is down. */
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
