/* Introductions: a registered address lets two nodes that share no seed join one cluster.
 *
 * An introduction has a connection of its own, which carries no data and disturbs no link:
 *
 *   Hello, INTRODUCE ►   ◄ Close
 *
 * INTRODUCE contains a greeting, which the accepting side checks like GREET, except that it is
 * meant for any generation. It also contains the sender's gossip address and commit history. The
 * accepting node's owner then decides whether to gossip with that address. LaminarDB and Weft 0.15
 * close the connection without an answer. */
#pragma once

#include "shuffle/link/pool.h"

enum {
    SHUFFLE_INTRODUCTIONS_MAX = 8, /* The most that are in progress at once. */
};

/* Permits introductions to a registered remote from now on, and makes the next attempt due. */
void shuffle_introduction_request(struct shuffle_pool *pool, uint64_t node);

/* Introduces this node to such a remote, unless an attempt is in progress or was made too recently.
 * The pause doubles from `reconnect_min` to `reconnect_max`. */
void shuffle_introduction_start(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        const struct addr *gossip, uint64_t history);

/* Answers the action SHUFFLE_POOL_INTRODUCED, and closes its link. */
void shuffle_introduction_answer(struct shuffle_pool *pool, uint32_t link,
        enum shuffle_close_reason reason, const char *text);
