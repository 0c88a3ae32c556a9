/* The uplinks of simulated nodes: a shared bandwidth, a bounded queue, and the unsent limit. */
#include "shuffle/link/congestion.h"
#include "tests/sim/expect.h"

enum {
    BYTES_PER_S = 200000,
    QUEUE_US = 100000,
    RECORD_BYTES = 1000,
    SECONDS = 5,
    CAPACITY_RECORDS = SECONDS * BYTES_PER_S / RECORD_BYTES,
};

/* Node 1 sends one stage to node 2 and another to node 3. Programs 0 and 2 are the sinks. */
static struct world *open_full_uplink(void)
{
    static const char *const stages[] = {"second", "third"};
    struct world *w = agreed(&(struct world_options){
            .nodes = 3, .seed = 1, .uplink = {BYTES_PER_S, QUEUE_US}, .buffer_bytes = 4 << 20});

    for (uint64_t i = 0; i < 2; i++) {
        const struct world_source_options source = {
                .node = 1, .stage = stages[i], .sinks = 1, .record_bytes = RECORD_BYTES};

        (void)world_sink(w, &(struct world_sink_options){.node = 2 + i, .stage = stages[i]});
        (void)world_source(w, &source);
    }
    world_run(w, 4000);
    return w;
}

static uint64_t measure_percent_of_uplink(struct world *w, size_t sink)
{
    uint64_t before = world_program(w, sink)->taken;

    world_run(w, SECONDS * UINT64_C(1000));
    return 100 * (world_program(w, sink)->taken - before) / CAPACITY_RECORDS;
}

TEST(connections_share_the_uplink_until_one_is_cut)
{
    struct world *w = open_full_uplink();

    assert_in_range(measure_percent_of_uplink(w, 0), 40, 55);
    assert_in_range(measure_percent_of_uplink(w, 2), 40, 55);
    world_set_tcp_cut(w, 1, 3, true);
    assert_in_range(measure_percent_of_uplink(w, 0), 80, 105);
    world_free(w);
}

TEST(datagrams_wait_after_records_and_overflow_the_queue)
{
    struct world *w = open_full_uplink();
    size_t accepted = 0;
    uint64_t due_us;
    uint64_t again_us;

    for (size_t i = 0; i < 100; i++) {
        if (world_plan_delivery(w, 1, 2, 500, &due_us, &again_us)) {
            assert_in_range(due_us - w->now_us, QUEUE_US / 2, QUEUE_US + 1000);
            accepted++;
        }
    }
    assert_in_range(accepted, 1, 10);
    world_free(w);
}

TEST(slow_connection_gets_the_smallest_unsent_limit)
{
    struct world *w = open_full_uplink();
    const struct world_endpoint *end = world_node_at(w, 1)->uplink.first;

    assert_int_equal(end->unsent_limit, SHUFFLE_UNSENT_MIN_BYTES);
    assert_in_range(end->unsent_bytes, 1, SHUFFLE_UNSENT_MIN_BYTES);
    world_free(w);
}
