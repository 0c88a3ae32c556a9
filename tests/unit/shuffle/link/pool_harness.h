/* Pools connected in memory, with virtual time.
 *
 * A net has up to eight nodes, each with a pool, and wires between them. A wire
 * stores the bytes of each direction until the receiving side reads them, and a
 * record of all bytes ever sent. The end of a wire that belongs to no pool is a
 * simulated peer: the test writes its bytes. The actions of each pool are logged,
 * one word each. */
#pragma once

#include "shuffle/link/pool.h"

#include "base/frames/frame.h"
#include "tests/cmocka.h"
#include "tests/unit/hex.h"

enum {
    NET_NODES_MAX = 8,
    NET_WIRES_MAX = 256,
    NET_LOG_BYTES = 8192,
    FAKE_PEER = -1, /* in place of a node's index */
    NO_LISTENER = -2, /* a wire to an address without a listener */
};

struct pipe {
    uint8_t *bytes; /* all bytes ever written; grows as needed */
    size_t size;
    size_t capacity;
    size_t taken; /* by the receiving side */
    bool ended; /* the sender has closed */
    bool end_taken;
};

struct wire {
    int node[2]; /* connecting and accepting side */
    uint32_t link[2]; /* 0 after that side has closed */
    bool unread[2]; /* that side has paused reading */
    bool dirty[2]; /* that side has output */
    struct pipe pipe[2]; /* written by side 0 and side 1 */
};

struct net_node {
    bool exists;
    struct shuffle_pool pool;
    struct budget budget;
    struct block_pool blocks;
    struct addr address;
    bool is_listening;
    char log[NET_LOG_BYTES];
    uint64_t resolves;
    uint64_t contacts;
    uint64_t frames; /* FRAME and LAMINAR actions */
    uint64_t payload_bytes;
    size_t used_max; /* peak use of the budget */
    struct shuffle_pool_action last; /* FRAME or LAMINAR, without its payload */
};

struct net {
    uint64_t now_ms;
    struct net_node nodes[NET_NODES_MAX];
    struct wire wires[NET_WIRES_MAX];
    int wires_count;
    struct shuffle_remote_facts kv[16]; /* by id; 0 = unused */
    struct addr fake_peer_address; /* a simulated peer listens there */
    struct addr silent_address; /* connections there get no answer */
    size_t pipe_max; /* bytes in transit in one direction */
    bool ignores_resolve; /* RESOLVE is ignored */
};

void net_init(struct net *net);

struct shuffle_pool_options net_options(uint64_t id);

struct shuffle_pool *net_add_with(
        struct net *net, int index, struct shuffle_pool_options options, size_t budget_bytes);

/* Node `index` gets the id index + 1. */
struct shuffle_pool *net_add(struct net *net, int index);

/* A Hello in the middle of a connection, as LaminarDB may send it. */
int net_hello(
        struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer, uint64_t id, struct error *err);

void net_barrier(struct shuffle_pool *pool, uint64_t now_ms, const uint64_t peers[],
        size_t peers_count, const struct shuffle_wire_barrier *barrier);

/* The actions logged since the last call. */
const char *net_take_log(struct net *net, int index);

bool net_drain(struct net *net, int index);

void pipe_write(struct pipe *pipe, struct bytes bytes);

/* Moves the output that fits from a pool into its pipe. */
bool net_write(struct net *net, struct wire *wire, int side);

/* Runs until nothing moves at the current time. */
void net_run(struct net *net);

/* Advances the time and stops at each deadline. A deadline may be reported in the
 * past a few times after its event, but not for ever. */
void net_advance(struct net *net, uint64_t ms);

/* Reports the facts of the KV about the peer to a node. */
void net_report(struct net *net, int index, uint64_t id);

/* Every node learns about all others. */
void net_report_all(struct net *net);

/* The process dies: its wires end and its pool is gone. */
void net_kill(struct net *net, int index);

/* May be called again. */
void net_close(struct net *net);

/* Runs until nothing moves, and expects these actions since the last call. */
void net_expect_log(struct net *net, int index, const char *expected);

/* Runs until the connection to a peer is up, or the attempt has failed. */
void net_want(struct net *net, int index, uint64_t peer);

/* --- simulated peers --- */

/* Hello of node 3, and a Barrier as a LaminarDB peer would send it. */
#define HELLO_3 "00000009 04 0300000000000000"
#define BARRIER_HEX "00000019 02 1100000000000000 2a00000000000000 0100000000000000"

/* A simulated peer connects to a node from that address. */
struct wire *peer_connects_from(struct net *net, int index, struct addr from);

struct wire *peer_connects(struct net *net, int index);

/* The latest wire from a node to a simulated peer. */
struct wire *peer_accepts(struct net *net);

void stranger_says_bytes(struct net *net, struct wire *wire, struct bytes bytes);

/* In hexadecimal digits; spaces are skipped. */
void peer_writes(struct net *net, struct wire *wire, const char *hex);

void stranger_ends(struct net *net, struct wire *wire);

/* All bytes that the pool has written to the peer, in hexadecimal digits. */
const char *peer_received(const struct wire *wire);

/* True if the pool has closed its side. */
bool peer_is_closed(const struct wire *wire);
