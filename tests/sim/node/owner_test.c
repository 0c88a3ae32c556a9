/* The request `owner`, whose answer must agree with where the records of a key really go. */
#include <inttypes.h>

#include "tests/sim/node/requests.h"

enum {
    NODES = 3,
    RECORDS = 20,
    REQUEST_BYTES = 96,
    SETTLE_MS = 10 * INTERVAL_MS,
};

static const char *request_for(uint64_t hash, char request[static REQUEST_BYTES])
{
    (void)snprintf(request, REQUEST_BYTES,
            "{\"cmd\":\"owner\",\"stage\":\"words\",\"hash\":\"%" PRIu64 "\"}", hash);
    return request;
}

static void expect_owner_on_all_nodes(struct world *w, uint64_t hash, uint64_t owner)
{
    char request[REQUEST_BYTES];
    char expected[32];

    (void)snprintf(expected, sizeof(expected), "\"node\":\"%" PRIu64 "\"", owner);
    for (uint64_t node = 1; node <= NODES; node++) {
        expect_answer(w, node, request_for(hash, request), 0, expected);
    }
}

TEST(owner_of_a_key_is_the_sink_that_receives_its_records)
{
    struct world *w = begin_with_disks(NODES, NULL);
    size_t sinks[NODES + 1];
    size_t source;
    uint64_t receiver = 0;

    for (uint64_t node = 1; node <= NODES; node++) {
        sinks[node] = world_sink(w, &(struct world_sink_options){.node = node, .stage = "words"});
    }
    source = world_source(
            w, &(struct world_source_options){
                       .node = 1, .stage = "words", .sinks = NODES, .records = RECORDS, .keys = 1});
    world_run(w, SETTLE_MS);
    for (uint64_t node = 1; node <= NODES; node++) {
        if (world_program(w, sinks[node])->taken == RECORDS) {
            receiver = node;
        }
    }
    assert_int_not_equal(receiver, 0);
    expect_owner_on_all_nodes(w, world_key_hash(world_program(w, source), 0), receiver);
    story_end(w);
}

TEST(owner_in_a_partitioned_stage_is_the_holder_of_the_partition)
{
    struct world *w = begin_with_disks(NODES, expect_three);
    char request[REQUEST_BYTES];

    (void)story_program(w, world_sink(w, &(struct world_sink_options){.node = 2,
                                                 .stage = "words",
                                                 .commits = true,
                                                 .partition = 1,
                                                 .partitions = 2}));
    world_run(w, SETTLE_MS);
    expect_owner_on_all_nodes(w, 7, 2);
    expect_answer(w, 1, request_for(7, request), 0, "\"partition\":1,\"partitions\":2");
    expect_answer(w, 1, request_for(8, request), 0, "\"node\":null");
    story_end(w);
}

TEST(owner_in_a_stage_without_sinks_is_refused)
{
    struct world *w = begin_with_disks(NODES, NULL);
    char request[REQUEST_BYTES];

    expect_answer(w, 1, request_for(7, request), 1, "stage words has no partitions and no sinks");
    story_end(w);
}
