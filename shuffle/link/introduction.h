/* Introductions: a registered address lets two nodes that share no seed join one cluster.
 *
 * An introduction has a connection of its own, which carries no data and disturbs no link:
 *
 *   Hello, INTRODUCE ►   ◄ Close
 *   Hello, INTRODUCE ►   ◄ INTRODUCE, Close     if the first node has asked for the other's history
 *
 * INTRODUCE contains a greeting, which the accepting side checks like GREET, except that it is
 * meant for any generation. It also contains the sender's gossip address and commit history. The
 * accepting node's owner then decides whether to gossip with that address. LaminarDB closes the
 * connection without an answer.
 *
 * An address that does not answer keeps its attempt in progress until `connect_timeout`. First
 * attempts, retries, and retries at such addresses therefore have separate limits, so that no kind
 * delays another. The newest of the first attempts goes first, and retries take turns. */
#pragma once

#include "shuffle/link/pool.h"

/* A node that knows no history sends this value in place of an id, to ask for the other node's. */
#define SHUFFLE_HISTORY_WANTED UINT64_MAX

enum {
    /* The most attempts of each kind that are in progress at once. */
    SHUFFLE_FIRST_INTRODUCTIONS_MAX = 64,
    SHUFFLE_RETRIED_INTRODUCTIONS_MAX = 8,
};

/* Permits introductions to a registered remote from now on, and makes the next attempt due. */
void shuffle_introduction_request(struct shuffle_pool *pool, uint64_t node);

/* Makes the next attempt due like a first one, but keeps the pause between later attempts. */
void shuffle_introduction_repeat(struct shuffle_pool *pool, uint64_t node);

/* Returns true if an attempt may start now. The pause between attempts doubles from `reconnect_min`
 * to `reconnect_max`. */
bool shuffle_introduction_is_due(
        const struct shuffle_pool *pool, uint64_t now_ms, const struct shuffle_remote *remote);

/* Returns true if the attempt for remote `a` should start before the attempt for `b`. */
bool shuffle_introduction_precedes(const struct shuffle_remote *a, const struct shuffle_remote *b);

/* Starts an attempt that is due. Returns false if the pool has no room for another link. */
bool shuffle_introduction_start(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        const struct addr *gossip, uint64_t history);

/* Notes that the remote is a member, so that no accepted introduction waits for gossip. */
void shuffle_introduction_succeeded(struct shuffle_pool *pool, uint64_t node);

/* Answers the action SHUFFLE_POOL_INTRODUCED, and closes its link. */
void shuffle_introduction_answer(struct shuffle_pool *pool, uint32_t link,
        enum shuffle_close_reason reason, const char *text);

/* Answers such an action with this node's history instead. The action must have asked for it with
 * SHUFFLE_HISTORY_WANTED. */
void shuffle_introduction_offer(
        struct shuffle_pool *pool, uint32_t link, const struct addr *gossip, uint64_t history);
