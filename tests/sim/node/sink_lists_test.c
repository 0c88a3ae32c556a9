/* How a node divides its sinks among KV entries (node/core/cluster/published_sinks.h). */
#include "tests/sim/limits/limits.h"

enum {
    OWNER = 1,
    READER = 2,
    OLD = 3,
    SINKS = 100, /* These need more than the four short lists that release 0.16 would read. */
};

static void add_sinks(struct world *w, size_t first, size_t count)
{
    for (size_t i = first; i < first + count; i++) {
        (void)world_sink(
                w, &(struct world_sink_options){.node = OWNER, .stage = long_name(i).text});
    }
    world_run(w, 2000);
}

static struct world *begin(const char *level)
{
    const struct world_options options = with_disks(3, 1);
    struct world *w = agreed(&options);

    node_publish(world_node(w, OLD), NODE_LEVEL_KEY, level);
    world_run(w, 2000);
    add_sinks(w, 0, SINKS);
    return w;
}

/* Returns what the reader knows of the owner's sinks. */
static const struct shuffle_sink_table *known(struct world *w)
{
    return &shuffle_members_find(&world_node(w, READER)->streams.members, OWNER)->sink_table;
}

static size_t count_in_long_lists(struct world *w)
{
    size_t count = 0;

    for (size_t list = 1; list <= SHUFFLE_LONG_LISTS; list++) {
        count += shuffle_sink_table_list(known(w), list).count;
    }
    return count;
}

/* Returns the size of the lists that the owner has written after that version. */
static size_t bytes_written_since(struct world *w, uint64_t version)
{
    const struct kv_state *own = &world_node(w, OWNER)->gossip.self->state;
    size_t bytes = 0;

    for (const struct kv_entry *e = kv_state_first_newer(own, version); e != NULL; e = e->after) {
        if (bytes_starts_with(e->node.key, bytes_text(NODE_SINKS_KEY))) {
            bytes += e->value.size;
        }
    }
    return bytes;
}

TEST(new_sink_rewrites_only_one_short_list)
{
    struct world *w = begin("15");
    uint64_t version = world_node(w, OWNER)->gossip.self->state.max_version;

    add_sinks(w, SINKS, 1);
    assert_int_equal(known(w)->count, SINKS + 1);
    assert_in_range(bytes_written_since(w, version), 1,
            SHUFFLE_SHORT_LIST_SINKS * (SHUFFLE_STAGE_MAX + 10));
    world_free(w);
}

TEST(short_lists_begin_when_all_members_have_their_level)
{
    struct world *w = begin("14");

    assert_int_equal(shuffle_sink_table_list(known(w), 1).count, SINKS);
    node_publish(world_node(w, OLD), NODE_LEVEL_KEY, "15");
    world_run(w, 2000);
    add_sinks(w, SINKS, 1);
    assert_int_equal(shuffle_sink_table_list(known(w), 1).count, SINKS);
    assert_int_equal(shuffle_sink_table_list(known(w), 2).count, 1);
    world_free(w);
}

TEST(sinks_move_without_a_gap_when_an_old_member_appears)
{
    struct world *w = begin("15");

    assert_int_equal(count_in_long_lists(w), SHUFFLE_LONG_LISTS * SHUFFLE_SHORT_LIST_SINKS);
    node_publish(world_node(w, OLD), NODE_LEVEL_KEY, "14");
    for (int ms = 0; ms < 3000; ms++) {
        world_run(w, 1);
        for (size_t i = 0; i < SINKS; i++) {
            assert_int_not_equal(
                    shuffle_sink_table_number(known(w), bytes_text(long_name(i).text)), 0);
        }
    }
    assert_int_equal(count_in_long_lists(w), SINKS);
    assert_int_equal(known(w)->count, SINKS);
    world_free(w);
}
