/* Internal interface of the node's source files; not for other folders. */
#pragma once

#include "clients/protocol/request.h"
#include "node/core/node.h"

/* --- node.c: state --- */

/* Publishes where the shuffle listens, and what earlier generations may have acked. */
void node_publish_shuffle(struct node *n);

/* Returns from ACTIVE to JOINING. */
void node_return_to_joining(struct node *n);

/* Rejects new streams from now on; running ones have until six seconds after the
 * signal. */
void node_begin_draining(struct node *n);

/* Ends the process after all queued actions. */
void node_finish(struct node *n, int exit_code);

/* --- node.c --- */

/* Performs state transitions that are due; true if there was one. */
bool node_advance(struct node *n);

/* --- node_duplicate.c: this node's identity --- */

/* A live member with this node's id, or NULL. */
const struct gossip_member *node_duplicate(const struct node *n);

/* True if no member with this id may still do so. */
bool node_has_own_id(const struct node *n);

/* True if the node may advertise itself: a member has answered and no duplicate is
 * known, or none has answered in time. */
bool node_may_announce(const struct node *n);

enum node_claim {
    NODE_CLAIM_NONE, /* an earlier generation of this node */
    NODE_CLAIM_GENERATION, /* the same with a higher number */
    NODE_CLAIM_UNDECIDED, /* may still turn out to be live */
    NODE_CLAIM_LIVE, /* a duplicate */
};

/* The strongest claim, and its member; of several generations the highest. */
enum node_claim node_find_claim(const struct node *n, const struct gossip_member **claimant);

/* --- node_session.c: a node across changes of its address --- */

void node_publish_session(struct node *n);

bool node_member_speaks_weft(const struct gossip_member *m);

/* The generation whose keys describe the node: the newest one, or the one before a
 * change of address until the copy of the newest one's keys is complete. */
const struct gossip_member *node_session_keys(
        const struct node *n, const struct gossip_member *newest);

/* The generation with which the member's session began; its own, if it publishes none.
 * While the copy of its keys is incomplete, the session that the streams know, or 0. */
uint64_t node_session_of(const struct node *n, const struct gossip_member *m);

/* True if any generation of the newest one's session is live: after a change of address
 * the former one stays live until the new one is. */
bool node_session_is_live(const struct node *n, const struct gossip_member *newest);

/* True if all live Weft nodes publish their sessions. */
bool node_all_know_sessions(const struct node *n);

/* --- node_gossip.c: from gossip to the other cores --- */

/* Handles an event of gossip, except SEND. */
void node_on_gossip(struct node *n, const struct gossip_action *event);

/* Once per gossip interval: checks this node's id and health, and warns of two live nodes
 * that advertise the same address. Private addresses repeat, such as that of the first
 * container on each host. Compares one member with all others each time. */
void node_check_members(struct node *n);

/* Passes the current facts about a member to pool, streams and checkpoints. */
void node_update_member(struct node *n, uint64_t id);

/* The same for the member whose keys have changed last. Gossip reports changes key
 * by key; this passes them on together. False if there is none. */
bool node_update_changed(struct node *n);

/* Reports to the streams when a connection last brought data from each dead member. */
void node_report_silence(struct node *n);

/* --- node_sinks.c: published sinks --- */

void node_publish_sinks(struct node *n);

/* The member's sinks, the committing ones first; returns their number. The names are valid
 * until the next read. */
size_t node_read_sinks(struct node *n, const struct gossip_member *m,
        struct shuffle_member_sink sinks[static NODE_SINKS_MAX]);

/* --- node_health.c: whether this node is part of its cluster --- */

/* A peer answers that this node lacks its key, or is of another cluster (0). */
void node_note_refusal(struct node *n, const struct addr *from, uint64_t key);

/* Gossip has come from there, with a key that this node lacks. True if it should be answered
 * with something that the sender refuses: every other time, since the sender may wait for a
 * refusal as well. */
bool node_asks_caller(struct node *n, const struct addr *from, uint64_t key);

/* True if the node has seeds and none has ever answered. */
bool node_is_unanswered(const struct node *n);

/* The node advertises another shuffle address, to which no peer has connected yet. */
void node_clear_connected(struct node *n);

/* A peer has connected, or has sent something by its connection. */
void node_note_connected(struct node *n);

/* Asks others to connect, if none has for a while. Logs that they do not reach this node,
 * or that it has lost them all. */
void node_check_health(struct node *n);

/* --- node_gone.c: members that died and were removed --- */

/* Gossip has removed a member. */
void node_note_removed(struct node *n, const struct gossip_member *m);

/* The next member that died, was removed, and has not returned; NULL at the end. `*next`
 * starts at 0. */
const struct node_gone *node_next_gone(const struct node *n, size_t *next);

/* --- node_encrypt.c: encrypted gossip --- */

/* Encrypts a datagram, unless it is for a peer without a key. False: do not send it. */
bool node_encrypt(struct node *n, const struct addr *to, struct bytes *datagram);

/* Decrypts a datagram. False: it is not to be handled. */
bool node_decrypt(struct node *n, const struct addr *from, struct bytes *datagram);

/* The datagram that answers one without a valid token. */
bool node_next_token_answer(struct node *n, struct node_action *action);

/* --- node_unknown_senders.c: gossip and connections from outside the cluster --- */

/* Gossip that was dropped before it was decrypted. */
void node_refuse_gossip(
        struct node *n, const struct addr *from, enum gossip_envelope_drop drop, uint64_t key);

/* SHUFFLE_POOL_REFUSED. */
void node_refuse_connection(struct node *n, const struct shuffle_pool_action *action);

/* --- node_keys.c: the keys of the cluster --- */

int node_keys_init(struct node *n, struct error *err);
void node_keys_close(struct node *n);
void node_publish_keys(struct node *n);

enum node_key_relation {
    NODE_KEY_MISSING,
    NODE_KEY_HELD, /* to decrypt */
    NODE_KEY_USED, /* to encrypt, too */
};

enum node_key_relation node_key_relation(const struct gossip_member *m, uint64_t key);

/* True for one of the keys that were removed last, since the start. */
bool node_has_removed_key(const struct node *n, uint64_t key);

/* The key to encrypt with for this member; 0 if there is none. */
uint64_t node_common_key(const struct node *n, const struct gossip_member *m);

/* The next node that has keys: this one, or a live member; NULL at the end. `*next`
 * starts at 0. */
const struct gossip_member *node_next_holder(const struct node *n, size_t *next);

enum node_key_verb {
    NODE_KEY_ADD,
    NODE_KEY_USE,
    NODE_KEY_REMOVE,
};

struct node_key_order {
    enum node_key_verb verb;
    uint64_t key; /* its fingerprint */
    uint8_t secret[KEYRING_KEY_BYTES]; /* to add; the caller wipes it */
};

/* `key` is the key to add, or a fingerprint. */
int node_key_order_read(
        struct node_key_order *order, enum node_key_verb verb, struct bytes key, struct error *err);

/* Changes the keys of all nodes. Repeat it until node_key_is_done for each. */
int node_order_keys(struct node *n, const struct node_key_order *order, struct error *err);
bool node_key_is_done(const struct gossip_member *m, enum node_key_verb verb, uint64_t key);

/* An order of another node. */
void node_take_key_order(
        struct node *n, const struct shuffle_pool_action *action, struct bytes text);

/* --- node_key_changes.c: reports of them --- */

enum {
    NODE_OBSTACLE_BYTES = 400,
};

/* The keys could not be stored, or were. */
void node_keys_failed(struct node *n, const char *why);
void node_keys_recovered(struct node *n);

/* A program has given or repeated this order. */
void node_key_ordered(struct node *n, const struct node_key_order *order);

/* A sentence about why a node has not carried out an order. */
void node_key_obstacle(
        const struct node *n, const struct gossip_member *m, char text[static NODE_OBSTACLE_BYTES]);

/* At each tick: stores the keys again if that has failed, and logs what is due. */
void node_check_keys(struct node *n);

/* Changes to the key of the others if none of them has the one that this node encrypts with. */
void node_follow_keys(struct node *n);

/* The member's key with this index, 0 being the one that it encrypts with. False: it has fewer. */
bool node_key_at(const struct gossip_member *m, size_t index, uint64_t *key);

/* --- node_shuffle.c: between pool, streams and clients --- */

/* Connects to a member that may have been killed, to see whether its port is closed. */
void node_check_port(struct node *n, uint64_t id);

/* Performs an action of the pool; false if it is for the TCP adaptor. */
bool node_pool_action(struct node *n, const struct shuffle_pool_action *action);
void node_streams_action(struct node *n, const struct shuffle_streams_action *action);

/* Many programs may attach in one turn: their sinks are published together. True if there
 * were any. */
bool node_publish_changed_sinks(struct node *n);

/* --- node_checkpoint.c: between the checkpoints and the other cores --- */

void node_checkpoint_init(struct node *n);
void node_checkpoint_close(struct node *n);

/* Publishes the highest epoch that earlier generations may have acked, if there were any. */
void node_publish_floor(struct node *n);

/* A key of a member's newest generation has changed. */
void node_checkpoint_key(struct node *n, const struct gossip_member *m, const struct kv_entry *e);

/* The same for all keys of a generation that counts from now on. */
void node_checkpoint_keys(struct node *n, const struct gossip_member *m);

/* A CONTROL frame, and a Barrier. */
void node_take_control(struct node *n, const struct shuffle_pool_action *action);
void node_take_barrier(struct node *n, const struct shuffle_pool_action *action);

/* Which stages need another placement. */
void node_update_rotation(struct node *n);

/* Reports what the present cut waits for. */
void node_report_blockers(struct node *n);

/* Performs an action of the checkpoint core; true if it becomes one for the process. */
bool node_checkpoint_action(
        struct node *n, const struct checkpoint_action *action, struct node_action *for_process);

/* --- node_commit.c: between the commits and the other cores --- */

void node_publish_epochs(struct node *n);
int node_commit_init(struct node *n, struct error *err);
void node_commit_close(struct node *n);
void node_commit_tick(struct node *n);
uint64_t node_commit_deadline_ms(const struct node *n);

/* Publishes the node's committing sinks, and that it takes part in commits. */
void node_publish_commits(struct node *n);

/* A CONTROL frame. */
void node_take_commit(struct node *n, uint64_t peer, struct bytes text);

/* Reports to the commit core whether this node may take part. A node that is fenced may have been
 * declared dead: another one leads. */
void node_update_commit(struct node *n);

/* Performs an action of the commit core; true if it becomes one for the process. */
bool node_commit_action(
        struct node *n, const struct commit_action *action, struct node_action *for_process);

/* --- node_placement.c: between the placement of plain stages and the other cores --- */

void node_placement_init(struct node *n);

/* A CONTROL frame. */
void node_take_placing(struct node *n, uint64_t peer, struct bytes text);

/* Performs all actions of the placement core; true if there were any. */
bool node_settle_placement(struct node *n);

/* --- node_values.c: keys that stay --- */

enum {
    NODE_VALUES_MAX_BYTES = 1 << 20, /* of all these keys and values */
};

void node_values_init(struct node *n);

/* Sets the stored ones again. */
int node_values_restore(struct node *n, struct error *err);
void node_values_close(struct node *n);

/* Repeats a write that has failed. Otherwise a key that was deleted meanwhile would return. */
void node_check_values(struct node *n);

int node_value_may_stay(
        const struct node *n, struct bytes key, struct bytes value, struct error *err);

/* The key was set or deleted. Returns the number of the change that the disk should have; 0
 * if the key does not stay, and did not. */
uint64_t node_value_changed(struct node *n, struct bytes key, bool stays);

/* Handles the end of a write: answers the clients that waited for it, and starts the next write if
 * there were more changes. `why` is NULL on success. */
void node_values_written(struct node *n, const char *why);

/* --- node_trouble.c: faults that stop commits --- */

/* Returns what an operator has to repair, and describes it in `why` unless that is NULL. */
enum commit_trouble node_find_trouble(const struct node *n, struct error *why);

/* Logs changes of the voters, a fault that has lasted for some seconds, and its end. */
void node_log_commit_changes(struct node *n);

/* --- node_waits.c: stages that wait --- */

void node_check_waits(struct node *n);

/* --- node_local.c: local clients --- */

/* Attaches the programs that waited until the node was active, or rejects them. */
void node_attach_waiting(struct node *n);

/* The client is gone; its number may be reused. */
void node_remove_client(struct node *n, uint32_t client);

/* Continues with clients that waited for memory. */
void node_retry_clients(struct node *n);

/* --- node_request.c: requests of local programs --- */

void node_request(struct node *n, uint32_t client, const struct shuffle_wire_call *call);

/* The prefix that reserves the key for the node, or NULL if programs may write it. */
const char *node_own_prefix(struct bytes key);

/* Answers clients that wait for a number of members, if there are enough now. */
void node_answer_members(struct node *n);

/* Answers clients that wait until a change of keys that stay is stored. `why`: it could not
 * be. */
void node_answer_stored(struct node *n, uint64_t change, const char *why);

/* Answers clients that wait until this node has left. */
void node_answer_left(struct node *n);

/* Sends a changed key to the clients that watch it. */
void node_answer_key(struct node *n, const struct gossip_action *event);

/* The same for all keys of a member that was found live or dead. */
void node_answer_liveness(struct node *n, const struct gossip_member *m);

/* Answers the client that requested the checkpoint. */
void node_answer_barrier(struct node *n, const struct checkpoint_action *answer);

/* Repeats the waiting requests `forget_source` and `forget_node` when that is due. */
void node_repeat_forgetting(struct node *n);

/* --- node_forget.c: removal of voters --- */

/* Checks a request, and prepares `forget` for a client that will wait with LOCAL_WAIT_VOTERS. */
int node_forget_voters(
        struct node *n, struct local_forget *forget, const struct request *r, struct error *err);

/* Repeats the client's request to the leader. Returns false once it has answered the client. */
bool node_continue_forgetting_voters(struct node *n, uint32_t client);

/* --- node_names.c: removal of source names --- */

/* Begins to remove the name for a client that waits with LOCAL_WAIT_FORGET. */
void node_forget_name(struct node *n, uint32_t client, struct bytes stage, struct bytes name);

/* Repeats the client's request to the leader. Returns false once it has answered with an error. */
bool node_continue_forgetting_name(struct node *n, uint32_t client);

/* Logs the removal, and tells the streams and the waiting clients. */
void node_name_removed(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal);

void node_count_ended(struct node *n);

/* --- node_remote.c: requests about other nodes --- */

/* Asks the peer for its `info`; the client waits for it. */
void node_ask_member(struct node *n, uint32_t client, uint64_t peer);
void node_answer_member(struct node *n, uint64_t peer, struct bytes question);
void node_take_member_answer(struct node *n, uint64_t peer, struct bytes text);

/* Clients that have waited too long get an error. */
void node_expire_questions(struct node *n);

/* --- node_events.c: events for clients that listen --- */

/* The member has changed, apart from its heartbeat and load. NULL: no effect. */
void node_event_member(struct node *n, const struct gossip_member *m);

struct report_key;
void node_event_key(struct node *n, const struct report_key *key);

/* This node knows the outcome of a checkpoint. */
void node_event_checkpoint(struct node *n, const struct shuffle_cut_outcome *outcome);

/* --- node_output.c --- */

/* Queues an action of the node itself. */
void node_act(struct node *n, const struct node_action *action);

/* Queues a message for the operator. */
void node_log(struct node *n, enum node_urgency urgency, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* True if the latest such message is a minute old. Then sets `logged_ms` to now. */
bool node_is_due(const struct node *n, uint64_t *logged_ms);

/* Sets one of the node's own keys; logs a failure. */
void node_publish(struct node *n, const char *key, const char *value);

/* --- node_state.c --- */

/* The checkpoint core's time. */
uint64_t node_now_us(const struct node *n);

/* Starts the shutdown that node.h describes. Further calls have no effect. */
void node_request_stop(struct node *n);

/* --- node_members.c --- */

enum {
    NODE_PEER_BYTES = 96, /* "node 3 (loom)"; longer names are left out */
};

/* The node's id and name, for messages. */
const char *node_peer_text(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES]);

/* The value of a key that the member publishes; empty if there is none. */
struct bytes node_member_value(const struct gossip_member *m, const char *key);

/* True if the node publishes `active`. */
bool node_is_active(const struct node *n, uint64_t id);

/* Returns the value of a KV entry of the node's newest generation, or an empty value. */
struct bytes node_value_of(const struct node *n, uint64_t id, const char *key);

/* Returns true if the member publishes this text as `node:state`. */
bool node_member_is_in_state(const struct gossip_member *m, const char *state);
bool node_member_has_left(const struct gossip_member *m);

/* The generation with which the node's session began. */
#define NODE_SESSION_KEY "weft:session"

/* Published by all nodes whose shuffle port is open as long as the process runs. */
#define NODE_PORT_KEY "weft:port"

/* Committing sinks; published by all nodes that take part in commits. */
#define NODE_COMMITS_KEY "weft:commits"

/* What such a node knows of the epochs. */
#define NODE_EPOCHS_KEY "weft:epochs"

/* Published by all nodes that take part in it. */
#define NODE_PLACING_KEY "weft:placing"

/* --- node_rejoin.c --- */

/* Ends the node, or gives it a higher generation, if another member with its id
 * demands that. */
void node_check_id(struct node *n);

/* Others have declared this node dead: its streams fail, and it rejoins. */
void node_rejoin(struct node *n);

/* Others know higher versions of this generation than this node has written. */
void node_on_cloned_identity(struct node *n);

/* Ends a session that began at an earlier address, if a member does not know sessions. */
void node_check_session(struct node *n);

/* --- node_answer.c --- */

/* Sends a RESULT to a client; `json` is copied. */
void node_answer(
        struct node *n, uint32_t client, uint32_t call, int exit_code, bool last, const char *json);

/* True if the client may become long-lived. If not, `why` has a message for it,
 * which is logged once. */
bool node_may_stay(struct node *n, uint32_t client, struct error *why);

/* Sends the report to a waiting client as its last answer, and frees the report. */
void node_end_waiting(struct node *n, uint32_t client, int exit_code, char *report);

/* Sends the report as the last answer to a call, and frees the report. A report that is too long is
 * replaced by an error. */
void node_answer_report(
        struct node *n, uint32_t client, uint32_t call, int exit_code, char *report);

/* Sends the error as the last answer to a call. */
void node_answer_error(
        struct node *n, uint32_t client, uint32_t call, int exit_code, const struct error *err);

/* Returns true if the client is a caller that waits for `wait`. */
bool node_is_waiting(const struct node *n, uint32_t client, enum local_wait wait);

/* Makes the client wait. If it already waits for something else, or there are too many long-lived
 * clients, answers the call with an error and returns false. */
bool node_begin_waiting(struct node *n, uint32_t client, enum local_wait wait, uint32_t call);

/* The streams number clients from 1, since 0 means none. */
static inline uint32_t node_program_of(uint32_t client)
{
    return client + 1;
}

static inline uint32_t node_client_of(uint32_t program)
{
    return program - 1;
}
