/* Internal interface of the node's source files; not for other folders. */
#pragma once

#include "node/core/node.h"

#include "node/core/requests/answer.h"

/* --- node.c: state --- */

/* Changes the advertised address of the shuffle, without publishing it. */
void node_set_shuffle_addr(struct node *n, const struct addr *advertised);

/* Makes a joining node wait for its seeds as if it had just started. */
void node_restart_join_timer(struct node *n);

/* Produces NODE_STOPPED once after node_finish. Returns false at any other time. */
bool node_next_exit(struct node *n, struct node_action *action);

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
void node_publish_epoch_floor(struct node *n);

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

/* --- node_local.c: local clients --- */

/* Attaches the programs that waited until the node was active, or rejects them. */
void node_attach_waiting(struct node *n);

/* The client is gone; its number may be reused. */
void node_remove_client(struct node *n, uint32_t client);

/* Continues with clients that waited for memory. */
void node_retry_clients(struct node *n);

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
