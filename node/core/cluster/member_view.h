/* A read-only view of the cluster's members, built on gossip.
 *
 * Gossip treats each generation of a node as a separate member. Functions that take a node id
 * use the newest generation. */
#pragma once

#include "base/text/format.h"
#include "node/core/state/state.h"

/* The state that is shown for a running member whose release is too old. */
#define NODE_STATE_REFUSED "refused"

enum {
    /* Room for text such as "node 3 (loom)". A name that does not fit is omitted. */
    NODE_PEER_BYTES = 96,
    /* Room for the result of node_stage_key. NODE_WORKERS_PREFIX is the longest prefix. */
    NODE_STAGE_KEY_BYTES = sizeof(NODE_WORKERS_PREFIX) + SHUFFLE_STAGE_MAX,
};

/* Formats the node's id and name for use in a message, and returns `text`. */
const char *node_peer_text(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES]);

/* Returns the value of one of the member's KV entries, or an empty value if it has no such
 * entry. */
struct bytes node_member_value(const struct gossip_member *m, const char *key);

/* Formats the name of a KV entry about a stage or a group, and returns `key`. */
const char *node_stage_key(
        const char *prefix, struct bytes stage, char key[static NODE_STAGE_KEY_BYTES]);

/* Returns the value of a KV entry of the node's newest generation, or an empty value. */
struct bytes node_value_of(const struct node *n, uint64_t id, const char *key);

/* Returns the minor version of a member that runs Weft 0.x, and UINT64_MAX for any other member.
 * LaminarDB publishes a version too, but never `weft:protocol`. */
uint64_t node_member_release(const struct gossip_member *m);

/* Returns true for a Weft node of a release before 0.16. Such a member still gossips, because
 * gossip is open to any chitchat node. The other cores never learn of it (node_update_member), and
 * the pool closes its connections. */
bool node_member_is_too_old(const struct gossip_member *m);

/* Returns true if a running member is too old, and describes the first such member. */
bool node_find_old_member(const struct node *n, struct error *reason);

/* Returns true if the member died before it had finished a long drain (NODE_LONG_DRAIN_KEY). It
 * counts as having left, because its supervisor has probably ended its grace period. */
bool node_member_died_in_long_drain(const struct gossip_member *m);

/* Returns the state that the member publishes as `node:state`, or an empty value. A member that
 * died in a long drain has the state `left`. A member that is too old has the state
 * NODE_STATE_REFUSED while it runs, and `left` afterwards. */
struct bytes node_member_state(const struct gossip_member *m);
bool node_member_is_in_state(const struct gossip_member *m, const char *state);
bool node_member_has_left(const struct gossip_member *m);

/* Returns true if the member, which may be NULL, is live and has not left. */
bool node_member_is_present(const struct gossip_member *m);
bool node_member_is_suspended(const struct node *n, const struct gossip_member *m);
bool node_member_is_newest(const struct node *n, const struct gossip_member *m);

/* A chitchat member may have no node id. Its id is then 0, and its text is its name in gossip. */
uint64_t node_member_id(const struct gossip_member *m);
struct bytes node_member_id_text(
        const struct gossip_member *m, char text[static FORMAT_TEXT_BYTES]);

/* Returns how long the member has been silent, or has been known if it was never heard. */
uint64_t node_member_silence_ms(const struct node *n, const struct gossip_member *m);

/* Returns the newest known generation of a node, or NULL if the node is unknown. */
const struct gossip_member *node_member(const struct node *n, uint64_t id);

/* These iterate over the newest generation of each member, including this node and members that
 * have no node id. The second skips the members that are dead or too old. Start with `*next` at 0.
 * They return NULL at the end. */
const struct gossip_member *node_next_member(const struct node *n, size_t *next);
const struct gossip_member *node_next_live_member(const struct node *n, size_t *next);

/* Returns true if the node is live, has not left, and is not too old. */
bool node_is_running(const struct node *n, uint64_t id);

/* Returns true if no other member is live. */
bool node_is_alone(const struct node *n);

/* Returns the number of live members, including this node, that publish `active`. Only the
 * newest generation of each node is counted. */
size_t node_active_count(const struct node *n);

/* Returns node_active_count minus the suspended members, which `weft members` does not show as
 * active. */
size_t node_shown_active_count(const struct node *n);

/* Returns the number of other live nodes. Gossip may briefly consider two generations of a
 * restarted node live, but they count as one. */
size_t node_live_count(const struct node *n);

/* Returns the number of dead nodes. Older generations, and nodes that left cleanly, are not
 * counted. */
size_t node_dead_count(const struct node *n);

/* Returns true if any live node has a sink of the stage, including this node. The sink need not be
 * part of a placement yet. */
bool node_stage_has_sink(const struct node *n, struct bytes name);

/* Sessions, which identify a node across changes of its address (see node/core/node.h).
 *
 * The address is part of a member's identity, so gossip sees a node that moves as a new member
 * with a higher generation and the same KV entries. The entry `weft:session` shows which
 * generations belong together. */

/* Returns true if the member publishes that it speaks Weft's shuffle protocol. */
bool node_member_speaks_weft(const struct gossip_member *m);

/* Returns the generation whose KV entries describe the node. That is normally `newest`. After an
 * address change it is the previous generation, until gossip has copied all entries of `newest`. */
const struct gossip_member *node_session_member(
        const struct node *n, const struct gossip_member *newest);

/* Returns the generation with which the member's session began, or the member's own generation
 * if it publishes no session. While the copy of its KV entries is incomplete, returns the
 * session that the streams know, or 0. */
uint64_t node_session_of(const struct node *n, const struct gossip_member *m);

/* Returns true if any generation in the session of `newest` is live. After an address change,
 * the previous generation stays live until the new one is. */
bool node_session_is_live(const struct node *n, const struct gossip_member *newest);
