/* State of the simulator, shared by the files of this folder and by tests/sim. */
#pragma once

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/frame.h"
#include "base/prng.h"
#include "base/text/xmalloc.h"
#include "node/sim/world.h"

enum {
    WORLD_BEGIN_US = 1000000, /* so that 0 is never a valid time */
    WORLD_SOCKET_MAX = 200, /* datagrams in the receive buffer of a node */
    WORLD_LOCAL_BYTES = 208 * 1024, /* buffer of a local socket, each way */
    WORLD_READ_BYTES = 128 * 1024, /* of one read */
    WORLD_SCRATCH_BYTES = 512 * 1024,
    WORLD_DECISIONS_MAX = 64, /* in a data_dir */
    /* maximum, from an input to the turn that processes it */
    WORLD_DELAY_US = 60,
};

/* Returns `items` with room for one more than `count`. The capacity is the next power of
 * two, so it changes only when `count` is one. */
static inline void *grow(void *items, size_t count, size_t item_bytes)
{
    return (count & (count - 1)) == 0 ? xrealloc(items, (2 * count + 1) * item_bytes) : items;
}

/* A byte queue. */
struct world_bytes {
    uint8_t *data;
    size_t at; /* of the first byte */
    size_t size; /* from there */
    size_t capacity;
};

void world_bytes_add(struct world_bytes *b, struct bytes more);
void world_bytes_drop(struct world_bytes *b, size_t size);

static inline struct bytes world_bytes_view(const struct world_bytes *b)
{
    return b->data == NULL ? bytes_of(NULL, 0) : bytes_of(b->data + b->at, b->size);
}

/* --- events --- */

struct world_packet {
    uint64_t from; /* node; it may have moved since */
    uint64_t from_address;
    uint64_t to_address;
    size_t size;
    uint8_t bytes[];
};

/* A write to a data_dir. */
struct world_write {
    /* NODE_STORE_DECISION, _RESERVATION, _COMMITS or _VALUES */
    enum node_action_type type;
    struct checkpoint_decision decision;
    uint64_t epoch; /* reserved */
    char *text; /* owned */
};

struct world_event;
typedef void world_handler(struct world *w, const struct world_event *event);

struct world_event {
    uint64_t due_us;
    uint64_t number; /* orders events of the same time */
    world_handler *handler;
    struct world_packet *packet; /* owned */
    struct world_endpoint *end;
    size_t bytes; /* that arrive */
    size_t about; /* a program, or what else the handler needs */
    uint64_t node;
    uint64_t life; /* of the node */
    struct world_write write;
    bool is_good; /* the write succeeds */
};

/* --- connections --- */

enum world_endpoint_state {
    WORLD_END_CALLING,
    WORLD_END_ANSWERED, /* connected; the node must be notified */
    WORLD_END_REFUSED, /* likewise */
    WORLD_END_BACKLOG, /* waits to be accepted */
    WORLD_END_UP,
    WORLD_END_OVER, /* closed or refused by the other side, and the node knows */
    WORLD_END_GONE, /* closed here, or the process has died */
};

struct world_endpoint {
    struct world_conn *conn;
    struct world_endpoint *next; /* of the same node */
    uint64_t address; /* of the node when it connected */
    enum world_endpoint_state state;
    uint64_t node;
    uint32_t link; /* its number in the node's pool */
    bool is_read; /* the node reads from it */
    bool has_output; /* of the node */

    /* Data for the other endpoint. */
    struct world_bytes outbound; /* written, and not received yet */
    size_t arrived_bytes; /* of these; there may be no room for them */
    size_t unacked_bytes; /* received, but the way back is cut */
    uint64_t free_us; /* when the link has sent the latest bytes */
    uint64_t due_us; /* when they arrive */
    uint64_t retry_at_us; /* after a cut */
    bool has_ended;

    /* Received and not read yet. */
    struct world_bytes inbound;
    bool is_at_end;
    bool is_reset;
};

struct world_conn {
    struct world_conn *next;
    struct world_endpoint ends[2]; /* 0 has connected to 1 */
    size_t events; /* pending, that refer to it */
};

/* --- nodes --- */

/* The steps of one turn of the event loop. */
enum world_phase {
    WORLD_ASLEEP,
    WORLD_TIMERS,
    WORLD_INPUTS,
    WORLD_WRITES,
};

/* A data_dir. */
struct world_store {
    uint64_t generation;
    uint64_t first_generation;
    struct checkpoint_decision decisions[WORLD_DECISIONS_MAX]; /* a ring */
    size_t decisions_written;
    uint64_t reserved_epoch;
    char *commits;
    char *values;
    bool was_lost; /* once, with its contents */
};

/* The latest epoch that a node has acked. */
struct world_acked {
    uint64_t generation;
    uint64_t epoch;
    uint64_t checkpoint;
};

struct world_traffic {
    uint64_t packets;
    uint64_t bytes; /* of payload */
};

struct world_node {
    struct node core; /* valid while `is_up` */
    struct world *world;
    uint64_t number;
    struct node_options settings; /* of its latest process */
    uint64_t address; /* 0: none */
    bool was_at_address; /* that it advertised, when it was reached last */
    uint64_t first_seed; /* the nodes from this one on are its seeds */
    size_t seeds_count;
    bool is_up;
    bool is_starting; /* for the first time, soon */
    bool is_paused;
    bool is_frozen; /* and paused */
    uint64_t frozen_us; /* since when */
    bool is_lost; /* its host is down */
    uint64_t life; /* number of its process */
    uint64_t first_generation; /* of this process, which may raise it */
    uint64_t clock_us; /* its monotonic clock minus the world's time */
    int64_t wall_ms; /* error of its wall clock */
    struct world_store store;
    bool disk_hangs;
    bool disk_fails;

    enum world_phase phase;
    bool is_draining; /* the core may have actions */
    uint64_t loop_us; /* the cached time of its event loop */
    uint64_t due_ms; /* of its timer, on its clock */
    uint64_t wake_us; /* of its next turn, in world time */

    struct world_packet *socket[WORLD_SOCKET_MAX];
    size_t socket_count;
    struct world_endpoint *ends;
    /* the latest read; the core uses it until it has no actions */
    uint8_t *input;
    struct world_program *first_client; /* that is connected */
    bool has_sigterm;

    /* A fault within a turn, after so many more effects; NULL: none. */
    void (*strike)(struct world *w, uint64_t node);
    uint64_t strike_after;

    struct world_traffic traffic; /* that it has sent */
    size_t late_reports; /* that it may have been declared dead */

    /* Of the checks. */
    uint64_t resumed_us; /* end of the latest pause */
    uint64_t checked_us; /* when the next long checks are due */
    struct world_acked acked;
};

/* --- programs --- */

/* What a program of a test does itself, in place of `weft send` and `weft recv`. Each may
 * be NULL. */
struct world_handlers {
    /* Performs the next step before the next message; false: there is none. */
    bool (*step)(struct world *w, struct world_program *c);
    void (*record)(struct world *w, struct world_program *c, const struct world_record *record);
    /* A sink gets a mark, and returns it later. */
    void (*mark)(struct world *w, struct world_program *c, const struct shuffle_wire_mark *mark);
    void (*outcome)(
            struct world *w, struct world_program *c, const struct shuffle_wire_outcome *outcome);
    /* Of a shared sink: its number on the node. */
    void (*number)(struct world *w, struct world_program *c, uint32_t number);
    void (*ended)(struct world *w, struct world_program *c);
};

struct world_program {
    enum world_role role;
    enum world_program_state state;
    uint64_t node;
    size_t number; /* in the order of creation */
    char stage[WORLD_STAGE_BYTES];
    char text[WORLD_TEXT_BYTES]; /* the latest message or JSON */
    /* records of a source, with those committed under its name before */
    uint64_t sent;
    char name[WORLD_STAGE_BYTES]; /* of a source; "" = none */
    size_t origin; /* the first source with this name; or the program itself */
    uint64_t base; /* records that were committed under the name before */
    uint64_t resumed_at; /* of them, the records before the committed position */
    /* of an origin: the most that any source of the name has sent */
    uint64_t last;
    uint64_t taken; /* records that a sink, or at its end a source, has acked */
    struct world_record *records; /* of a sink */
    size_t records_count;
    struct world_mark *marks;
    size_t marks_count;
    size_t lost_sources; /* reported to a sink */

    struct world_program *next; /* of the same node, while it is connected */
    bool is_accepted; /* by the node's process */
    uint32_t client; /* its number there */
    bool is_read; /* the process reads from it */
    bool is_cut_off; /* the node has closed */
    bool is_excluded; /* from a checkpoint: a committing sink attaches again */
    struct world_handlers on;
    void *owner; /* for these */
    bool hangs;
    bool has_drained; /* has sent MARK with DRAIN */
    uint64_t at_us; /* of its next step; UINT64_MAX: none */
    struct world_bytes to_node;
    struct world_bytes from_node;

    uint64_t records_max; /* of a source; UINT64_MAX: no limit */
    uint64_t pace_us;
    size_t record_bytes;
    uint64_t keys; /* that its records have in turn; 0: each has its own */
    uint64_t next_us; /* when the next record is due */
    size_t window_bytes;
    uint64_t taken_bytes;

    /* Of the checks. */
    uint64_t *nexts; /* of a sink: the least valid number, by source */
    size_t nexts_count;
    bool *seen; /* of a source: which records have arrived */
    uint64_t delivered;
    uint64_t lacking_epoch; /* a committed epoch that lacks records; 0: none */
};

/* --- the world --- */

/* A member that a Prepare lists. */
struct world_listed {
    uint64_t id;
    uint64_t generation;
    bool has_acked;
};

/* One try at a checkpoint. */
struct world_attempt {
    uint64_t leader;
    uint64_t epoch;
    uint64_t number; /* of the attempt; 0: no Prepare was seen */
    uint64_t checkpoint;
    struct world_listed *members;
    size_t members_count;
    enum shuffle_outcome_code outcome; /* 0: unknown */
};

struct world_fact {
    uint64_t hash; /* 0: free */
    uint64_t value;
};

/* From one node to another. */
struct world_pair {
    bool has_link; /* else it has that of the options */
    struct world_link link;
    bool is_cut;
    bool is_tcp_cut;
    bool is_in_burst; /* datagrams are being lost */
    uint64_t free_us; /* end of the queue, with a bandwidth */
};

struct world {
    struct world_options options;
    uint64_t interval_ms; /* of gossip */
    struct prng rng;
    struct prng caller_rng; /* for the caller, from the same seed */
    uint64_t now_us;
    bool shares_ids; /* two nodes have the same id: no checks of checkpoints */
    bool repeats_ids; /* so do two processes, with the generation: none of keys */
    bool has_forger; /* of any message: only cores and bounds are checked */
    struct world_node **nodes; /* by number */
    uint64_t *at; /* by address: the node there, or 0 */
    struct world_event *heap; /* the earliest first */
    size_t heap_count;
    uint64_t next_number;

    struct world_pair *pairs;
    bool was_split; /* a node was cut off or paused */

    struct world_conn *conns;
    struct world_program **programs;
    size_t programs_count;
    uint8_t *scratch; /* WORLD_SCRATCH_BYTES */

    /* How often a node was declared dead while it was up, not paused, and reachable for
     * the node that declared it. */
    size_t false_deaths;
    struct world_attempt *attempts;
    size_t attempts_count;
    size_t commits;
    uint64_t committed_epoch; /* the greatest; 0: none */
    struct control_memory control; /* of the messages that are read */
    struct world_fact *facts; /* about keys, by hash */
    size_t facts_count;

    void *test_data; /* of tests/sim/harness.h; freed with the world */
    /* Filters the datagrams that a node receives, for tests; may be NULL. */
    bool (*accepts)(struct world *w, struct world_node *n, const struct world_packet *packet);
};

static inline size_t world_pair(const struct world *w, uint64_t from, uint64_t to)
{
    return (size_t)((from - 1) * w->options.nodes + (to - 1));
}

/* 0 to `most`. */
static inline uint64_t world_random(struct world *w, uint64_t most)
{
    return most == 0 ? 0 : prng_below(&w->rng, most + 1);
}

/* True with this probability. */
static inline bool world_random_bool(struct world *w, double share)
{
    return share > 0.0 && prng_unit(&w->rng) < share;
}

/* The program has exited or died, and closed its socket. */
static inline bool world_has_ended(const struct world_program *c)
{
    return c->state >= WORLD_DONE;
}

static inline uint64_t world_clock_ms(const struct world_node *n)
{
    return n->loop_us / 1000;
}

/* --- world.c --- */

/* `node` 0: the event concerns no single node. */
void world_trace(const struct world *w, uint64_t node, const char *format, ...)
        __attribute__((format(printf, 3, 4)));
/* Reports a violated invariant and aborts. */
void world_fail(const struct world *w, uint64_t node, const char *format, ...)
        __attribute__((format(printf, 3, 4), noreturn));
/* Faults do not affect this node, or link: it is not in `only`. */
bool world_skips(const struct world *w, uint64_t node);
bool world_skips_pair(const struct world *w, uint64_t a, uint64_t b);

/* --- check_owners.c --- */

void world_check_owners(const struct world *w, const struct world_node *n);

/* --- events.c --- */

void world_free_events(struct world *w);
/* Adds an event; the caller sets its other fields at once. */
struct world_event *world_at(struct world *w, uint64_t due_us, world_handler *handler);
/* Sets the time of the node's next turn. Call it also after `is_up` or `is_paused`
 * has changed. */
void world_wake_at(struct world *w, struct world_node *n, uint64_t at_us);

/* --- network.c --- */

/* The present delay. */
uint64_t world_delay_us(struct world *w, uint64_t from, uint64_t to);
/* Whether a datagram that is sent now arrives, when, and when again (0: only once). */
bool world_carries(struct world *w, uint64_t from, uint64_t to, size_t size, uint64_t *due_us,
        uint64_t *again_us);

/* 10.a.b.c */
struct addr world_gossip_addr(uint64_t address);
struct addr world_shuffle_addr(uint64_t address);
/* 0: not an address of this world. */
uint64_t world_address_of(const struct world *w, const struct addr *addr);
void world_send(
        struct world *w, struct world_node *from, const struct addr *to, struct bytes datagram);

/* --- connections.c --- */

struct world_endpoint *world_other(const struct world_endpoint *end);
void world_connect(struct world *w, struct world_node *from, uint32_t link, const struct addr *to);
/* Free bytes in the send buffer. */
size_t world_room(const struct world *w, const struct world_endpoint *end);
void world_write(struct world *w, struct world_endpoint *end, struct bytes bytes);
/* Ends the stream behind the bytes that were written. */
void world_finish(struct world *w, struct world_endpoint *end);
/* The node has read `bytes`. */
void world_has_read(struct world *w, struct world_endpoint *end, size_t bytes);
/* As close(2). */
void world_close_end(struct world *w, struct world_endpoint *end);
/* The host is lost, with the state of its system. */
void world_lose_end(struct world *w, struct world_endpoint *end);
/* Frees closed connections. */
void world_free_conns(struct world *w);

/* --- nodes.c --- */

struct world_node *world_node_at(const struct world *w, uint64_t node);
void world_create_node(struct world *w, uint64_t number);
void world_start_first(struct world *w, const struct world_event *event);
/* A process with the present generation, of a node that is down. */
void world_start_process(struct world *w, struct world_node *n);
/* Gives a node the seeds of its options. */
void world_send_seeds(const struct world *w, struct world_node *n);
/* WORLD_STOP: it exits by itself. */
void world_end_process(struct world *w, struct world_node *n, enum world_fault why);
/* Ends a pause. */
void world_continue(struct world *w, struct world_node *n);
/* Call after each effect: applies `strike` when it is due. */
void world_count_effect(struct world *w, struct world_node *n);
/* Begins to write to the data_dir what the action has. */
void world_write_store(
        struct world *w, const struct world_node *n, const struct node_action *action);

/* --- loop.c --- */

/* Updates the time of the event loop and of the core. */
void world_set_clock(const struct world *w, struct world_node *n);
/* Input has arrived: the next turn begins soon. */
void world_wake(struct world *w, struct world_node *n);
/* The program that is this client of the node, or NULL. */
struct world_program *world_client(const struct world_node *n, uint32_t client);
/* One step of the turn; false: the turn is over. */
bool world_step_node(struct world *w, struct world_node *n);
/* Performs the actions of a call into the core between two turns. */
void world_settle(struct world *w, struct world_node *n);

/* --- programs.c --- */

/* Connects a program to a node that is up. It has sent nothing yet. */
struct world_program *world_add_program(
        struct world *w, enum world_role role, uint64_t node, const char *stage);
void world_schedule(struct world *w, struct world_program *c, uint64_t at_us);
/* Removes the program from its node's clients. */
void world_disconnect(struct world *w, struct world_program *c);
/* The node has closed its side. */
void world_cut_off(struct world *w, struct world_program *c);
/* The program exits, and its system closes the socket. */
void world_exit_program(struct world *w, struct world_program *c, enum world_program_state state,
        struct bytes text);
void world_put_frame(struct world *w, struct world_program *c, uint8_t tag, struct bytes payload);
/* Sends a message of shuffle/wire/wire.h to the node. */
void world_put(struct world *w, struct world_program *c, uint8_t tag, const void *message);
void world_free_programs(struct world *w);

/* --- check.c --- */

/* Call after each call into the core, and when it has no more actions. */
void world_check_node(struct world *w, struct world_node *n);
/* The latest record of the sink. */
void world_check_record(struct world *w, struct world_program *sink);
void world_check_source_end(struct world *w, const struct world_program *source);
/* A committed checkpoint; the source may have its mark. */
void world_check_cut(struct world *w, struct world_program *source, uint64_t checkpoint);

/* --- check_checkpoints.c --- */

/* A key that the node has written. */
void world_check_key(struct world *w, struct world_node *n, const struct kv_entry *e);
/* The ledger of the node. */
void world_check_checkpoints(struct world *w, struct world_node *n);
/* An outcome that a program received. */
void world_check_outcome(
        struct world *w, const struct world_program *c, const struct shuffle_wire_outcome *outcome);
bool world_is_committed(const struct world *w, uint64_t checkpoint);

/* --- check_gossip.c --- */

void world_check_gossip(struct world *w, struct world_node *n, const struct gossip_action *event);
/* The node that has this id and generation now, or NULL. */
const struct world_node *world_node_with_id(const struct world *w, const struct gossip_id *id);
