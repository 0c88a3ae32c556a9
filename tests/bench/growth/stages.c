/* Stages of one node, each with a source and a sink there. A node has up to 1,024
 * programs, and reports as many stages. */
#include "bench/growth/growth.h"

#include <assert.h>
#include <stdio.h>

#include "bench/growth/node.h"

enum {
    STAGES_MAX = SHUFFLE_STAGES_MAX,
    FIRST_SOURCE = 1 + STAGES_MAX, /* its client; sinks have 1 to STAGES_MAX */
    RECORD_BYTES = 24,
    RECORDS = 200, /* that are timed */
};

static struct growth_node *new_node(size_t stages)
{
    struct growth_node *n = growth_node_new();

    for (uint32_t i = 0; i < stages; i++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "stage-%u", i);
        growth_node_attach_sink(n, 1 + i, name);
        growth_node_attach_source(n, FIRST_SOURCE + i, name, 1);
    }
    growth_node_settle(n);
    assert(n->st.instreams_count == stages);
    return n;
}

static double record_us(size_t stages)
{
    struct growth_node *n = new_node(stages);
    double start_us = growth_cpu_us();
    double us;

    for (uint32_t i = 0; i < RECORDS; i++) {
        growth_node_send(n, FIRST_SOURCE + i % (uint32_t)stages, RECORD_BYTES);
        growth_node_settle(n);
    }
    us = growth_cpu_us() - start_us;
    assert(n->delivered_records == RECORDS);
    growth_node_free(n);
    return us / RECORDS;
}

static double checkpoint_us(size_t stages)
{
    struct growth_node *n = new_node(stages);
    const struct shuffle_cut_order order = {.cut_id = 1, .epoch = 1};
    const struct shuffle_cut_outcome outcome = {
            .cut_id = 1, .epoch = 1, .code = SHUFFLE_OUTCOME_COMMITTED, .text = ""};
    double start_us = growth_cpu_us();
    double us;

    shuffle_streams_begin_checkpoint_cut(&n->st, 1, &order);
    growth_node_settle(n);
    assert(n->is_written);
    shuffle_streams_apply_checkpoint_outcome(&n->st, 1, &outcome);
    growth_node_settle(n);
    us = growth_cpu_us() - start_us;
    growth_node_free(n);
    return us;
}

static double info_us(size_t stages)
{
    struct growth_node *n = new_node(stages);
    struct shuffle_stage_info info = {.stage = NULL};
    double start_us = growth_cpu_us();
    size_t count = 0;
    double us;

    while (shuffle_streams_next_stage(&n->st, &info)) {
        count++;
    }
    us = growth_cpu_us() - start_us;
    assert(count == stages);
    growth_node_free(n);
    return us;
}

static double sinks_us(size_t stages)
{
    struct growth_node *n = new_node(stages);
    static struct shuffle_member_sink sinks[STAGES_MAX];
    double start_us = growth_cpu_us();
    size_t count = shuffle_streams_list_sinks(&n->st, false, sinks, STAGES_MAX);
    double us = growth_cpu_us() - start_us;

    assert(count == stages);
    (void)count;
    growth_node_free(n);
    return us;
}

void growth_stages(const struct bench_settings *settings)
{
    growth_print(settings, &(struct growth){"record of a stage", "on one node", "us CPU",
                                   {1, 8, 64, 512}, record_us});
    growth_print(settings, &(struct growth){"checkpoint of stages", "on one node", "us CPU",
                                   {1, 8, 64, 512}, checkpoint_us});
    growth_print(settings, &(struct growth){"report of stages", "on one node", "us CPU",
                                   {1, 10, 64, STAGES_MAX}, info_us});
    growth_print(settings, &(struct growth){"list of sinks", "on one node", "us CPU",
                                   {1, 10, 64, STAGES_MAX}, sinks_us});
}
