/* A handle on each of three real nodes, whose sockets are in $SOCKET_1 to $SOCKET_3.
 * tests/e2e/peers/peers_spec_test.py starts the nodes. */
#pragma once

#include "tests/cmocka.h"

#include "clients/c/weft.h"

enum {
    LIMIT_MS = 60000,
};

static struct weft_peers *peer[4]; /* The index is the id of the node. */
static char stage[32];
static unsigned options; /* The options of the handles that are opened next. */

#define assert_ok(node, call)                                                                      \
    do {                                                                                           \
        if ((call) != WEFT_OK) {                                                                   \
            fail_msg("%s", weft_peers_error(peer[node]));                                          \
        }                                                                                          \
    } while (0)

static inline struct weft_peers *open_on(unsigned node)
{
    struct weft_peers *handle;
    char variable[32];

    (void)snprintf(variable, sizeof(variable), "SOCKET_%u", node);
    handle = weft_peers_open_with(getenv(variable), stage, options);
    weft_peers_set_timeout(handle, LIMIT_MS);
    return handle;
}

static inline int open_peers(void **state)
{
    static int tests;
    uint64_t ids[3];
    size_t count;

    (void)snprintf(stage, sizeof(stage), "%s-%d", TEST_FILE, ++tests);
    for (unsigned node = 1; node <= 3; node++) {
        peer[node] = open_on(node);
    }
    for (unsigned node = 1; node <= 3; node++) {
        assert_ok(node, weft_peers_list(peer[node], 3, ids, 3, &count));
    }
    return 0;
}

static inline int close_peers(void **state)
{
    for (unsigned node = 1; node <= 3; node++) {
        weft_peers_close(peer[node]);
    }
    return 0;
}

#define PEERS_TEST(name) TEST_WITH(name, open_peers, close_peers)

static inline void say(unsigned from, unsigned to, const char *text)
{
    assert_ok(from, weft_peers_send_to(peer[from], to, text, strlen(text)));
}

static inline struct weft_message expect(unsigned at, enum weft_message_kind kind, unsigned from)
{
    struct weft_message message;

    assert_ok(at, weft_peers_recv(peer[at], &message));
    assert_int_equal(message.kind, kind);
    assert_int_equal(message.from, from);
    return message;
}

static inline void expect_text(unsigned at, unsigned from, const char *text)
{
    struct weft_record record = expect(at, WEFT_MESSAGE_RECORD, from).record;

    assert_int_equal(record.size, strlen(text));
    assert_memory_equal(record.data, text, record.size);
}
