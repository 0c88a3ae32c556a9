/* State of the simulator, shared by the files of this folder and by tests/sim. */
#pragma once

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/byte_queue.h"
#include "base/frames/frame.h"
#include "base/prng.h"
#include "base/xmalloc.h"
#include "sim/world.h"

enum {
    WORLD_BEGIN_US = 1000000, /* Time starts here, so that 0 is never a valid time. */
    WORLD_SOCKET_MAX = 200, /* The number of datagrams that a node's receive buffer holds. */
    WORLD_LOCAL_BYTES = 208 * 1024, /* The buffer size of a local socket, in each direction. */
    WORLD_READ_BYTES = 128 * 1024, /* The size of one read. */
    WORLD_SCRATCH_BYTES = 17 * 1024 * 1024, /* This holds a frame with the largest record. */
    WORLD_DECISIONS_MAX = 64, /* The number of decisions that a data directory holds. */
    /* The longest delay from an input to the turn that processes it. */
    WORLD_DELAY_US = 60,
};

void world_bytes_add(struct byte_queue *b, struct bytes more);
void world_bytes_drop(struct byte_queue *b, size_t size);

/* --- events --- */

struct world_packet {
    uint64_t from; /* The sending node, which may have moved since. */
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
    uint64_t epoch; /* The epoch to reserve. */
    struct commit_write commits;
    char *text; /* The write owns this memory, which also holds the data of `commits`. */
};

struct world_event;
typedef void world_handler(struct world *w, const struct world_event *event);

struct world_event {
    uint64_t due_us;
    uint64_t number; /* Orders the events that are due at the same time. */
    world_handler *handler;
    struct world_packet *packet; /* The event owns this packet. */
    struct world_endpoint *end;
    size_t bytes; /* The number of bytes that arrive. */
    size_t about; /* A program's number, or another argument for the handler. */
    uint64_t node;
    uint64_t life; /* The node's `life` when the event was created. */
    struct world_write write;
    bool is_good; /* The write succeeds. */
};

/* --- connections --- */

enum world_endpoint_state {
    WORLD_END_CONNECTING,
    WORLD_END_CONNECTED, /* The connection is established, but the node does not know yet. */
    WORLD_END_REFUSED, /* The connection was refused, but the node does not know yet. */
    WORLD_END_BACKLOG, /* The connection waits to be accepted. */
    WORLD_END_UP,
    WORLD_END_PEER_CLOSED, /* The peer closed or refused it, and the node knows that. */
    WORLD_END_CLOSED, /* This side has closed it, or its process has died. */
};

struct world_endpoint {
    struct world_conn *conn;
    struct world_endpoint *next; /* The next endpoint of the same node. */
    uint64_t address; /* The node's address when it connected. */
    enum world_endpoint_state state;
    uint64_t node;
    uint32_t link; /* Its number in the node's pool. */
    bool is_read; /* The node reads from it. */
    bool has_output; /* The node has output for it. */

    /* Data for the other endpoint. */
    struct byte_queue outbound; /* Bytes that were written, but that the peer has not received. */
    /* Bytes of `outbound` that have reached the other host, which may have no room for them yet. */
    size_t arrived_bytes;
    size_t unacked_bytes; /* Bytes that were received, but whose acks are blocked by a cut. */
    uint64_t free_us; /* When the link finishes sending the bytes written so far. */
    uint64_t due_us; /* When the latest bytes arrive. */
    uint64_t retry_at_us; /* The time of the next retransmission after a cut. */
    bool has_ended;

    /* These are used only with an uplink. */
    size_t unsent_bytes; /* Bytes of `outbound` that have not entered the uplink's queue. */
    size_t unsent_limit; /* The socket option TCP_NOTSENT_LOWAT. */
    uint64_t blocked_us; /* When the node began to wait for room, or 0. */
    bool is_sending; /* The endpoint waits for its turn at the uplink, or for a retry. */
    struct world_endpoint *next_sender;

    /* Data that has been received, but that the node has not read yet. */
    struct byte_queue inbound;
    bool is_at_end;
    bool is_reset;
};

struct world_conn {
    struct world_conn *next;
    struct world_endpoint ends[2]; /* ends[0] has connected to ends[1]. */
    size_t events; /* The pending events and the uplinks that refer to this connection. */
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
    struct checkpoint_decision decisions[WORLD_DECISIONS_MAX]; /* A ring buffer. */
    size_t decisions_written;
    uint64_t reserved_epoch;
    uint8_t *commits;
    size_t commits_size;
    /* How often `commits` has changed, and how often a new file has replaced it. */
    uint64_t commits_writes;
    uint64_t commits_files;
    char *values;
    bool was_lost; /* The contents have been lost at least once. */
};

/* The latest epoch that a node has acked. */
struct world_acked {
    bool is_stored; /* The node had a data_dir when it sent the ack. */
    uint64_t generation;
    uint64_t epoch;
    uint64_t checkpoint;
};

struct world_traffic {
    uint64_t packets;
    uint64_t bytes; /* Headers are not counted. */
};

struct world_uplink {
    uint64_t free_us; /* When the queue is empty. */
    uint64_t busy_us; /* The total time that its packets have needed. */
    /* The endpoints that wait for their turn. */
    struct world_endpoint *first;
    struct world_endpoint *last;
};

struct world_node {
    struct node core; /* Valid while `is_up`. */
    struct world *world;
    uint64_t number;
    struct node_options settings; /* The options of its latest process. */
    uint64_t address; /* The number of the node's address, or 0 if it has none. */
    uint64_t source_address; /* The source of its datagrams, or 0 if that is `address`. */
    bool was_at_address; /* The node was at its advertised address when it was last reached. */
    uint64_t first_seed; /* Its seeds are the nodes from this number on. */
    size_t seeds_count;
    struct addr seed_addrs[GOSSIP_SEEDS_MAX]; /* The core borrows these two arrays. */
    struct node_seed seed_entries[GOSSIP_SEEDS_MAX];
    bool is_up;
    bool is_starting; /* The node has yet to start for the first time. */
    bool is_paused;
    bool is_frozen; /* Implies `is_paused`. */
    uint64_t frozen_us; /* When it was frozen. */
    bool is_lost; /* Its host is down. */
    uint64_t life; /* Counts the processes that the node has run. */
    uint64_t first_generation; /* The generation with which this process started. */
    uint64_t clock_us; /* Its monotonic clock minus the world's time. */
    int64_t wall_offset_ms; /* The error of its wall clock. */
    struct world_store store;
    bool disk_hangs;
    bool disk_fails;
    uint64_t sync_us; /* The extra time that each sync takes on a slow disk. */

    enum world_phase phase;
    bool is_draining; /* The core may have actions. */
    uint64_t loop_us; /* The cached time of its event loop. */
    uint64_t due_ms; /* When its timer is due, on its own clock. */
    uint64_t wake_us; /* When its next turn begins, in world time. */

    struct world_packet *socket[WORLD_SOCKET_MAX];
    size_t socket_count;
    struct world_endpoint *ends;
    struct world_uplink uplink;
    /* The data of the latest read, which the core borrows until it has no more actions. */
    uint8_t *input;
    struct world_program *first_client; /* The list of connected programs. */
    bool has_sigterm;

    /* A fault to inject within a turn, after `strike_after` more effects, or NULL. */
    void (*strike)(struct world *w, uint64_t node);
    uint64_t strike_after;

    struct world_traffic traffic; /* The datagrams that it has sent. */
    size_t late_reports; /* How often it noticed that it may have been declared dead. */

    /* State of the invariant checks. */
    uint64_t resumed_us; /* The end of the latest pause. */
    uint64_t checked_us; /* When the expensive checks are next due. */
    struct world_acked acked;
};

/* --- programs --- */

/* Callbacks with which a test replaces the default behaviour of a program, which is that of
 * `weft send` and `weft recv`. Each may be NULL. */
struct world_handlers {
    /* Performs one step before the next message is read. Returns false if there is nothing to
     * do. */
    bool (*step)(struct world *w, struct world_program *c);
    void (*record)(struct world *w, struct world_program *c, const struct world_record *record);
    /* Called when a sink receives a mark, which it must send back later. */
    void (*mark)(struct world *w, struct world_program *c, const struct shuffle_wire_mark *mark);
    void (*outcome)(
            struct world *w, struct world_program *c, const struct shuffle_wire_outcome *outcome);
    /* Called when the node has given a worker its number, or has granted its partition. */
    void (*worker)(
            struct world *w, struct world_program *c, const struct shuffle_wire_worker *worker);
    /* Called when the node reports which of a sink's listed sources have ended. */
    void (*sources)(struct world *w, struct world_program *c, struct bytes listed);
    void (*ended)(struct world *w, struct world_program *c);
};

struct world_program {
    enum world_role role;
    enum world_program_state state;
    uint64_t node;
    size_t number; /* Programs are numbered in the order of their creation. */
    char stage[WORLD_STAGE_BYTES];
    char text[WORLD_TEXT_BYTES]; /* The latest message or JSON. */
    char state_text[WORLD_TEXT_BYTES]; /* The text of the latest STATE. */
    /* Records that a source has sent, including those committed earlier under its name. */
    uint64_t sent;
    char name[WORLD_STAGE_BYTES]; /* The source's name, or an empty string. */
    size_t origin; /* The first source with this name, which may be this program. */
    uint64_t base; /* The records that were committed under the name before. */
    uint64_t resumed_at; /* The part of `base` that precedes the committed position. */
    /* The most records that any source with this name has sent. Only the origin maintains it. */
    uint64_t last;
    /* The number of records that a sink has acknowledged. For a source that has ended, it is the
     * number of its records that were acknowledged. */
    uint64_t taken;
    struct world_record *records; /* The records that a sink has received. */
    size_t records_count;
    struct world_mark *marks;
    size_t marks_count;
    size_t lost_sources; /* The lost sources that were reported to a sink. */

    struct world_program *next; /* The next connected program of the same node. */
    bool is_accepted; /* The node has accepted the connection. */
    uint32_t client; /* Its client number in the node. */
    bool is_read; /* The node is reading from this program. */
    bool takes_output; /* The program is in the node's process, and fetches its own output. */
    bool is_cut_off; /* The node has closed the connection. */
    /* It was excluded from a checkpoint, after which an exactly-once sink attaches again. */
    bool is_excluded;
    struct shuffle_wire_reason reason; /* The code of the latest wait or refusal. */
    struct world_handlers on;
    void *owner; /* The context for the handlers. */
    bool hangs;
    bool reports_end; /* See struct world_source_options. */
    bool has_promised_end; /* The source has made that promise. */
    bool has_drained; /* The source has sent its final MARK, with the DRAIN flag. */
    uint64_t at_us; /* The time of its next step, or UINT64_MAX. */
    struct byte_queue to_node;
    struct byte_queue from_node;

    uint64_t records_max; /* The number of records to send, or UINT64_MAX for no limit. */
    uint64_t pace_us;
    size_t record_bytes;
    uint64_t keys; /* The number of keys that its records cycle through, or 0 if all differ. */
    uint64_t next_us; /* When the next record is due. */
    size_t window_bytes;
    uint32_t interval_ms; /* The commit interval that a sink states, or 0. */
    uint64_t taken_bytes;

    /* State of the invariant checks. */
    uint64_t *nexts; /* For a sink, the lowest record number that may come next from each source. */
    size_t nexts_count;
    bool *seen; /* For a source, which of its records have arrived at a sink. */
    uint64_t delivered;
    uint64_t lacking_epoch; /* A committed epoch that lacks some of its records, or 0. */
};

/* --- the world --- */

/* A member that a Prepare lists. */
struct world_listed {
    uint64_t id;
    uint64_t generation;
    bool has_acked;
};

/* One attempt at a checkpoint. */
struct world_attempt {
    uint64_t leader;
    uint64_t epoch;
    uint64_t number; /* The attempt's number, or 0 if no Prepare was seen. */
    uint64_t checkpoint;
    struct world_listed *members;
    size_t members_count;
    enum shuffle_outcome_code outcome; /* 0 while the outcome is unknown. */
};

struct world_fact {
    uint64_t hash; /* 0 marks a free slot. */
    uint64_t value;
};

/* The state of the network in one direction between two nodes. */
struct world_pair {
    bool has_link; /* If false, the link of the world's options applies. */
    struct world_link link;
    bool is_cut;
    bool is_tcp_cut;
    bool is_in_burst; /* Datagrams are being lost. */
    uint64_t free_us; /* When the queue of a link with limited bandwidth is empty. */
};

/* The callbacks through which tests/sim/harness.h extends the model. Each may be NULL. */
struct world_hooks {
    /* Filters the datagrams that a node receives. */
    bool (*accepts)(struct world *w, struct world_node *n, const struct world_packet *packet);
    /* Called after node_init and before node_close, respectively. */
    void (*starting)(struct world *w, struct world_node *n);
    void (*ending)(const struct world *w, struct world_node *n);
    /* Ends a write to the file `commits` that was not synced. */
    void (*interrupt_commits)(
            struct world *w, struct world_node *n, const struct commit_write *write);
    /* Handles a frame that the programs of a scenario ignore. */
    void (*other_frame)(struct world *w, struct world_program *c, const struct frame *frame);
    void (*sent_batch)(struct world *w, struct world_program *source);

    /* These put a shared queue in front of a node's links. A datagram that it rejects is lost. */
    uint64_t (*queue_delay_us)(const struct world *w, uint64_t node);
    bool (*queue_datagram)(struct world *w, uint64_t node, size_t bytes);
    void (*queue_bytes)(struct world *w, struct world_endpoint *end, size_t bytes);
    size_t (*unsent_space)(const struct world_endpoint *end);
    void (*write_link)(struct world *w, struct world_node *n, struct world_endpoint *end);
};

struct world {
    struct world_options options;
    uint64_t interval_ms; /* The gossip interval. */
    struct prng rng;
    struct prng caller_rng; /* A separate generator for the caller, derived from the same seed. */
    uint64_t now_us;
    bool shares_ids; /* Two nodes have the same id, so checkpoints are not checked. */
    /* Two processes have the same id and generation, so KV entries are not checked. */
    bool repeats_ids;
    bool has_forger; /* A test forges messages, so only the cores and the bounds are checked. */
    struct world_node **nodes; /* Indexed by node number. */
    uint64_t *at; /* Maps each address to the node that has it, or to 0. */
    struct world_event *heap; /* A binary heap with the earliest event first. */
    size_t heap_count;
    uint64_t next_number;

    struct world_pair *pairs;
    size_t torn_entries; /* The journal entries that crashes and failed writes have torn. */
    bool was_split; /* A node was cut off or paused. */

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
    uint64_t committed_epoch; /* The highest committed epoch, or 0. */
    struct control_memory control; /* The memory for parsing control messages. */
    struct world_fact *facts; /* The hash table of facts about KV entries. */
    size_t facts_count;

    void *test_data; /* It belongs to tests/sim/harness.c, and is freed with the world. */
    struct world_hooks hooks;
    uint64_t id_to_number; /* The factor that turns an id into a node's number, or 0 for none. */
};

static inline size_t world_pair(const struct world *w, uint64_t from, uint64_t to)
{
    return (size_t)((from - 1) * w->options.nodes + (to - 1));
}

/* Returns a random number from 0 to `most`, inclusive. */
static inline uint64_t world_random(struct world *w, uint64_t most)
{
    return most == 0 ? 0 : prng_below(&w->rng, most + 1);
}

/* Returns true with the probability `share`. */
static inline bool world_random_bool(struct world *w, double share)
{
    return share > 0.0 && prng_unit(&w->rng) < share;
}

/* Returns true if the program has exited or died, which closes its socket. */
static inline bool world_has_ended(const struct world_program *c)
{
    return c->state >= WORLD_DONE;
}

static inline uint64_t world_clock_ms(const struct world_node *n)
{
    return n->loop_us / 1000;
}

/* --- world.c --- */

/* Prints a line of the trace. `node` is 0 if the event does not concern a single node. */
void world_trace(const struct world *w, uint64_t node, const char *format, ...)
        __attribute__((format(printf, 3, 4)));
/* Reports a violated invariant and aborts. */
void world_fail(const struct world *w, uint64_t node, const char *format, ...)
        __attribute__((format(printf, 3, 4), noreturn));
/* Return true if faults must not affect this node, or this pair of nodes, because of the option
 * `only`. */
bool world_skips(const struct world *w, uint64_t node);
bool world_skips_pair(const struct world *w, uint64_t a, uint64_t b);

/* --- events.c --- */

/* Schedules an event. The caller must fill in its other fields immediately, because the pointer is
 * only valid until the heap changes. */
struct world_event *world_at(struct world *w, uint64_t due_us, world_handler *handler);
/* Sets the time of the node's next turn. Call it also after `is_up` or `is_paused`
 * has changed. */
void world_wake_at(struct world *w, struct world_node *n, uint64_t at_us);

/* --- network.c --- */

/* Draws a random delay for the link between two nodes. */
uint64_t world_delay_us(struct world *w, uint64_t from, uint64_t to);
/* Returns true if a datagram that is sent now will arrive. Sets `due_us` to its arrival time,
 * and `again_us` to that of a duplicate, or to 0 if there is none. */
bool world_plan_delivery(struct world *w, uint64_t from, uint64_t to, size_t size, uint64_t *due_us,
        uint64_t *again_us);

/* Converts an address number to 10.a.b.c with the gossip or shuffle port. */
struct addr world_gossip_addr(uint64_t address);
struct addr world_shuffle_addr(uint64_t address);
/* Returns the address number, or 0 if the address does not belong to this world. */
uint64_t world_address_of(const struct world *w, const struct addr *addr);
void world_send(
        struct world *w, struct world_node *from, const struct addr *to, struct bytes datagram);

/* --- connections.c --- */

struct world_endpoint *world_peer_endpoint(const struct world_endpoint *end);
void world_connect(struct world *w, struct world_node *from, uint32_t link, const struct addr *to);
/* Returns the free space in the endpoint's send buffer. */
size_t world_send_space(const struct world *w, const struct world_endpoint *end);
void world_write(struct world *w, struct world_endpoint *end, struct bytes bytes);
/* Schedules the arrival of the endpoint's next bytes, which leave their host at `from_us`. */
void world_transmit(struct world *w, struct world_endpoint *end, size_t bytes, uint64_t from_us);
/* Returns the bytes that the peer has received, but whose acks a cut blocks at the moment. */
size_t world_count_unacked(const struct world *w, const struct world_endpoint *end);
/* Wakes the endpoint's node if it can write more output. */
void world_wake_writer(struct world *w, const struct world_endpoint *end);
/* Shuts down the sending side after the bytes that have been written. */
void world_shutdown_output(struct world *w, struct world_endpoint *end);
/* Removes the bytes that the node has read from the endpoint's receive buffer. */
void world_consume_input(struct world *w, struct world_endpoint *end, size_t bytes);
/* Closes an endpoint as close(2) would. Unread input causes a reset. */
void world_close_endpoint(struct world *w, struct world_endpoint *end);
/* Discards an endpoint without notifying the other side, because its host is lost. */
void world_discard_endpoint(struct world *w, struct world_endpoint *end);
/* Frees closed connections. */
void world_free_conns(struct world *w);

/* --- nodes.c --- */

struct world_node *world_node_at(const struct world *w, uint64_t node);
/* Creates a node, which starts at a random time within the first gossip interval. */
void world_create_node(struct world *w, uint64_t number);
/* Returns the number of the node that was created with this id. */
uint64_t world_number_of(const struct world *w, uint64_t id);
/* Starts a process with the current generation on a node that is down. */
void world_start_process(struct world *w, struct world_node *n);
/* Gives a node the seeds of its options. */
void world_send_seeds(const struct world *w, struct world_node *n);
/* Ends a node's process. WORLD_STOP means that it has exited by itself. */
void world_end_process(struct world *w, struct world_node *n, enum world_fault why);
/* Resumes a node that is paused or frozen. */
void world_continue(struct world *w, struct world_node *n);
/* Counts one effect of a turn, and injects the fault `strike` when it is due. */
void world_count_effect(struct world *w, struct world_node *n);
/* Begins to write the action's data to the node's data_dir. */
void world_write_store(
        struct world *w, const struct world_node *n, const struct node_action *action);
/* Completes a write to the file `commits`. */
void world_write_commits(struct world_store *s, const struct commit_write *write);

/* --- loop.c --- */

/* Updates the time of the event loop and of the core. */
void world_set_clock(const struct world *w, struct world_node *n);
/* Schedules the node's next turn shortly, because input has arrived. */
void world_wake(struct world *w, struct world_node *n);
/* Returns the program that has this client number in the node, or NULL. */
struct world_program *world_client(const struct world_node *n, uint32_t client);
/* Gathers up to `most` bytes of output, and returns how many of them the socket has accepted. */
size_t world_write_link(
        struct world *w, struct world_node *n, struct world_endpoint *end, size_t most);
/* Performs one step of the node's turn. Returns false when the turn is over. */
bool world_step_node(struct world *w, struct world_node *n);
/* Performs the actions of a call into the core between two turns. */
void world_settle(struct world *w, struct world_node *n);

/* --- programs.c --- */

/* Connects a program to a node that is up. It has sent nothing yet. */
struct world_program *world_add_program(
        struct world *w, enum world_role role, uint64_t node, const char *stage);
/* Works like world_add_program, for a source that sends a record every `pace_us` once it has
 * attached. */
struct world_program *world_add_source(
        struct world *w, uint64_t node, const char *stage, uint64_t pace_us, size_t record_bytes);
void world_schedule(struct world *w, struct world_program *c, uint64_t at_us);
/* Reports that the node has closed its side of the program's connection. */
void world_cut_off(struct world *w, struct world_program *c);
/* Makes the program exit, which closes its socket. */
void world_exit_program(struct world *w, struct world_program *c, enum world_program_state state,
        struct bytes text);
void world_put_frame(struct world *w, struct world_program *c, uint8_t tag, struct bytes payload);
/* Sends a message of shuffle/wire/wire.h to the node. */
void world_put(struct world *w, struct world_program *c, uint8_t tag, const void *message);
void world_put_attach(
        struct world *w, struct world_program *c, uint8_t role, uint32_t want, struct bytes name);
void world_put_grant(struct world *w, struct world_program *c);
void world_free_programs(struct world *w);

/* --- check.c --- */

/* Checks a node's invariants. Call it after each call into the core, and when the core has no more
 * actions. */
void world_check_node(struct world *w, struct world_node *n);
/* Checks the record that the sink has just received. */
void world_check_record(struct world *w, struct world_program *sink);
void world_check_source_end(struct world *w, const struct world_program *source);
/* Checks that a committed checkpoint is a consistent cut for this source, if the source has
 * received its mark. */
void world_check_cut(struct world *w, struct world_program *source, uint64_t checkpoint);
/* Returns the program's mark of the checkpoint, or NULL. */
const struct world_mark *world_mark_of(const struct world_program *c, uint64_t checkpoint);

/* --- check_checkpoints.c --- */

/* Checks a KV entry that the node has written, if it is an announcement or an ack. */
void world_check_key(struct world *w, struct world_node *n, const struct kv_entry *e);
/* Checks the node's history of checkpoints. */
void world_check_checkpoints(struct world *w, struct world_node *n);
/* Checks an outcome that a program has received. */
void world_check_outcome(
        struct world *w, const struct world_program *c, const struct shuffle_wire_outcome *outcome);
bool world_is_committed(const struct world *w, uint64_t checkpoint);

/* --- check_gossip.c --- */

void world_check_gossip(struct world *w, struct world_node *n, const struct gossip_action *event);
/* Returns the running node that has this id and generation, or NULL. */
const struct world_node *world_node_with_id(const struct world *w, const struct gossip_id *id);
