/* The threads and event loops of a program share the work of its nodes. */
#include "tests/e2e/embedded/fixture.h"

#include <limits.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <sys/epoll.h>
#include <ucontext.h>

#include "base/macros.h"

enum {
    PAIRS = 4,
    TRIPS = 300,
    PAINT = 0xa5,
};

static struct weft_embedded *nodes[2];

/* The two ends of one stage. */
struct pair {
    struct weft_peers *ends[2];
    bool has_loop;
};

/* A handle's task, and the edge-triggered event loop that serves it. */
struct looper {
    struct weft_peers *task;
    int epoll_fd;
    bool is_woken;
};

static int start_nodes(void **state)
{
    nodes[0] = start(NULL, NULL);
    nodes[1] = start(nodes[0], NULL);
    return 0;
}

static int stop_nodes(void **state)
{
    weft_embedded_stop(nodes[0]);
    weft_embedded_stop(nodes[1]);
    return 0;
}

#define NODES_TEST(name) TEST_WITH(name, start_nodes, stop_nodes)

static struct pair open_pair(int number)
{
    struct pair pair = {.has_loop = number % 2 == 1};
    char stage[32];

    (void)snprintf(stage, sizeof(stage), "stage%d", number);
    pair.ends[0] = open_stage(nodes[0], stage);
    pair.ends[1] = open_stage(nodes[1], stage);
    await_peers(pair.ends[0], 2);
    await_peers(pair.ends[1], 2);
    return pair;
}

static void close_pair(const struct pair *pair)
{
    weft_peers_close(pair->ends[0]);
    weft_peers_close(pair->ends[1]);
}

static void wake(void *looper)
{
    ((struct looper *)looper)->is_woken = true;
}

static void receive_in_loop(struct looper *l, struct weft_message *message)
{
    struct epoll_event event;
    int rc;

    while ((rc = weft_peers_recv(l->task, message)) == WEFT_PENDING) {
        for (l->is_woken = false; !l->is_woken; (void)weft_peers_serve(l->task)) {
            assert_int_equal(epoll_wait(l->epoll_fd, &event, 1, LIMIT_MS), 1);
        }
    }
    assert_ok(l->task, rc);
}

static void *answer(void *context)
{
    const struct pair *pair = context;
    struct weft_peers *peers = pair->ends[1];
    struct looper l = {weft_peers_open_task(peers, wake, &l), epoll_create1(0), false};
    struct epoll_event event = {.events = EPOLLIN | EPOLLET};
    struct weft_message m;

    if (pair->has_loop) {
        assert_int_equal(
                epoll_ctl(l.epoll_fd, EPOLL_CTL_ADD, weft_peers_serve(peers).fd, &event), 0);
    }
    for (int i = 0; i < TRIPS; i++) {
        if (pair->has_loop) {
            receive_in_loop(&l, &m);
        } else {
            assert_ok(peers, weft_peers_recv(peers, &m));
        }
        assert_ok(peers, weft_peers_send_to(peers, m.from, m.record.data, m.record.size));
    }
    weft_peers_close(l.task);
    assert_int_equal(close(l.epoll_fd), 0);
    return NULL;
}

/* The pauses let the node's own thread stand in now and then. */
static void *ask(void *context)
{
    const struct pair *pair = context;
    char text[32];

    for (int i = 0; i < TRIPS; i++) {
        (void)snprintf(text, sizeof(text), "%d", i);
        say(pair->ends[0], nodes[1], text);
        (void)poll(NULL, 0, i % 50 == 0 ? 4 : 0);
        expect_text(pair->ends[0], text);
    }
    return NULL;
}

NODES_TEST(threads_and_event_loops_of_several_handles_miss_no_message)
{
    struct pair pairs[PAIRS];
    pthread_t threads[PAIRS][2];

    for (int i = 0; i < PAIRS; i++) {
        pairs[i] = open_pair(i);
    }
    for (int i = 0; i < PAIRS; i++) {
        assert_int_equal(pthread_create(&threads[i][0], NULL, ask, &pairs[i]), 0);
        assert_int_equal(pthread_create(&threads[i][1], NULL, answer, &pairs[i]), 0);
    }
    for (int i = 0; i < PAIRS; i++) {
        assert_int_equal(pthread_join(threads[i][0], NULL) | pthread_join(threads[i][1], NULL), 0);
        close_pair(&pairs[i]);
    }
}

static void *use_new_stage(void *unused)
{
    struct pair pair = open_pair(0);

    say(pair.ends[0], nodes[1], "hello");
    expect_text(pair.ends[1], "hello");
    close_pair(&pair);
    return unused;
}

/* The node's largest frames alone exceed this stack. */
NODES_TEST(caller_may_have_a_small_stack)
{
    pthread_attr_t attributes;
    pthread_t thread;

    assert_int_equal(pthread_attr_init(&attributes), 0);
    assert_int_equal(pthread_attr_setstacksize(&attributes, MAX(64 << 10, PTHREAD_STACK_MIN)), 0);
    assert_int_equal(pthread_create(&thread, &attributes, use_new_stage, NULL), 0);
    assert_int_equal(pthread_join(thread, NULL) | pthread_attr_destroy(&attributes), 0);
}

/* musl has no coroutines, and the sanitizers enlarge every frame. */
#if defined(__GLIBC__) && !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
static ucontext_t coroutine;

static void run_coroutine(void)
{
    (void)use_new_stage(NULL);
}

static size_t count_used(const uint8_t *stack, size_t size)
{
    size_t unused = 0;

    while (stack[unused] == PAINT) {
        unused++;
    }
    return size - unused;
}

/* The first run lets the dynamic linker resolve its symbols, for which it needs a large frame. */
NODES_TEST(calls_of_peers_need_at_most_16_kib_of_the_stack)
{
    static uint8_t stack[1 << 20];
    ucontext_t caller;

    (void)use_new_stage(NULL);
    memset(stack, PAINT, sizeof(stack));
    assert_int_equal(getcontext(&coroutine), 0);
    coroutine.uc_stack = (stack_t){.ss_sp = stack, .ss_size = sizeof(stack)};
    coroutine.uc_link = &caller;
    makecontext(&coroutine, run_coroutine, 0);
    assert_int_equal(swapcontext(&caller, &coroutine), 0);
    assert_in_range(count_used(stack, sizeof(stack)), 1 << 10, 16 << 10);
}
#endif

static int64_t now_us(void)
{
    struct timespec now;

    assert_int_equal(clock_gettime(CLOCK_MONOTONIC, &now), 0);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* A request that waited for the stand-in could never take less than a millisecond. */
NODES_TEST(request_after_a_visit_does_not_wait_for_the_stand_in)
{
    struct pair pair = open_pair(0);
    struct weft_node *client = weft_node_open(weft_embedded_path(nodes[0]));
    struct weft_message message;
    struct weft_key entry;
    int quick = 0;

    for (int i = 0; i < 5000 && quick < 100; i++) {
        int64_t began_us = now_us();
        size_t count;

        assert_ok(pair.ends[0], weft_peers_drain(pair.ends[0], &message, 1, &count));
        assert_int_equal(weft_node_get(client, "missing", 0, &entry), WEFT_END);
        quick += now_us() - began_us < 1000;
    }
    assert_int_equal(quick, 100);
    weft_node_close(client);
    close_pair(&pair);
}

static uint64_t processor_ns(pthread_t thread)
{
    struct timespec used;
    clockid_t clock;

    assert_int_equal(pthread_getcpuclockid(thread, &clock), 0);
    assert_int_equal(clock_gettime(clock, &used), 0);
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static bool is_asleep(pthread_t thread)
{
    uint64_t before_ns = processor_ns(thread);

    (void)poll(NULL, 0, 10);
    return before_ns > 0 && processor_ns(thread) == before_ns;
}

static sem_t held;
static sem_t released;

static void hold(int number)
{
    (void)sem_post(&held);
    (void)sem_wait(&released);
}

static void *await_end(void *peers)
{
    expect_text(peers, "end");
    return NULL;
}

/* If the held thread still watched the node, each reply would wait for one of the node's timers. */
NODES_TEST(sleeper_that_is_held_up_delays_no_other_handle)
{
    struct pair idle = open_pair(0);
    struct pair busy = open_pair(2);
    pthread_t sleeper;
    pthread_t answerer;
    int quick = 0;

    assert_int_equal(sem_init(&held, 0, 0) | sem_init(&released, 0, 0), 0);
    assert_int_equal(sigaction(SIGUSR1, &(struct sigaction){.sa_handler = hold}, NULL), 0);
    assert_int_equal(pthread_create(&sleeper, NULL, await_end, idle.ends[0]), 0);
    assert_int_equal(pthread_create(&answerer, NULL, answer, &busy), 0);
    await(is_asleep(sleeper));
    assert_int_equal(pthread_kill(sleeper, SIGUSR1) | sem_wait(&held), 0);
    for (int i = 0; i < TRIPS; i++) {
        int64_t began_us = now_us();

        say(busy.ends[0], nodes[1], "ping");
        expect_text(busy.ends[0], "ping");
        quick += now_us() - began_us < 5000;
    }
    assert_in_range(quick, TRIPS / 10, TRIPS);
    assert_int_equal(sem_post(&released), 0);
    say(idle.ends[1], nodes[0], "end");
    assert_int_equal(pthread_join(sleeper, NULL) | pthread_join(answerer, NULL), 0);
    close_pair(&idle);
    close_pair(&busy);
}

NODES_TEST(handles_need_no_socket)
{
    struct pair first = open_pair(0);
    struct pair second;
    size_t descriptors;

    say(first.ends[0], nodes[1], "connect");
    expect_text(first.ends[1], "connect");
    say(first.ends[1], nodes[0], "connect");
    expect_text(first.ends[0], "connect");
    descriptors = DESCRIPTORS;
    second = open_pair(2);
    say(second.ends[0], nodes[1], "hello");
    expect_text(second.ends[1], "hello");
    await(DESCRIPTORS <= descriptors + 4); /* The node briefly opens others. */
    close_pair(&first);
    close_pair(&second);
}
