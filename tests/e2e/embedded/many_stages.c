/* One of several processes, whose embedded nodes all send to each other in many stages.
 *
 * The variables NODES and STAGES give their numbers, and SEED and BIND the addresses for gossip. */
#include "tests/e2e/embedded/fixture.h"

#include <stdlib.h>
#include <sys/resource.h>

enum {
    NODES_MAX = 16,
    ROUNDS = 2,
};

static size_t number_in(const char *variable)
{
    const char *text = getenv(variable);

    assert_non_null(text);
    return text == NULL ? 0 : strtoul(text, NULL, 10);
}

static struct weft_embedded *join(void)
{
    char seed[100];
    char bind[100];
    struct weft_embedded *node;

    (void)snprintf(seed, sizeof(seed), "cluster.seed=%s", getenv("SEED"));
    (void)snprintf(bind, sizeof(bind), "gossip.bind=%s", getenv("BIND"));
    node = weft_embedded_start(NULL,
            (const char *[]){seed, bind, "shuffle.bind=127.0.0.1:0", "gossip.phi=100",
                    "gossip.min_mean=1s", "shuffle.connect_timeout=30s", "log.level=warn", NULL});
    assert_null(weft_embedded_error(node));
    return node;
}

/* Each handle needs two descriptors. */
static void raise_limit_on_files(void)
{
    struct rlimit files;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = files.rlim_max;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
}

static void send_to_all(struct weft_peers *stage, size_t nodes, uint64_t number)
{
    uint64_t ids[NODES_MAX];
    size_t count;

    assert_ok(stage, weft_peers_list(stage, nodes, ids, NODES_MAX, &count));
    assert_int_equal(count, nodes);
    for (size_t i = 0; i < count; i++) {
        assert_ok(stage, weft_peers_send_to(stage, ids[i], &number, sizeof(number)));
    }
}

static void receive_from_all(struct weft_peers *stage, size_t nodes, uint64_t number)
{
    uint64_t senders[NODES_MAX];

    for (size_t i = 0; i < nodes; i++) {
        struct weft_message message;

        assert_ok(stage, weft_peers_recv(stage, &message));
        assert_int_equal(message.kind, WEFT_MESSAGE_RECORD);
        assert_int_equal(message.record.size, sizeof(number));
        assert_memory_equal(message.record.data, &number, sizeof(number));
        senders[i] = message.from;
        for (size_t k = 0; k < i; k++) {
            assert_int_not_equal(senders[k], senders[i]);
        }
    }
}

/* Each stage carries one record from each peer to each in every round. A peer begins a round only
 * when all have finished the previous one, so all streams are open at once. */
TEST(every_stage_connects_all_peers_at_the_same_time)
{
    size_t nodes = number_in("NODES");
    size_t count = number_in("STAGES");
    struct weft_peers **stages = calloc(count + ROUNDS, sizeof(struct weft_peers *));
    struct weft_embedded *node;

    raise_limit_on_files();
    node = join();
    for (size_t i = 0; i < count + ROUNDS; i++) {
        char name[32];

        (void)snprintf(name, sizeof(name), "query-%zu", i);
        stages[i] = open_stage(node, name);
    }
    for (size_t round = 0; round < ROUNDS; round++) {
        for (size_t i = 0; i < count; i++) {
            send_to_all(stages[i], nodes, round * count + i);
        }
        for (size_t i = 0; i < count; i++) {
            receive_from_all(stages[i], nodes, round * count + i);
        }
        send_to_all(stages[count + round], nodes, round);
        receive_from_all(stages[count + round], nodes, round);
    }
    for (size_t i = 0; i < count + ROUNDS; i++) {
        assert_ok(stages[i], weft_peers_flush(stages[i]));
    }
    /* The process waits until the test has seen that all others have their records too. */
    (void)printf("all records have arrived\n");
    (void)fflush(stdout);
    (void)getchar();
    for (size_t i = 0; i < count + ROUNDS; i++) {
        weft_peers_close(stages[i]);
    }
    weft_embedded_stop(node);
    free(stages);
}
