/* How quickly the news of busy programs spreads, and how much gossip it causes. */
#include "base/macros.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"

TEST_SET(extended);

enum {
    INTERVAL_MS = 500,
    PROMPT_MS = 10, /* No regular round can explain what happens within this time. */
    NODES_MAX = 100,
    VALUE_BYTES_MAX = 8000,
};

static struct world *begin_cluster(size_t nodes, double loss)
{
    struct world *w = world_open(
            &(struct world_options){.nodes = nodes, .seed = nodes, .link = {.delay_us = 200}});

    assert_true(world_within(w, world_agrees, 0, 20 * INTERVAL_MS));
    world_run_intervals(w, 4);
    world_set_links(w, &(struct world_link){.delay_us = 200, .loss = loss});
    return w;
}

static bool all_have(struct world *w, uint64_t owner, const char *key, const char *part)
{
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        const char *value = world_get(w, node, owner, key);

        if (value == NULL || strstr(value, part) == NULL) {
            return false;
        }
    }
    return true;
}

static uint64_t wait_for_all(struct world *w, uint64_t owner, const char *key, const char *part)
{
    uint64_t began_ms = world_now_ms(w);

    while (!all_have(w, owner, key, part)) {
        assert_true(world_now_ms(w) < began_ms + 10 * INTERVAL_MS);
        world_run(w, 1);
    }
    return world_now_ms(w) - began_ms;
}

/* Sends a request through the connection of an earlier one, as a library does. */
static void request(struct world *w, size_t program, const char *json)
{
    const struct shuffle_wire_call call = {.id = 1, .json = bytes_text(json)};
    struct world_program *p = world_program(w, program);

    world_bytes_drop(&p->from_node, byte_queue_size(&p->from_node));
    world_put(w, p, SHUFFLE_TAG_CALL, &call);
}

static size_t connect_to(struct world *w, uint64_t node)
{
    size_t program = world_call(w, node, "{\"cmd\":\"kv_ls\",\"prefix\":\"none\"}");

    world_hang_program(w, program, true); /* The test reads the answers. */
    return program;
}

/* The value is followed by `padding` random letters. */
static void set(struct world *w, size_t program, const char *value, size_t padding)
{
    char json[VALUE_BYTES_MAX + 100];
    size_t size = (size_t)sprintf(json, "{\"cmd\":\"kv_set\",\"key\":\"k\",\"value\":\"%s", value);

    for (size_t i = 0; i < padding; i++) {
        json[size++] = (char)('a' + prng_below(world_rng(w), 26));
    }
    memcpy(json + size, "\"}", 3);
    request(w, program, json);
}

/* Opens a new stage on the node, and closes the previous one unless `*sink` is SIZE_MAX. */
static void replace_stage(struct world *w, uint64_t node, size_t *sink, const char *stage)
{
    if (*sink != SIZE_MAX) {
        world_kill_program(w, *sink);
    }
    *sink = world_sink(w, &(struct world_sink_options){.node = node, .stage = stage});
}

/* --- KV entries --- */

TEST(occasional_writes_and_deletions_reach_all_members_at_once)
{
    struct world *w = begin_cluster(8, 0);
    size_t program = connect_to(w, 5);

    for (int i = 0; i < 30; i++) {
        set(w, program, "new", 0);
        assert_in_range(wait_for_all(w, 5, "k", "new"), 1, PROMPT_MS);
        world_run(w, 170);
        request(w, program, "{\"cmd\":\"kv_del\",\"key\":\"k\"}");
        world_run(w, PROMPT_MS);
        assert_null(world_get(w, 1, 5, "k"));
        world_run(w, 170);
    }
    world_free(w);
}

static void write_constantly(struct world *w, size_t program, size_t padding, uint64_t intervals)
{
    for (uint64_t ms = 0; ms < intervals * INTERVAL_MS; ms += 2) {
        char value[32];

        (void)snprintf(value, sizeof(value), "%" PRIu64, world_now_ms(w));
        set(w, program, value, padding);
        world_run(w, 2);
    }
}

TEST(constant_writer_causes_bounded_traffic_and_does_not_delay_stages)
{
    const struct {
        size_t nodes;
        size_t padding;
        uint64_t interval_bytes_max; /* What the writer's node may send in an interval. */
    } cases[] = {{3, 0, 16000}, {8, 0, 24000}, {3, VALUE_BYTES_MAX, 64000}};

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct world *w = begin_cluster(cases[i].nodes, 0);
        size_t program = connect_to(w, 2);
        size_t sink = SIZE_MAX;
        uint64_t before;

        write_constantly(w, program, cases[i].padding, 4); /* This uses up the burst. */
        before = world_traffic(w, 2).bytes;
        write_constantly(w, program, cases[i].padding, 4);
        assert_in_range((world_traffic(w, 2).bytes - before) / 4, 1, cases[i].interval_bytes_max);
        replace_stage(w, 2, &sink, "query");
        assert_in_range(wait_for_all(w, 2, "weft:sinks", "query"), 1, PROMPT_MS);
        world_free(w);
    }
}

TEST(last_entry_of_a_constant_writer_does_not_wait_for_a_regular_round)
{
    struct world *w = begin_cluster(3, 0);
    size_t program = connect_to(w, 2);

    write_constantly(w, program, 0, 4);
    for (int i = 0; i < 5; i++) {
        write_constantly(w, program, 0, 1);
        set(w, program, "last", 0);
        assert_in_range(wait_for_all(w, 2, "k", "last"), 1, INTERVAL_MS / 8);
    }
    world_free(w);
}

TEST(writer_beside_a_silent_member_leaves_tokens_for_stages)
{
    struct world *w = begin_cluster(4, 0);
    struct gossip_early *early = &world_node(w, 2)->gossip.early;
    size_t program = connect_to(w, 2);

    early->tokens = GOSSIP_EARLY_BURST_SYNS / 2 + 50;
    world_apply(w, 3, WORLD_PAUSE);
    write_constantly(w, program, 0, 3);
    assert_in_range(
            early->tokens, GOSSIP_EARLY_BURST_SYNS / 2 - 10, GOSSIP_EARLY_BURST_SYNS / 2 + 20);
    world_free(w);
}

/* --- a stage for each query --- */

TEST(news_of_the_five_hundredth_stage_is_as_quick_as_the_first)
{
    struct world *w = begin_cluster(4, 0);
    size_t sink = SIZE_MAX;
    char stage[32];

    for (int i = 0; i < 500; i++) {
        (void)snprintf(stage, sizeof(stage), "query-%d", i);
        replace_stage(w, 2, &sink, stage);
        assert_in_range(wait_for_all(w, 2, "weft:sinks", stage), 1, 2);
    }
    world_free(w);
}

/* Every node replaces its stage and writes an entry once in `period_ms`. Returns how many
 * datagrams a node sends in an interval. */
static uint64_t churn(struct world *w, uint64_t period_ms, uint64_t intervals)
{
    size_t nodes = w->options.nodes;
    size_t programs[NODES_MAX + 1];
    size_t sinks[NODES_MAX + 1];
    uint64_t before = world_traffic(w, 0).packets;
    char stage[32];

    for (uint64_t node = 1; node <= nodes; node++) {
        programs[node] = connect_to(w, node);
        sinks[node] = SIZE_MAX;
    }
    for (uint64_t ms = 0; ms < intervals * INTERVAL_MS; ms += period_ms) {
        (void)snprintf(stage, sizeof(stage), "query-%" PRIu64, ms);
        for (uint64_t node = 1; node <= nodes; node++) {
            replace_stage(w, node, &sinks[node], stage);
            set(w, programs[node], stage, 0);
        }
        world_run(w, period_ms);
    }
    before = world_traffic(w, 0).packets - before;
    for (uint64_t node = 1; node <= nodes; node++) {
        (void)wait_for_all(w, node, "weft:sinks", stage);
    }
    assert_int_equal(world_false_deaths(w), 0);
    return before / nodes / intervals;
}

/* An exchange needs several datagrams, because every member has news. Without loss, a small cluster
 * may use two rounds for each change. Otherwise the token bucket limits the exchanges. */
TEST(nodes_that_all_replace_stages_cause_bounded_traffic)
{
    const struct {
        size_t nodes;
        double loss;
        uint64_t datagrams_max;
    } cases[] = {{16, 0, 1000}, {16, 0.3, 200}, {NODES_MAX, 0, 200}, {NODES_MAX, 0.3, 200}};

    for (size_t i = 0; i < abridged(2, COUNT_OF(cases)); i++) {
        struct world *w = begin_cluster(cases[i].nodes, cases[i].loss);
        uint64_t datagrams;

        for (uint64_t node = 1; node <= cases[i].nodes; node++) {
            /* Begin as if the load had already used up the burst. */
            world_node(w, node)->gossip.early.tokens = GOSSIP_EARLY_REFILL_SYNS;
        }
        datagrams = churn(w, 50, 4);
        assert_in_range(datagrams, 1, cases[i].datagrams_max);
        world_free(w);
    }
}
