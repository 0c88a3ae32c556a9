/* Starting and stopping, and what a node must leave alone in its process. */
#include "tests/e2e/embedded/fixture.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>

static void expect_failure(struct weft_embedded *node, int kind, const char *text)
{
    struct weft_peers *peers = open_stage(node, "stage");
    uint64_t id;

    assert_contains(weft_embedded_error(node), text);
    assert_int_equal(errno, kind);
    assert_int_equal(weft_embedded_id(node), 0);
    assert_int_equal(weft_peers_id(peers, &id), WEFT_ERROR);
    weft_peers_close(peers);
    weft_embedded_stop(node);
}

static const char *write_file(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);

    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(close(fd), 0);
    return path;
}

/* Sends a record around a ring of three nodes. */
static void use_three_nodes(void)
{
    struct weft_embedded *nodes[3] = {NULL};
    struct weft_peers *peers[3];

    for (size_t i = 0; i < 3; i++) {
        nodes[i] = start(nodes[0], NULL);
        peers[i] = open_stage(nodes[i], "ring");
    }
    for (size_t i = 0; i < 3; i++) {
        await_peers(peers[i], 3);
        say(peers[i], nodes[(i + 1) % 3], "hello");
        expect_text(peers[(i + 1) % 3], "hello");
    }
    for (size_t i = 0; i < 3; i++) {
        weft_peers_close(peers[i]);
    }
    for (size_t i = 0; i < 3; i++) {
        weft_embedded_stop(nodes[i]);
    }
}

/* This test comes first, because libuv opens further descriptors for its first loop. */
TEST(lack_of_descriptors_is_reported)
{
    struct rlimit usual;
    bool has_started = false;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
    for (rlim_t count = 3; !has_started; count++) {
        struct weft_embedded *node;

        assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){count, usual.rlim_max}), 0);
        node = try_start(NULL, NULL, NULL);
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
        has_started = weft_embedded_error(node) == NULL;
        if (!has_started) {
            assert_int_equal(errno, ENOMEM);
            if (strstr(weft_embedded_error(node), strerror(EMFILE)) == NULL) {
                assert_contains(weft_embedded_error(node), "open files");
            }
        }
        weft_embedded_stop(node);
    }
}

TEST(mistakes_in_the_settings_are_all_reported)
{
    struct weft_embedded *node = try_start(NULL, "gossip.intervall=1s", "gossip.fanout=0");

    assert_contains(
            weft_embedded_error(node), "settings: gossip.intervall: there is no such setting");
    expect_failure(node, EINVAL, "\nsettings: gossip.fanout: ");
    expect_failure(try_start(NULL, "fanout", NULL), EINVAL, "settings: \"fanout\" must be ");
    expect_failure(weft_embedded_start("missing.ini", NULL), EINVAL, "missing.ini");
    expect_failure(try_start(NULL, "security.key_file=no.key", NULL), EINVAL, "\"no.key\" ");
    expect_failure(try_start(NULL, "gossip.bind=0.0.0.0:0", "security.insecure=no"), EINVAL,
            "open to the network");
    expect_failure(NULL, ENOMEM, "not enough memory");
}

TEST(port_socket_and_directory_of_another_node_are_refused)
{
    size_t descriptors = DESCRIPTORS;
    struct weft_embedded *node = start(NULL, "node.data_dir=data");
    char setting[200];

    (void)sprintf(setting, "gossip.bind=%s", weft_embedded_gossip_address(node));
    expect_failure(try_start(NULL, setting, NULL), EADDRINUSE, "gossip.bind: cannot listen on UDP");
    (void)sprintf(setting, "shuffle.bind=%s", weft_embedded_shuffle_address(node));
    expect_failure(try_start(NULL, setting, NULL), EADDRINUSE, "stop the program that uses this");
    (void)sprintf(setting, "node.socket=%s", weft_embedded_path(node));
    expect_failure(try_start(NULL, setting, NULL), EIO, "another node is already running");
    expect_failure(try_start(NULL, "node.data_dir=data", NULL), EIO, "in use by another node");
    weft_embedded_stop(node);
    assert_int_equal(DESCRIPTORS, descriptors);
}

TEST(strings_override_the_environment_which_overrides_the_file)
{
    const char *const settings[] = {"node.id=3", NULL};
    const char *file = write_file("weft.ini", "[node]\nid = 1\n[log]\nlevel = error\n"
                                              "[gossip]\nbind = 127.0.0.1:0\n"
                                              "[shuffle]\nbind = 127.0.0.1:0\n");
    struct weft_embedded *nodes[3];

    nodes[0] = weft_embedded_start(file, NULL);
    assert_int_equal(setenv("WEFT_NODE_ID", "2", 1) | setenv("WEFT_CONFIG", file, 1), 0);
    nodes[1] = weft_embedded_start(NULL, NULL);
    nodes[2] = weft_embedded_start(NULL, settings);
    assert_int_equal(unsetenv("WEFT_NODE_ID") | unsetenv("WEFT_CONFIG"), 0);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(weft_embedded_id(nodes[i]), i + 1);
        weft_embedded_stop(nodes[i]);
    }
}

TEST(relative_socket_survives_a_change_of_directory)
{
    struct weft_embedded *node = start(NULL, "node.socket=relative.sock");
    struct weft_node *client;

    assert_int_equal(mkdir("other", 0700) | chdir("other"), 0);
    client = weft_node_open(weft_embedded_path(node));
    assert_int_equal(weft_node_wait(client), WEFT_OK);
    weft_node_close(client);
    weft_embedded_stop(node);
    assert_int_equal(chdir(".."), 0);
    assert_int_equal(access("relative.sock", F_OK), -1);
}

static void collect(void *context, enum weft_log_level level, const char *message)
{
    (void)fprintf(context, "%d %s\n", (int)level, message);
}

TEST(log_function_receives_the_log_until_the_stop)
{
    const char *const settings[] = {"gossip.bind=127.0.0.1:0", "shuffle.bind=127.0.0.1:0", NULL};
    char *text;
    size_t size;
    FILE *log = open_memstream(&text, &size);

    weft_embedded_stop(weft_embedded_start_with(NULL, settings, collect, log));
    assert_int_equal(fclose(log), 0);
    assert_contains(text, "1 others reach this node at 127.0.0.1:");
    assert_contains(text, "\n1 draining: refusing new work\n");
    assert_null(strstr(text, "HTTP"));
    free(text);
}

TEST(handle_outlives_a_node_that_was_told_to_leave)
{
    struct weft_embedded *node = start(NULL, NULL);
    struct weft_node *client = weft_node_open(weft_embedded_path(node));
    struct weft_peers *peers = open_stage(node, "stage");
    struct weft_message message;

    await_peers(peers, 1);
    (void)weft_node_call(client, "{\"cmd\":\"leave\"}");
    weft_node_close(client);
    await(weft_embedded_error(node) != NULL);
    assert_int_equal(errno, ESHUTDOWN);
    weft_embedded_stop(node);
    assert_int_equal(weft_peers_recv(peers, &message), WEFT_ERROR);
    assert_int_equal(errno, ESHUTDOWN);
    weft_peers_close(peers);
}

TEST(forked_child_holds_neither_the_ports_nor_the_directory)
{
    struct weft_embedded *node = start(NULL, "node.data_dir=forked");
    char settings[3][100] = {"node.data_dir=forked"};
    int ready[2];
    char is_refused = 0;
    pid_t child;

    (void)sprintf(settings[1], "gossip.bind=%s", weft_embedded_gossip_address(node));
    (void)sprintf(settings[2], "shuffle.bind=%s", weft_embedded_shuffle_address(node));
    assert_int_equal(pipe(ready), 0);
    child = fork();
    if (child == 0) {
        is_refused = weft_embedded_error(node) != NULL ? 1 : 0;
        weft_embedded_stop(node);
        (void)!write(ready[1], &is_refused, 1);
        _exit(poll(NULL, 0, LIMIT_MS));
    }
    assert_true(read(ready[0], &is_refused, 1) == 1 && is_refused);
    assert_null(weft_embedded_error(node));
    weft_embedded_stop(node);
    node = weft_embedded_start(
            NULL, (const char *[]){settings[0], settings[1], settings[2], "log.level=error", NULL});
    assert_int_equal(kill(child, SIGKILL) | close(ready[0]) | close(ready[1]), 0);
    assert_int_equal(waitpid(child, NULL, 0), child);
    assert_null(weft_embedded_error(node));
    weft_embedded_stop(node);
}

struct process_state {
    void (*handlers[NSIG])(int);
    int is_blocked[NSIG];
    struct rlimit files;
    long is_dumpable;
};

static void describe_process(struct process_state *state)
{
    struct sigaction action;
    sigset_t mask;

    memset(state, 0, sizeof(*state));
    assert_int_equal(sigprocmask(SIG_BLOCK, NULL, &mask), 0);
    for (int i = 1; i < NSIG; i++) {
        state->handlers[i] = sigaction(i, NULL, &action) == 0 ? action.sa_handler : NULL;
        state->is_blocked[i] = sigismember(&mask, i);
    }
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &state->files), 0);
    state->is_dumpable = prctl(PR_GET_DUMPABLE);
}

TEST(signals_limits_and_core_dumps_stay_as_they_were)
{
    struct process_state before;
    struct process_state after;
    struct weft_embedded *node;

    write_file("weft.key", "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\n");
    describe_process(&before);
    before.files.rlim_cur = 500;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before.files), 0);
    node = start(NULL, "security.key_file=weft.key");
    describe_process(&after);
    assert_memory_equal(&before, &after, sizeof(before));
    weft_embedded_stop(node);
}

/* The key's bytes follow a rule, so that the test itself needs no copy of them.
 * ThreadSanitizer would make the search take minutes. */
__attribute__((no_sanitize("thread"))) static bool begins_key(const uint8_t *memory)
{
    size_t raw = 0;

    while (raw < 32 && memory[raw] == 7 * raw + 3) {
        raw++;
    }
    for (size_t i = 0; raw < 32 && i < 64; i++) {
        if (memory[i] != "0123456789abcdef"[((7 * (i / 2) + 3) >> (i % 2 == 0 ? 4 : 0)) & 15]) {
            return false;
        }
    }
    return true;
}

/* Counts the pages that have a copy of the key, and that a core file includes or excludes. */
static size_t count_keys(bool is_dumped)
{
    FILE *maps = fopen("/proc/self/smaps", "r");
    int memory = open("/proc/self/mem", O_RDONLY);
    unsigned long from = 0;
    unsigned long to = 0;
    size_t count = 0;
    char line[512];

    while (fgets(line, sizeof(line), maps) != NULL) {
        char *end;
        unsigned long number = strtoul(line, &end, 16);

        if (*end == '-') {
            from = number;
            to = strtoul(end + 1, NULL, 16);
        }
        if (strncmp(line, "VmFlags:", 8) != 0 || strstr(line, " wr") == NULL ||
                (strstr(line, " dd") == NULL) != is_dumped || to - from > 64 << 20) {
            continue;
        }
        for (; from < to; from += 4096) {
            uint8_t page[4096 + 64] = {0};
            size_t at = 0;

            (void)!pread(memory, page, sizeof(page), (off_t)from);
            while (at < 4096 && !begins_key(page + at)) {
                at++;
            }
            count += at < 4096;
        }
    }
    assert_int_equal(fclose(maps) | close(memory), 0);
    return count;
}

TEST(cluster_key_stays_out_of_core_files)
{
    int fd;
    struct weft_embedded *node;

#ifdef TESTS_ARE_EMULATED
    skip(); /* qemu ignores MADV_DONTDUMP. */
#endif
    fd = open("secret.key", O_WRONLY | O_CREAT, 0600);
    for (unsigned i = 0; i < 32; i++) {
        assert_int_equal(dprintf(fd, "%02x", 7 * i + 3), 2);
    }
    assert_int_equal(close(fd), 0);
    node = start(NULL, "security.key_file=secret.key");
    assert_int_equal(count_keys(true), 0);
    assert_int_not_equal(count_keys(false), 0);
    weft_embedded_stop(node);
}

/* $ROUNDS is the number of repetitions. The caches of malloc must be off, or they count as used. */
TEST(starts_and_stops_leak_no_memory_thread_or_descriptor)
{
    const char *rounds = getenv("ROUNDS");
    size_t descriptors;
    size_t threads = THREADS_OF_PROCESS;
    size_t bytes;

    use_three_nodes();
    descriptors = DESCRIPTORS;
    bytes = HEAP_BYTES;
    for (long i = rounds == NULL ? 5 : strtol(rounds, NULL, 10); i > 0; i--) {
        use_three_nodes();
    }
    assert_int_equal(DESCRIPTORS, descriptors);
    await(THREADS_OF_PROCESS <=
            threads); /* A thread stays listed for a moment after it has been joined. */
    assert_in_range(HEAP_BYTES, 0, bytes + (4 << 10));
}
