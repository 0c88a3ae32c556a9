#pragma once

#include "base/actions.h"
#include "base/addr.h"
#include "base/block.h"
#include "base/error.h"
#include "gossip/gossip.h"
#include "gossip/kv.h"
#include "gossip/sealing.h"
#include "gossip/wire/id.h"
#include "node/checkpoint/checkpoint.h"
#include "node/commit/commit.h"
#include "node/local/local.h"
#include "node/placement/placement.h"
#include "shuffle/link/pool.h"
#include "shuffle/stream/streams.h"

enum node_state {
    NODE_JOINING,
    NODE_ACTIVE,
    NODE_DRAINING,
    NODE_LEFT,
};

/* Constant facts about the node. Texts are borrowed for its lifetime. */
struct node_options {
    uint64_t id;
    uint64_t generation;
    const char *name;
    const char *cluster;
    const char *version; /* of Weft */
    struct addr gossip_addr; /* the advertised one */
    unsigned cores; /* of the machine, published as `load:cores` */
    /* of the machine, published as `load:memory_bytes` */
    uint64_t memory_bytes;
    bool has_seeds; /* other than this node itself */
    uint64_t seed; /* for all random choices */

    struct gossip_options gossip; /* the node fills in cluster, self and seed */
    /* the node fills in id, generation, blocks and so on */
    struct shuffle_pool_options pool;
    struct shuffle_streams_options streams; /* as for `pool` */
    struct checkpoint_options checkpoint; /* as for `pool` */
    uint32_t voters_max; /* of commits; 0 = as many as possible */
    const struct checkpoint_decision *decisions; /* of earlier runs */
    size_t decisions_count;
    /* state of earlier runs, or NULL; only for node_init */
    const char *commits;
    const char *values; /* the same of keys that stay */
    size_t memory_budget_bytes;
    /* copied; NULL or empty: nothing is encrypted */
    const struct keyring *keys;
    bool is_insecure; /* with keys: plain text for members without a common key */

    /* Receives each event of gossip before the node handles it, to observe
     * simulations. May be NULL. */
    void (*trace)(void *owner, const struct gossip_action *event);
    void *trace_owner;
};

enum node_urgency {
    NODE_ERROR,
    NODE_WARNING,
    NODE_NOTICE,
};

enum {
    NODE_OWN_MAX = 16, /* own actions that wait; further messages are dropped */
    NODE_VALUE_BYTES = 64 * 1024, /* longest value of a key, with its NUL */
    /* published placements of one member; more are ignored */
    NODE_PLACES_MAX = 1024,
    NODE_SINK_LISTS = 4, /* keys with the plain sinks of a member */
    NODE_SINKS_MAX = (1 + NODE_SINK_LISTS) * CONTROL_STAGES_MAX,
    NODE_PLACES_BYTES = 256 * 1024, /* their sinks */
};

enum node_action_type {
    NODE_SEND, /* `datagram` to `to` */
    NODE_POOL, /* `pool`: for the TCP adaptor */
    NODE_LOCAL, /* `local`: for the local socket's adaptor */
    NODE_LOG, /* `urgency`, `text`: a message for the operator */
    NODE_STORE_GENERATION, /* store `generation` before the next datagram */
    NODE_STORE_DECISION, /* store `decision`, then call node_decision_stored */
    NODE_STORE_RESERVATION, /* store `epoch`, then call node_reservation_stored */
    NODE_STORE_COMMITS, /* store `text`, then call node_commits_stored */
    NODE_STORE_VALUES, /* store `text`, then call node_values_stored */
    NODE_STORE_KEYS, /* store the node's `keys`, then call node_keys_stored */
    NODE_READY, /* `active` is published */
    NODE_DRAINING_BEGAN, /* new streams are rejected from now on */
    NODE_STOPPED, /* exit with `exit_code` */
};

struct node_action {
    enum node_action_type type;
    struct addr to;
    struct bytes datagram;
    struct shuffle_pool_action pool;
    struct local_action local;
    enum node_urgency urgency;
    const char *text;
    uint64_t generation;
    struct checkpoint_decision decision;
    uint64_t epoch;
    int exit_code;
};

/* Resources of the process, for metrics; zero until a client has asked for them. */
struct node_process_facts {
    double start_s; /* since 1970 */
    double cpu_s;
    uint64_t resident_bytes;
    uint64_t descriptors; /* open ones */
    uint64_t descriptors_max;
};

/* Measurements of the event loop and errors of the system, for `weft info`. */
struct node_loop_facts {
    uint64_t turns;
    uint64_t busy_us; /* in all turns */
    uint64_t longest_turn_us;
    uint64_t udp_receive; /* failed receives */
    uint64_t udp_refused; /* datagrams from an unusable address */
    uint64_t udp_send; /* failed sends */
    /* datagrams dropped because the socket buffer was full */
    uint64_t udp_full;
    uint64_t accept; /* failed accepts */
};

enum {
    NODE_OUTCOMES = SHUFFLE_OUTCOME_UNKNOWN + 1,
    NODE_DURATION_BUCKETS = 10,
};

/* Sums since the start, for metrics. */
struct node_totals {
    uint64_t detections; /* members that were declared dead */
    uint64_t detection_ms; /* their silence until then */
    /* of checkpoints, by shuffle_outcome_code */
    uint64_t outcomes[NODE_OUTCOMES];
    uint64_t duration_us; /* of all checkpoints */
    /* checkpoints up to each bound */
    uint64_t durations[NODE_DURATION_BUCKETS];
};

enum {
    NODE_UNKNOWN_SENDERS_MAX = 8,
};

/* A peer that was refused. */
struct node_unknown_sender {
    struct addr from;
    uint64_t key; /* fingerprint of the key that it used; 0 = none */
    const char *why; /* static */
    uint64_t logged_ms;
};

enum {
    NODE_REFUSALS_MAX = 64, /* then the oldest is replaced */
};

/* The latest answer of a peer that does not count this node to its cluster. */
struct node_refusal {
    struct addr from;
    uint64_t key; /* fingerprint of the key that it uses; 0 = another cluster */
    uint64_t at_ms; /* 0 = an unused row */
};

/* The latest order to change the keys that a program here has given. */
struct node_key_wait {
    uint64_t key; /* 0 = none */
    int verb;
    uint64_t since_ms;
    uint64_t asked_ms; /* when it was repeated last */
    bool is_reported; /* the log has what it waits for */
};

enum {
    NODE_GONE_MAX = 64, /* then the oldest is replaced */
    NODE_NAME_BYTES = 128 + 1,
};

/* A member that died, and that gossip has removed since (node_gone.c). */
struct node_gone {
    uint64_t id;
    uint64_t removed_ms;
    char name[NODE_NAME_BYTES]; /* "" = a longer one */
};

/* The current fault that stops commits (node_trouble.c). */
struct node_trouble {
    enum commit_trouble cause;
    uint64_t since_ms;
    bool is_logged;
};

struct node {
    struct node_options options;
    struct budget budget;
    struct block_pool blocks;
    struct gossip gossip;
    struct shuffle_pool pool;
    struct shuffle_streams streams;
    /* for the control message that is being read */
    struct control_memory control;
    struct control_memory sink_memory[NODE_SINK_LISTS]; /* as `control` */
    uint64_t control_refused; /* invalid control messages */
    struct placement placement;
    struct commit commit;
    struct control_memory commit_memory; /* as `control` */
    /* When requests to forget a source name or a node are repeated; UINT64_MAX if there are none. */
    uint64_t forget_ms;
    struct shuffle_member_epochs published_epochs;
    struct node_trouble trouble;
    struct commit_roster logged_roster; /* the voters according to the log */
    struct shuffle_waits reported_waits; /* stages whose wait is in the log */
    uint64_t waits_ms; /* when waits are looked for next */
    struct local local;
    struct {
        struct budget budget;
        /* of the keys that stay; their values are those of gossip */
        struct kv_state names;
        uint64_t changes;
        /* the change up to which they are being stored; 0 = none */
        uint64_t writing;
        char *text; /* what is written */
        uint64_t retry_ms; /* of a write that has failed; 0 = none has */
    } values;
    uint64_t asked; /* questions to other nodes */
    struct node_loop_facts loop;
    struct node_process_facts process;
    struct node_totals totals;
    size_t gone_count;

    struct keyring keys; /* empty: nothing is encrypted */
    struct gossip_sealing sealing;
    struct addr answered; /* sender of the datagram that is being handled */
    uint64_t answered_key; /* of that datagram; 0 = plain text */
    struct bytes token_answer; /* a datagram to send before all others */
    struct addr token_answer_to;
    bool is_next_plain; /* to an address of no member, in an insecure node */
    /* latest log message about an unknown key; 0 = none */
    uint64_t key_logged_ms;

    uint64_t keys_retry_ms; /* when to store the keys again; 0 = they are */
    /* node that has ordered their latest change; 0 = this one */
    uint64_t keys_by;
    uint64_t logged_key; /* the primary one, according to the log */
    uint64_t rotation_logged_ms;
    uint64_t removed_keys[KEYRING_MAX]; /* a ring */
    size_t removed_count; /* since the start */
    struct node_key_wait key_wait;

    /* those that were logged last */
    struct node_unknown_sender unknown_senders[NODE_UNKNOWN_SENDERS_MAX];
    uint64_t unknown_senders_unlogged; /* refused since the latest message */

    enum node_state state;
    uint64_t session; /* the generation with which it began */
    uint64_t started_ms;
    bool is_stopping; /* node_stop was called; draining may not have started */
    bool sinks_changed; /* and have to be published */
    bool has_input; /* of programs, since the latest turn: more may follow */
    bool placement_changed; /* the placement of stages may have to change */
    uint64_t active_ms; /* since when the node is active */
    uint64_t stop_ms; /* time of node_stop */
    uint64_t left_round; /* gossip round in which `left` was published */
    uint64_t duplicate_logged_ms; /* latest log message about a duplicate id */
    /* the same about a clone of this node's identity */
    uint64_t clone_logged_ms;
    struct node_refusal refusals[NODE_REFUSALS_MAX];
    struct addr caller; /* sends gossip with a key that this node lacks */
    bool is_caller_asked; /* its latest datagram was answered with a question */
    uint64_t called_key; /* fingerprint of the key in the latest such gossip */
    uint64_t called_ms; /* when that came; 0 = never */
    bool has_others; /* at the latest check another member was live */
    unsigned asked_back; /* members that were asked to connect, in vain */
    uint64_t ask_back_ms; /* when to ask the next one */
    /* latest log message that no other node reaches this one */
    uint64_t unreached_logged_ms;
    uint64_t unreachable_logged_ms; /* the same about an unreachable member */
    uint64_t shared_logged_ms; /* the same about two members with one address */
    size_t checked_member; /* index of the member that was checked last for a shared address */
    uint64_t check_ms; /* when the next one is due */
    bool client_limit_logged; /* the limit on long-lived clients was logged, and still holds */
    uint64_t now_ms; /* of the latest call */
    uint64_t clock_us; /* from node_clock, or 0 */

    /* the advertised one; ADDR_NONE before the node listens */
    struct addr shuffle_addr;
    /* member whose changes the other cores do not know yet, or 0 */
    uint64_t changed_id;

    struct actions own; /* the node's own actions; texts are offsets */
    bool stop_due;
    bool stopped;
    int exit_code;

    /* node_init does not clear the rest: pages that are never used take no memory */
    struct node_gone gone[NODE_GONE_MAX]; /* by the time of removal */
    struct checkpoint checkpoint;
    /* of the member that is being updated */
    struct shuffle_member_placement places[NODE_PLACES_MAX];
    uint8_t place_sinks[NODE_PLACES_BYTES]; /* which they point to */
    char value[NODE_VALUE_BYTES]; /* that is being written */
};

const char *node_state_name(enum node_state state);

/* Memory for records in transit that is in use; unused reserves do not count. */
size_t node_queued_bytes(const struct node *n);

/* The checkpoint core's time. */
uint64_t node_now_us(const struct node *n);

/* Starts the shutdown that node.h describes. Further calls have no effect. */
void node_request_stop(struct node *n);
