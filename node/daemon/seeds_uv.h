/* Resolves the names of the seeds periodically.
 *
 * Each name is resolved on libuv's thread pool, every 5 s until the node is in a
 * cluster, then every 30 s. All addresses of a name are used. A failed lookup keeps
 * the latest result and is logged. */
#pragma once

#include <uv.h>

#include "base/addr.h"
#include "conf/conf.h"
#include "gossip/gossip.h"

enum {
    SEEDS_ADDRS_OF_NAME_MAX = 32, /* more addresses of a name are ignored */
    SEEDS_ADDRS_MAX = GOSSIP_SEEDS_MAX, /* in all */
};

struct seeds_uv_name {
    uv_getaddrinfo_t request;
    struct seeds_uv *owner;
    const struct conf_item *seed;
    struct addr addrs[SEEDS_ADDRS_OF_NAME_MAX];
    size_t addr_count;
    bool resolving;
    bool failed; /* the latest lookup failed, which was logged */
};

struct seeds_uv {
    uv_loop_t *loop;
    uv_timer_t timer;
    struct seeds_uv_name names[CONF_SEEDS_MAX];
    size_t name_count;
    bool joined;
    bool closing;

    void *owner;
    /* The addresses may have changed: read them with seeds_uv_addrs. `failure` is
     * NULL, or a sentence about a name that does not resolve; it is reported once per
     * failure, not for each lookup. */
    void (*on_resolved)(void *owner, const char *failure);
};

/* `seeds` is borrowed until close. Lookups begin with seeds_uv_start. */
void seeds_uv_init(
        struct seeds_uv *self, uv_loop_t *loop, const struct conf_list *seeds);

void seeds_uv_start(struct seeds_uv *self);

/* Whether the node is in a cluster, which sets the period. */
void seeds_uv_joined(struct seeds_uv *self, bool joined);

/* Writes all known addresses in the order of the configuration, and returns their
 * number. */
size_t seeds_uv_addrs(
        const struct seeds_uv *self, struct addr addrs[static SEEDS_ADDRS_MAX]);

/* True if each name has addresses. */
bool seeds_uv_known(const struct seeds_uv *self);

/* True if each name has been resolved or has failed, or had one period to do so. */
bool seeds_uv_settled(const struct seeds_uv *self);

void seeds_uv_close(struct seeds_uv *self);
