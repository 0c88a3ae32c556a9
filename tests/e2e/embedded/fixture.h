/* Nodes inside the test's own process, on free ports. The working directory belongs to the test. */
#pragma once

#include "tests/cmocka.h"

#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <time.h>
#include <unistd.h>

#include "clients/c/weft.h"
#include "embedded/weft_embedded.h"
#include "tests/e2e/support/resources.h"

enum {
    LIMIT_MS = 60000,
};

#define assert_ok(handle, call)                                                                    \
    do {                                                                                           \
        if ((call) != WEFT_OK) {                                                                   \
            fail_msg("%s", weft_peers_error(handle));                                              \
        }                                                                                          \
    } while (0)

/* `seed` and the two further settings may be NULL. */
static inline struct weft_embedded *try_start(
        const struct weft_embedded *seed, const char *first, const char *second)
{
    char address[100];
    const char *settings[] = {"gossip.bind=127.0.0.1:0", "shuffle.bind=127.0.0.1:0",
            "gossip.interval=50ms", "gossip.phi=100", "gossip.min_mean=1s", "log.level=error",
            address, first, second, NULL};

    (void)snprintf(address, sizeof(address), "cluster.seed=%s", weft_embedded_gossip_address(seed));
    return weft_embedded_start(NULL, settings);
}

static inline struct weft_embedded *start(const struct weft_embedded *seed, const char *setting)
{
    struct weft_embedded *node = try_start(seed, setting, NULL);

    if (weft_embedded_error(node) != NULL) {
        fail_msg("%s", weft_embedded_error(node));
    }
    return node;
}

static inline struct weft_peers *open_stage(const struct weft_embedded *node, const char *stage)
{
    struct weft_peers *peers = weft_peers_open(weft_embedded_path(node), stage);

    weft_peers_set_timeout(peers, LIMIT_MS);
    return peers;
}

static inline void await_peers(struct weft_peers *peers, size_t count)
{
    uint64_t ids[8];

    assert_ok(peers, weft_peers_list(peers, count, ids, 8, &count));
}

static inline void say(struct weft_peers *from, const struct weft_embedded *to, const char *text)
{
    assert_ok(from, weft_peers_send_to(from, weft_embedded_id(to), text, strlen(text)));
}

static inline void expect_text(struct weft_peers *at, const char *text)
{
    struct weft_message message;

    assert_ok(at, weft_peers_recv(at, &message));
    assert_int_equal(message.kind, WEFT_MESSAGE_RECORD);
    assert_int_equal(message.record.size, strlen(text));
    assert_memory_equal(message.record.data, text, message.record.size);
}
