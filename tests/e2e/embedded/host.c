/* A node works whatever state its program has given the process. */
#include "tests/e2e/embedded/fixture.h"

#include <fcntl.h>
#include <locale.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>

#define KEY "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define LOOPBACK "gossip.bind=127.0.0.1:0", "shuffle.bind=127.0.0.1:0"

enum {
    OWNER = 45681,
    STRANGER = 45682,
    NOBODY = 65534,
};

/* Runs a function in a child, because it changes the process for good. cmocka's failures abort. */
static void run_in_child(void (*function)(void))
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        assert_int_equal(setenv("CMOCKA_TEST_ABORT", "1", 1), 0);
        (void)alarm(LIMIT_MS / 1000);
        function();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

static void greet(const struct weft_embedded *from, const struct weft_embedded *to)
{
    struct weft_peers *ends[] = {open_stage(from, "greetings"), open_stage(to, "greetings")};

    await_peers(ends[0], 2);
    say(ends[0], to, "hello");
    expect_text(ends[1], "hello");
    weft_peers_close(ends[0]);
    weft_peers_close(ends[1]);
}

static const char *ask(struct weft_node *client, const char *request)
{
    const char *answer = weft_node_call(client, request);

    assert_non_null(answer);
    return answer;
}

/* --- the locale --- */

/* $LOCPATH contains this locale. */
TEST(numbers_have_a_point_although_the_program_writes_a_comma)
{
    struct weft_embedded *nodes[2];
    struct weft_node *client;
    struct weft_peers *peers;
    char text[16];

#ifndef __GLIBC__
    skip(); /* musl always writes a point. */
#endif
    assert_non_null(setlocale(LC_ALL, "de_DE"));
    nodes[0] = start(NULL, "gossip.phi=99.5");
    nodes[1] = start(nodes[0], NULL);
    client = weft_node_open(weft_embedded_path(nodes[0]));
    peers = open_stage(nodes[0], "visits");
    greet(nodes[0], nodes[1]);
    assert_contains(ask(client, "{\"cmd\":\"members\"}"), "\"phi\":");
    assert_null(strstr(ask(client, "{\"cmd\":\"members\"}"), "\"phi\":0,"));
    await_peers(peers, 1);
    (void)snprintf(text, sizeof(text), "%.1f", 0.5);
    assert_string_equal(text, "0,5");
    weft_peers_close(peers);
    weft_node_close(client);
    weft_embedded_stop(nodes[0]);
    weft_embedded_stop(nodes[1]);
    assert_non_null(setlocale(LC_ALL, "C"));
}

/* --- the standard streams --- */

static void start_without_streams(void)
{
    struct weft_embedded *node;

    assert_int_equal(close(STDIN_FILENO) | close(STDOUT_FILENO) | close(STDERR_FILENO), 0);
    node = start(NULL, NULL);
    for (int fd = 0; fd <= STDERR_FILENO; fd++) {
        assert_true(write(fd, "12345678", 8) == -1 && errno == EBADF);
    }
    weft_embedded_stop(node);
}

TEST(closed_streams_stay_unusable)
{
    run_in_child(start_without_streams);
}

/* --- the log --- */

struct slow_log {
    atomic_bool must_block;
    atomic_bool is_blocked;
    sem_t released;
};

static void log_slowly(void *context, enum weft_log_level level, const char *message)
{
    struct slow_log *log = context;

    if (atomic_exchange(&log->must_block, false)) {
        log->is_blocked = true;
        (void)sem_wait(&log->released);
    }
}

TEST(node_meets_another_while_its_log_function_blocks)
{
    const char *const settings[] = {LOOPBACK, "gossip.interval=50ms", "gossip.phi=100", NULL};
    struct slow_log log = {.must_block = false};
    struct weft_embedded *nodes[2];
    struct weft_node *client;

    assert_int_equal(sem_init(&log.released, 0, 0), 0);
    nodes[0] = weft_embedded_start_with(NULL, settings, log_slowly, &log);
    log.must_block = true;
    nodes[1] = start(nodes[0], NULL);
    await(log.is_blocked);
    client = weft_node_open(weft_embedded_path(nodes[0]));
    assert_contains(ask(client, "{\"cmd\":\"info\"}"), "\"generation\"");
    greet(nodes[1], nodes[0]);
    assert_int_equal(sem_post(&log.released), 0);
    weft_node_close(client);
    weft_embedded_stop(nodes[0]);
    weft_embedded_stop(nodes[1]);
}

/* --- signal handlers --- */

static struct weft_embedded *interrupted_node;

static void stop_and_exit(int number)
{
    /* NOLINTNEXTLINE(bugprone-signal-handler): POSIX forbids this, but programs do it. */
    weft_embedded_stop(interrupted_node);
    _exit(0);
}

static void *interrupt_later(void *thread)
{
    (void)poll(NULL, 0, 200);
    (void)pthread_kill(*(pthread_t *)thread, SIGTERM);
    return NULL;
}

/* A stop that waited for the open handle would outlast the alarm. */
static void stop_during_a_receive(void)
{
    pthread_t self = pthread_self();
    struct weft_message message;
    struct weft_peers *peers;
    pthread_t thread;

    interrupted_node = start(NULL, NULL);
    peers = open_stage(interrupted_node, "idle");
    await_peers(peers, 1);
    (void)signal(SIGTERM, stop_and_exit);
    (void)alarm(7);
    assert_int_equal(pthread_create(&thread, NULL, interrupt_later, &self), 0);
    (void)weft_peers_recv(peers, &message);
    fail();
}

TEST(stop_inside_a_call_returns_at_once)
{
    run_in_child(stop_during_a_receive);
}

/* --- settings --- */

TEST(node_ignores_the_socket_of_the_machine_and_any_other_environment)
{
    const char *const settings[] = {LOOPBACK, "log.level=error", NULL};
    char *const environment[] = {"WEFT_NODE_ID=8", NULL};
    struct weft_embedded *node;

    assert_int_equal(setenv("WEFT_NODE_SOCKET", "machine.sock", 1), 0);
    assert_int_equal(setenv("WEFT_NODE_ID", "7", 1), 0);
    node = start(NULL, NULL);
    assert_int_equal(weft_embedded_id(node), 7);
    assert_int_equal(access("machine.sock", F_OK), -1);
    weft_embedded_stop(node);

    assert_int_equal(setenv("WEFT_CONFIG", "missing.ini", 1), 0);
    node = weft_embedded_start_from(
            &(struct weft_embedded_options){.settings = settings, .environment = environment});
    assert_int_equal(weft_embedded_id(node), 8);
    weft_embedded_stop(node);
    assert_int_equal(
            unsetenv("WEFT_NODE_SOCKET") | unsetenv("WEFT_NODE_ID") | unsetenv("WEFT_CONFIG"), 0);
}

static struct weft_embedded *start_with_key(const char *key)
{
    const char *const settings[] = {"gossip.bind=0.0.0.0:0", "shuffle.bind=0.0.0.0:0",
            "gossip.interval=50ms", "gossip.phi=100", "log.level=error", NULL};

    return weft_embedded_start_from(
            &(struct weft_embedded_options){.settings = settings, .key = key});
}

TEST(key_as_a_value_equals_its_file_and_the_addresses_can_be_used)
{
    struct weft_embedded *node = start_with_key(KEY "\n");
    int fd = open("value.key", O_WRONLY | O_CREAT, 0600);
    struct weft_embedded *other;

    assert_true(write(fd, KEY, strlen(KEY)) == strlen(KEY) && close(fd) == 0);
    assert_null(weft_embedded_error(node));
    assert_null(strstr(weft_embedded_gossip_address(node), "0.0.0.0"));
    assert_null(strstr(weft_embedded_shuffle_address(node), "0.0.0.0"));
    other = start(node, "security.key_file=value.key");
    greet(other, node);
    weft_embedded_stop(other);
    weft_embedded_stop(node);
}

TEST(wrong_key_is_refused_without_being_printed)
{
    const char *const keys[] = {"", (KEY "0"), ("x" KEY)};

    for (size_t i = 0; i < sizeof(keys) / sizeof(*keys); i++) {
        struct weft_embedded *node = start_with_key(keys[i]);

        assert_contains(weft_embedded_error(node), "the key that the program has passed");
        assert_null(strstr(weft_embedded_error(node), "89abcdef"));
        assert_int_equal(errno, EINVAL);
        weft_embedded_stop(node);
    }
}

/* --- other users --- */

static void become(uid_t user)
{
    assert_int_equal(setgid(user) | setuid(user), 0);
}

static void start_with_each_limit_of_threads(void)
{
    struct weft_embedded *node = NULL;
    rlim_t limit = 0;

    assert_int_equal(mkdir("limited", 0700) | chown("limited", OWNER, OWNER), 0);
    assert_int_equal(chdir("limited"), 0);
    become(OWNER);
    do {
        weft_embedded_stop(node);
        assert_int_equal(setrlimit(RLIMIT_NPROC, &(struct rlimit){++limit, 100}), 0);
        node = try_start(NULL, "node.data_dir=data", "node.socket=/proc/self/cwd/socket");
    } while (weft_embedded_error(node) != NULL && errno == ENOMEM);
    assert_null(weft_embedded_error(node));
    assert_in_range(limit, 4, 8);
    weft_embedded_stop(node);
}

TEST(lack_of_threads_is_reported)
{
    run_in_child(start_with_each_limit_of_threads);
}

static char abstract_path[200];

static void expect_to_be_refused(void)
{
    struct weft_node *client = weft_node_open(abstract_path);

    become(STRANGER);
    assert_null(weft_node_call(client, "{\"cmd\":\"info\"}"));
}

/* The socket is made by root, and so belongs to another user than the one in its name. */
static void expect_impostor_to_be_refused(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(abstract_path));
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    struct weft_node *client = weft_node_open(abstract_path);

    memcpy(address.sun_path + 1, abstract_path + 1, strlen(abstract_path + 1));
    assert_int_equal(bind(fd, (struct sockaddr *)&address, size) | listen(fd, 8), 0);
    assert_null(weft_node_call(client, "{\"cmd\":\"info\"}"));
    assert_contains(weft_node_error(client), "no node answers");
}

static void observe(const char *path)
{
    struct weft_node *client = weft_node_open(path);
    struct weft_health health;
    struct weft_member member;
    const char *metrics;

    weft_node_set_timeout(client, LIMIT_MS);
    assert_int_equal(weft_node_health(client, NULL, &health), WEFT_OK);
    assert_true(health.is_healthy && !health.is_alone);
    assert_int_equal(weft_node_health(client, "absent", &health), WEFT_OK);
    assert_false(health.is_healthy);
    assert_contains(health.reason, "no program");
    assert_int_equal(weft_node_metrics(client, &metrics), WEFT_OK);
    assert_contains(metrics, "\nweft_node_healthy 1\n");
    assert_int_equal(weft_node_watch_members(client), WEFT_OK);
    do {
        assert_int_equal(weft_node_next_member(client, &member), WEFT_OK);
    } while (member.is_self);
    weft_node_close(client);
}

/* The reason for an abort travels on a second connection to the node. */
static void abort_a_group(struct weft_embedded *const nodes[static 2])
{
    struct weft_group *members[2];

    assert_int_equal(setenv("WEFT_JOB", "without /proc", 1), 0);
    for (size_t i = 0; i < 2; i++) {
        members[i] = weft_group_open(weft_embedded_path(nodes[i]), "pair", 2, NULL, NULL);
        weft_group_set_timeout(members[i], LIMIT_MS);
    }
    assert_int_equal(weft_group_join(members[0]) | weft_group_join(members[1]), WEFT_OK);
    weft_group_abort(members[0], "the loom is broken");
    assert_int_equal(weft_group_barrier(members[1], 1), WEFT_ERROR);
    assert_contains(weft_group_error(members[1]), "the loom is broken");
    weft_group_close(members[0]);
    weft_group_close(members[1]);
}

static void start_in_an_empty_root(void)
{
    struct weft_embedded *nodes[2];
    struct weft_node *client;
    int path[2];

    assert_int_equal(mkdir("empty", 0555) | chroot("empty") | chdir("/") | pipe(path), 0);
    if (fork() != 0) {
        int status;

        assert_true(read(path[0], abstract_path, sizeof(abstract_path)) > 0);
        client = weft_node_open(abstract_path);
        assert_contains(ask(client, "{\"cmd\":\"info\"}"), "\"generation\"");
        run_in_child(expect_to_be_refused);
        (void)ask(client, "{\"cmd\":\"leave\"}");
        assert_true(wait(&status) > 0 && status == 0);
        expect_impostor_to_be_refused();
        return;
    }
    become(OWNER);
    assert_contains(weft_embedded_error(try_start(NULL, "node.socket_group=5", NULL)), "/tmp/weft");
    nodes[0] = start(NULL, NULL);
    nodes[1] = start(nodes[0], NULL);
    greet(nodes[0], nodes[1]);
    assert_int_equal(weft_embedded_path(nodes[0])[0], '@');
    observe(weft_embedded_path(nodes[0]));
    abort_a_group(nodes);
    assert_true(dprintf(path[1], "%s", weft_embedded_path(nodes[0])) > 0);
    await(weft_embedded_error(nodes[0]) != NULL);
}

static void ask_as_nobody(void)
{
    assert_null(weft_node_call(weft_node_open(abstract_path), "{\"cmd\":\"info\"}"));
}

/* Without /proc, the node cannot tell the user nobody from the users outside a user namespace. */
static void start_as_nobody(void)
{
    struct weft_embedded *node;

    assert_int_equal(mkdir("bare", 0555) | chroot("bare") | chdir("/"), 0);
    become(NOBODY);
    node = start(NULL, NULL);
    (void)snprintf(abstract_path, sizeof(abstract_path), "%s", weft_embedded_path(node));
    assert_contains(ask(weft_node_open(abstract_path), "{\"cmd\":\"info\"}"), "\"generation\"");
    run_in_child(ask_as_nobody);
}

TEST(node_of_nobody_in_an_empty_root_admits_only_its_own_process)
{
    run_in_child(start_as_nobody);
}

TEST(node_in_an_empty_root_admits_only_its_user_and_root)
{
    run_in_child(start_in_an_empty_root);
}
