/* What is special about the members of groups that reach their nodes by function calls. */
#include "tests/e2e/embedded/fixture.h"

#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "base/macros.h"

enum {
    RECORD_MAX = 60000,
    HELD_MS = 100, /* A send that waits for this long is considered to be held back. */
    AHEAD_MAX_BYTES = 8 << 20,
};

enum way {
    BY_CALLS,
    BY_SOCKET,
};

/* The first member has the rank 0. */
struct pair {
    struct weft_group *members[2];
    size_t received; /* The number of records that both have received. */
};

static struct weft_embedded *nodes[2];

static int start_nodes(void **state)
{
    nodes[0] = start(NULL, "node.id=1");
    nodes[1] = start(nodes[0], "node.id=2");
    return 0;
}

static int stop_nodes(void **state)
{
    weft_embedded_stop(nodes[0]);
    weft_embedded_stop(nodes[1]);
    return 0;
}

static int count_record(void *pair, uint32_t from, const struct weft_record *record)
{
    ((struct pair *)pair)->received++;
    return 0;
}

static bool has_socket(const struct weft_group *member)
{
    struct stat file;

    assert_int_equal(fstat(weft_group_poll(member).fd, &file), 0);
    return S_ISSOCK(file.st_mode);
}

/* Another spelling of a node's path leads to its socket. */
static void open_pair(struct pair *pair, enum way first, enum way second)
{
    static unsigned count;
    char name[32];

    (void)snprintf(name, sizeof(name), "pair%u", count++);
    pair->received = 0;
    for (size_t i = 0; i < 2; i++) {
        enum way way = i == 0 ? first : second;
        char path[200];

        (void)snprintf(path, sizeof(path), "%s%s", way == BY_SOCKET ? "/" : "",
                weft_embedded_path(nodes[i]));
        pair->members[i] = weft_group_open(path, name, 2, count_record, pair);
        weft_group_set_timeout(pair->members[i], LIMIT_MS);
        assert_int_equal(has_socket(pair->members[i]), way == BY_SOCKET);
    }
    assert_int_equal(weft_group_join(pair->members[0]), WEFT_OK);
    assert_int_equal(weft_group_join(pair->members[1]), WEFT_OK);
}

static void close_pair(const struct pair *pair)
{
    weft_group_close(pair->members[0]);
    weft_group_close(pair->members[1]);
}

/* Sends to the second member until `count` records are sent or a send times out, and returns the
 * number of records that were sent. */
static size_t send_records(const struct pair *pair, size_t size, size_t count, int timeout_ms)
{
    static const char record[RECORD_MAX];
    size_t sent = 0;

    weft_group_set_timeout(pair->members[0], timeout_ms);
    while (sent < count && weft_group_send_to(pair->members[0], 1, record, size) == WEFT_OK) {
        sent++;
    }
    return sent;
}

static void await_event(const struct weft_group *member)
{
    struct weft_poll what = weft_group_poll(member);

    assert_int_equal(poll(&(struct pollfd){what.fd, what.events, 0}, 1, LIMIT_MS), 1);
}

/* Only the second member makes calls. */
static void receive_records(const struct pair *pair, size_t count)
{
    while (pair->received < count) {
        await_event(pair->members[1]);
        assert_int_equal(weft_group_advance(pair->members[1]), WEFT_OK);
    }
}

/* On a busy machine, the sockets may seem to hold less than they do, but never more. */
static void check_lead(size_t size)
{
    static const enum way ways[][2] = {
            {BY_CALLS, BY_CALLS}, {BY_CALLS, BY_SOCKET}, {BY_SOCKET, BY_CALLS}};
    const size_t count_max = AHEAD_MAX_BYTES / size;
    struct pair pair;
    size_t count;

    open_pair(&pair, BY_SOCKET, BY_SOCKET);
    count = send_records(&pair, size, count_max, HELD_MS);
    close_pair(&pair);
    for (size_t i = 0; i < COUNT_OF(ways); i++) {
        open_pair(&pair, ways[i][0], ways[i][1]);
        assert_int_equal(send_records(&pair, size, count, LIMIT_MS), count);
        assert_in_range(count + send_records(&pair, size, count_max, HELD_MS), count, count_max);
        close_pair(&pair);
    }
}

TEST_WITH(sender_may_be_as_far_ahead_as_with_sockets, start_nodes, stop_nodes)
{
    check_lead(16);
    check_lead(RECORD_MAX);
}

/* The last five records may be in the library, and leave only in its next call. */
TEST_WITH(records_that_were_held_back_leave_while_their_sender_computes, start_nodes, stop_nodes)
{
    struct pair pair;
    size_t count;

    open_pair(&pair, BY_CALLS, BY_CALLS);
    count = send_records(&pair, RECORD_MAX, 50, LIMIT_MS);
    assert_int_equal(count, 50);
    count += send_records(&pair, RECORD_MAX, AHEAD_MAX_BYTES / RECORD_MAX, HELD_MS);
    receive_records(&pair, count - 5);
    close_pair(&pair);
}

TEST_WITH(edge_triggered_loop_drives_both_members, start_nodes, stop_nodes)
{
    int epoll_fd = epoll_create1(0);
    uint64_t passed[2] = {0, 0};
    struct pair pair;

    open_pair(&pair, BY_CALLS, BY_CALLS);
    for (uint32_t i = 0; i < 2; i++) {
        struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.u32 = i};
        int fd = weft_group_poll(pair.members[i]).fd;

        assert_int_equal(epoll_ctl(epoll_fd, EPOLL_CTL_ADD, fd, &event), 0);
    }
    assert_int_equal(send_records(&pair, RECORD_MAX, 40, LIMIT_MS), 40);
    for (uint32_t i = 0, turn = 0; passed[0] < 200 || passed[1] < 200; turn++) {
        struct epoll_event event = {.data.u32 = turn};

        assert_true(turn < 2 || epoll_wait(epoll_fd, &event, 1, LIMIT_MS) == 1);
        i = event.data.u32;
        weft_group_set_timeout(pair.members[i], 0);
        while (passed[i] < 200 && weft_group_barrier(pair.members[i], passed[i]) == WEFT_OK) {
            passed[i]++;
        }
        assert_true(weft_group_poll(pair.members[i]).fd >= 0);
    }
    assert_int_equal(pair.received, 40);
    close_pair(&pair);
    assert_int_equal(close(epoll_fd), 0);
}

TEST_WITH(default_path_leads_to_the_embedded_node, start_nodes, stop_nodes)
{
    struct weft_group *member;

    assert_int_equal(setenv("WEFT_NODE_SOCKET", weft_embedded_path(nodes[0]), 1), 0);
    member = weft_group_open(NULL, "alone", 1, NULL, NULL);
    assert_int_equal(unsetenv("WEFT_NODE_SOCKET"), 0);
    assert_false(has_socket(member));
    assert_int_equal(weft_embedded_count_peers(nodes[0]), 0);
    assert_int_equal(weft_group_finish(member), WEFT_OK);
    weft_group_close(member);
}

TEST_WITH(forked_child_neither_uses_nor_disturbs_the_member, start_nodes, stop_nodes)
{
    struct pair pair;
    pid_t child;
    int status;

    open_pair(&pair, BY_CALLS, BY_CALLS);
    assert_int_equal(send_records(&pair, 16, 1, LIMIT_MS), 1);
    child = fork();
    if (child == 0) {
        int rc;

        (void)weft_group_poll(pair.members[0]);
        rc = weft_group_advance(pair.members[0]);
        weft_group_shut_down(pair.members[1]);
        close_pair(&pair);
        _exit(rc == WEFT_ERROR ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(weft_group_advance(pair.members[0]), WEFT_OK);
    receive_records(&pair, 1);
    close_pair(&pair);
}

TEST_WITH(shutting_down_ends_a_wait_and_fails_the_other_member, start_nodes, stop_nodes)
{
    for (enum way way = BY_CALLS; way <= BY_SOCKET; way++) {
        struct pair pair;
        struct pollfd input = {.events = POLLIN};

        open_pair(&pair, way, BY_CALLS);
        input.fd = weft_group_poll(pair.members[0]).fd;
        weft_group_shut_down(pair.members[0]);
        assert_int_equal(poll(&input, 1, 0), 1);
        assert_int_equal(weft_group_barrier(pair.members[0], 1), WEFT_ERROR);
        assert_int_equal(weft_group_barrier(pair.members[1], 1), WEFT_ERROR);
        assert_non_null(strstr(weft_group_error(pair.members[1]), "was lost"));
        close_pair(&pair);
    }
}

TEST(member_outlives_its_node)
{
    struct weft_embedded *node = start(NULL, NULL);
    struct weft_group *member = weft_group_open(weft_embedded_path(node), "alone", 1, NULL, NULL);

    assert_int_equal(weft_group_join(member), WEFT_OK);
    assert_false(has_socket(member));
    weft_embedded_stop_now(node);
    await_event(member);
    assert_int_equal(weft_group_barrier(member, 1), WEFT_ERROR);
    weft_group_close(member);
}
