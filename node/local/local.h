/* Clients of the local socket: roles, limits and queues.
 *
 * The first frame of a client must arrive within 5 s. It is CALL or ATTACH and sets
 * the client's role:
 *
 *   NEW ──CALL──► CALLER         CALL, any number of them
 *    └──ATTACH──► SOURCE         DATA, MARK, FAIL
 *             └─► SINK           GRANT, MARK, DONE, FAIL
 *
 * A frame that is malformed, or that the role must not send, ends the client. The
 * node interprets the frames; this module only splits the input into frames and
 * queues the answers.
 *
 * Memory. Short answers use LOCAL_RESERVE_BYTES, reserved from the budget. Partially received
 * frames use LOCAL_INPUT_BYTES, enough for each client to stop in the middle of one. A long
 * incoming frame waits for memory from the budget; until then the client is not read. Long answers
 * and continuous ones, such as watches, use separate memory: LOCAL_ANSWERS_BYTES for all clients,
 * LOCAL_QUEUE_BYTES for one. So a client that does not read its answers delays neither records nor
 * other clients. A long record of a stream uses that memory if the budget is used up: busy streams
 * might never leave enough for it at one moment. If a caller leaves LOCAL_UNREAD_BYTES unread, its
 * short answers use that memory too, and it is not read. While half of the reserve is in use, short
 * answers to all callers go there as well, which keeps the other half for attached programs. A
 * client is disconnected if there is no memory for its answer. Records are queued for a sink only
 * after it has granted credit for them.
 *
 * Slots. Long-lived clients (attached programs, watches, waits for members) may use
 * LOCAL_LONG_LIVED_MAX of the LOCAL_CLIENTS_MAX slots, so that a short request finds
 * one. When the last slot is taken, the caller that has been idle longest is
 * closed. If there is none, new connections wait in the listen backlog. The table of
 * clients grows with the highest number in use.
 *
 * Turns. Only clients whose state has changed are polled for actions, and only clients with a
 * deadline are checked for timeouts, so idle programs cost nothing.
 *
 * Time. A caller that reads none of its answer for LOCAL_ANSWER_MS is ended, unless it
 * is long-lived. While all slots or half of the memory for long answers are in use,
 * LOCAL_OVERLOAD_TIMEOUT_MS replaces both that limit and the limit for the first frame, so that slow
 * programs cannot block other clients. Sources and sinks may be idle or slow for any time. */
#pragma once

#include "base/error.h"
#include "base/frames/inbox.h"
#include "base/frames/outbox.h"
#include "node/commit/commit.h"
#include "shuffle/wire/wire.h"

enum {
    LOCAL_LONG_LIVED_MAX = 1024,
    LOCAL_CLIENTS_MAX = LOCAL_LONG_LIVED_MAX + 8,
    LOCAL_QUEUE_BYTES = 64 * 1024 * 1024, /* queued for one client */
    LOCAL_ANSWERS_BYTES = 128 * 1024 * 1024, /* long answers to all clients */
    LOCAL_RESERVE_BYTES = 4 * 1024 * 1024,
    LOCAL_INPUT_BYTES = 96 * 1024 * 1024, /* incomplete frames of all clients */
    LOCAL_SHORT_BYTES = 16 * 1024, /* longest answer that uses the reserve */
    /* unread answers of a caller that may use the reserve */
    LOCAL_UNREAD_BYTES = 16 * 1024,
    LOCAL_FIRST_FRAME_MS = 5000,
    LOCAL_ANSWER_MS = 60000, /* The limit for a caller that reads none of its answer. */
    /* Replaces both time limits while slots or memory are scarce. */
    LOCAL_OVERLOAD_TIMEOUT_MS = 1000,
    LOCAL_PREFIX_BYTES = 255, /* the longest prefix that a client can watch */
    LOCAL_STASH_BYTES = 512 * 1024, /* more than one read can bring */
    LOCAL_NO_CLIENT = LOCAL_CLIENTS_MAX, /* A client number that refers to no client. */
};

enum local_role {
    LOCAL_FREE, /* unused slot */
    LOCAL_NEW,
    LOCAL_CALLER,
    LOCAL_SOURCE,
    LOCAL_SINK,
};

/* What a client waits for. */
enum local_wait {
    LOCAL_WAIT_NONE,
    LOCAL_WAIT_ACTIVE, /* until the node is active; its frames are stored */
    LOCAL_WAIT_MEMBERS, /* until `wait_number` members are live and active */
    LOCAL_WAIT_LEFT, /* until the node has left */
    LOCAL_WAIT_CHECKPOINT, /* until the checkpoint it requested has ended */
    LOCAL_WAIT_KV_CHANGES, /* for changes of keys with `wait_text` */
    LOCAL_WAIT_NODE, /* for the answer of `wait_node` to question `wait_number` */
    LOCAL_WAIT_EVENTS, /* for changes of members, keys and checkpoints */
    LOCAL_WAIT_DISK, /* until change `wait_number` of the persistent KV entries is stored */
    /* until the name in `wait_text` is removed; `wait_number` is the epoch at the request */
    LOCAL_WAIT_FORGET_SOURCE,
    LOCAL_WAIT_FORGET_NODE, /* until the nodes in `forget` are no longer voters */
    LOCAL_WAIT_STATUS, /* until it disconnects; `wait_text` is "STAGE TEXT", set at `wait_number` ms */
};

/* Neighbours in a list of clients, by number. */
struct local_list_link {
    bool is_listed;
    uint32_t next; /* or LOCAL_NO_CLIENT */
    uint32_t previous;
};

/* A list of clients, in the order in which they were added. */
struct local_list {
    uint32_t first; /* or LOCAL_NO_CLIENT */
    uint32_t last;
};

enum local_list_name {
    LOCAL_CHANGED, /* clients that may have an action */
    LOCAL_TIMED, /* clients that may have a deadline */
    LOCAL_LISTS,
};

/* A request to give up voters. */
struct local_forget {
    struct commit_forget command;
    /* Whether each node of the command was a voter when the request arrived. */
    bool was_voter[CONTROL_VOTERS_MAX];
};

struct local_client {
    enum local_role role;
    struct local_list_link links[LOCAL_LISTS];
    bool is_closing; /* close after all output is written */
    bool has_oversized_frame; /* its latest frame was too long: no more input is read */
    bool is_paused; /* the node has paused reading it */
    bool waits_for_memory; /* a long frame waits for memory */
    bool is_laminar; /* a source whose long frames are taken over, not copied */
    bool is_reading; /* the latest LOCAL_READ action enabled reading */
    bool wants_write; /* output was queued since the latest WRITE action */
    bool wants_close;
    uint64_t since_ms; /* when it was accepted, or seen to be active */
    /* serial number of its latest input or output among all clients */
    uint64_t activity_seq;
    uint64_t checked_activity_seq; /* `activity_seq` at since_ms */
    struct inbox in;
    struct outbox out;
    /* frames received before the node was active, or NULL */
    struct block *stash;

    enum local_wait wait;
    uint32_t wait_call;
    uint64_t wait_number;
    uint64_t wait_node;
    uint64_t wait_until_ms;
    uint8_t wait_text[LOCAL_PREFIX_BYTES];
    size_t wait_text_bytes;
    struct local_forget forget;
};

enum local_action_type {
    LOCAL_WRITE, /* client: there is output; write it at the end of the turn */
    LOCAL_READ, /* client, on: start or stop reading */
    LOCAL_CLOSE, /* client: close it now; its number may be reused */
};

struct local_action {
    enum local_action_type type;
    uint32_t client;
    bool on;
};

struct local {
    struct block_pool *blocks; /* for long incoming frames */
    struct budget reserve;
    struct block_pool short_blocks; /* for short answers, from the reserve */
    struct budget input;
    struct block_pool input_blocks; /* for incomplete frames */
    struct budget answers;
    struct block_pool long_blocks; /* for long answers */
    size_t max_frame_bytes;
    uint64_t last_activity_seq;
    struct local_client *clients; /* by number */
    uint32_t clients_count; /* the size of the table, including free slots */
    uint32_t used_count;
    struct local_list lists[LOCAL_LISTS];
};

/* Takes LOCAL_RESERVE_BYTES from the budget of `blocks`, and asserts that the budget has that
 * much. `blocks` must outlive `l`. */
void local_init(struct local *l, struct block_pool *blocks, size_t max_frame_bytes);
void local_close(struct local *l);

/* Returns the number of a new client, or ERR_FULL. May disconnect an idle client, and may
 * reallocate the table of clients. */
int local_accept(struct local *l, uint64_t now_ms);
bool local_is_full(const struct local *l);

/* Returns true if a client in this wait counts as long-lived. */
bool local_wait_is_long_lived(enum local_wait wait);

/* Returns true if fewer than LOCAL_LONG_LIVED_MAX other clients are long-lived. */
bool local_has_long_lived_slot(const struct local *l, uint32_t client);

/* Supplies bytes that were read from a client. They are borrowed until local_next_frame returns
 * LOCAL_NEED_MORE. The client must not be waiting for memory; it is not read while it does. */
void local_feed(struct local *l, uint32_t client, struct bytes bytes);

enum local_input {
    LOCAL_FRAME, /* `frame` is set, valid until the next call */
    LOCAL_NEED_MORE, /* no complete frame is left */
    LOCAL_TOO_LONG, /* a source's frame is too long: the caller ends the client */
    LOCAL_PROTOCOL_ERROR, /* protocol error: the client is being ended */
};

/* Returns the client's next frame, if its role allows that frame. The first frame sets the role. */
enum local_input local_next_frame(struct local *l, uint32_t client, struct frame *frame);

/* Takes over the memory of the long frame that `local_next` returned last; NULL if
 * it is shared. */
struct block *local_take_frame_block(struct local *l, uint32_t client);

/* Stores a frame for later. A client that sends more than LOCAL_STASH_BYTES of them
 * is ended. */
void local_stash(struct local *l, uint32_t client, const struct frame *frame);

/* Returns the frames that local_stash has stored, or NULL. The caller frees the block. */
struct block *local_unstash(struct local *l, uint32_t client);

/* Retries a reservation that has failed; true if local_next_frame can continue. */
bool local_retry_reservation(struct local *l, uint32_t client);

/* Queues a frame: a short one, a part of a long answer, or a block of whole frames,
 * of which it takes ownership. A client without room for it is ended. */
void local_push(
        struct local *l, uint32_t client, uint8_t tag, struct bytes head, struct bytes body);
void local_push_long(
        struct local *l, uint32_t client, uint8_t tag, struct bytes head, struct bytes body);
void local_push_block(struct local *l, uint32_t client, struct block *block);

/* Pauses or resumes reading the client. */
void local_pause(struct local *l, uint32_t client, bool is_paused);

/* Ends the client after its output has been written. */
void local_disconnect(struct local *l, uint32_t client);

/* Frees the client after its connection has been closed. */
void local_remove(struct local *l, uint32_t client);

/* local_output gathers the next bytes to write (see outbox_gather), and local_written reports how
 * many of them were written. */
size_t local_output(struct local *l, uint32_t client, struct bytes pieces[], size_t pieces_max);
void local_written(struct local *l, uint32_t client, size_t bytes);

/* Disconnects clients that have exceeded a time limit for their first frame or for reading an
 * answer. */
void local_tick(struct local *l, uint64_t now_ms);
uint64_t local_deadline_ms(const struct local *l);

bool local_next_action(struct local *l, struct local_action *action);
