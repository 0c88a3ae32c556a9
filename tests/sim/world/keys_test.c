/* The simulator's observations: keys, probes and counters, and its checks. */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macros.h"
#include "tests/cmocka.h"
#include "tests/sim/harness.h"

static const struct world_link quick = {.delay_us = 200, .jitter_us = 300};

static void forgets_soon(struct node_options *options)
{
    options->gossip.dead_grace_ms = 10000;
    options->gossip.tombstone_grace_ms = 3000;
}

static struct world *cluster(size_t nodes, uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){.nodes = nodes,
            .seed = seed,
            .link = quick,
            .node_template = harness_settings(500, forgets_soon)});

    world_observe(w);
    assert_true(world_within(w, world_agrees, 0, 30000));
    return w;
}

/* --- keys and probes ------------------------------------------------------------ */

TEST(a_key_is_read_everywhere_until_it_is_deleted)
{
    struct world *w = cluster(4, 1);

    world_set(w, 2, "job", "words");
    assert_string_equal(world_get(w, 2, 2, "job"), "words");
    assert_null(world_get(w, 4, 2, "job"));
    assert_false(world_converged(w, 0));
    assert_true(world_within(w, world_converged, 0, 5000));
    assert_string_equal(world_get(w, 4, 2, "job"), "words");
    assert_null(world_get(w, 4, 3, "job"));
    world_delete(w, 2, "job");
    assert_null(world_get(w, 2, 2, "job"));
    assert_true(world_within(w, world_converged, 0, 5000));
    assert_null(world_get(w, 4, 2, "job"));
    world_free(w);
}

TEST(aged_cluster_converges_with_long_ids_and_large_counters)
{
    struct world *w = world_open(
            &(struct world_options){.nodes = 5, .seed = 1, .link = quick, .is_aged = true});

    assert_true(world_within(w, world_agrees, 0, 30000));
    world_set(w, 2, "job", "words");
    assert_true(world_within(w, world_converged, 0, 5000));
    assert_string_equal(world_get(w, 4, 2, "job"), "words");
    for (uint64_t i = 1; i <= 5; i++) {
        const struct gossip_member *m = harness_member(w, 1, i);

        assert_ptr_equal(world_node_with_id(w, &m->id), world_node_at(w, i));
        assert_in_range(world_node(w, i)->options.id, 100000000, UINT32_MAX);
        assert_true(m->heartbeat > 100000000 && m->state.last_gc_version > 2000000);
    }
    world_free(w);
}

TEST(a_probe_waits_for_all_nodes_that_are_up)
{
    struct world *w = cluster(5, 2);
    uint64_t took_ms;

    world_probe(w, 1);
    assert_false(world_probe_has_arrived(w, 0));
    assert_true(world_probe_ms(w, 1.0) == UINT64_MAX);
    assert_true(world_within(w, world_probe_has_arrived, 0, 10000));
    took_ms = world_probe_ms(w, 1.0);
    assert_in_range(took_ms, 1, world_interval_ms(w) * 5);
    /* A probe waits for an isolated node, but not for a dead one. */
    world_isolate(w, 5);
    world_probe(w, 1);
    world_run(w, 10000);
    assert_false(world_probe_has_arrived(w, 0));
    assert_int_equal(world_probe_ms(w, 0.5), took_ms);
    world_apply(w, 5, WORLD_LOSE);
    assert_true(world_probe_has_arrived(w, 0));
    assert_in_range(world_probe_ms(w, 1.0), 10000, 10001);
    world_free(w);
}

/* --- counts ------------------------------------------------------------------------ */

TEST(false_deaths_are_those_of_reachable_nodes)
{
    struct world_link losing = quick;
    struct world *w = cluster(3, 3);

    world_apply(w, 3, WORLD_LOSE);
    world_isolate(w, 2);
    world_run(w, 30000);
    assert_int_equal(world_false_deaths(w), 0);
    world_rejoin(w, 2);
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_true(world_was_declared_dead(w, 2));
    /* Loss is not a cut, so these deaths are false. */
    losing.loss = 0.99;
    world_set_links(w, &losing);
    world_run(w, 120000);
    assert_true(world_false_deaths(w) > 0);
    world_reset_false_deaths(w);
    assert_int_equal(world_false_deaths(w), 0);
    world_free(w);
}

TEST(a_dead_member_is_removed_and_not_added_again)
{
    struct world *w = cluster(4, 4);

    world_apply(w, 4, WORLD_LOSE);
    assert_true(world_within(w, world_agrees_down, 4, 20000));
    assert_false(world_agrees_removed(w, 4));
    assert_true(world_knows(w, 1, 4));
    assert_true(world_within(w, world_agrees_removed, 4, 30000));
    world_restart(w, 4, false);
    assert_true(world_within(w, world_agrees_up, 4, 30000));
    assert_int_equal(world_readded(w), 0);
    world_free(w);
}

/* Both sides remove each other, and add the same processes again. */
TEST(a_removed_process_that_is_added_again_is_counted)
{
    struct world *w = cluster(4, 5);

    world_partition(w, 2);
    world_run(w, 60000);
    assert_false(world_knows(w, 1, 3));
    world_heal(w);
    assert_true(world_within(w, world_agrees, 0, 120000));
    assert_true(world_readded(w) > 0);
    world_free(w);
}

TEST(traffic_is_counted_where_it_is_sent)
{
    struct world *w = cluster(3, 6);
    struct world_traffic all = world_traffic(w, 0);
    struct world_traffic sum = {.packets = 0};

    for (uint64_t node = 1; node <= 3; node++) {
        const struct world_traffic one = world_traffic(w, node);
        const struct gossip_counters *c = &world_node(w, node)->gossip.counters;

        assert_int_equal(one.packets, c->sent_packets);
        assert_int_equal(one.bytes, c->sent_bytes);
        sum.packets += one.packets;
        sum.bytes += one.bytes;
    }
    assert_int_equal(all.packets, sum.packets);
    assert_int_equal(all.bytes, sum.bytes);
    world_free(w);
}

TEST(equal_runs_deliver_equal_datagrams)
{
    struct world *a = cluster(3, 7);
    struct world *b = cluster(3, 7);

    assert_true(world_received(a, 2) == world_received(b, 2));
    assert_true(world_received(a, 2) != world_received(a, 3));
    world_run(b, 1000);
    assert_true(world_received(a, 2) != world_received(b, 2));
    world_free(a);
    world_free(b);
}

/* --- what is found out ------------------------------------------------------------- */

/* Returns the output of a world that aborts, in a child process. */
static void read_end(void (*spoil)(struct world *w), char *text, size_t text_size, int *status)
{
    FILE *out = tmpfile();
    pid_t child;
    size_t size;

    assert_non_null(out);
    child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct world *w = world_open(
                &(struct world_options){.nodes = 3, .seed = 8, .link = quick, .out = out});

        (void)world_within(w, world_agrees, 0, 30000);
        world_set(w, 1, "job", "words");
        world_run(w, 5000);
        (void)signal(SIGABRT, SIG_DFL);
        spoil(w);
        world_run(w, 5000);
        _exit(0);
    }
    assert_int_equal(waitpid(child, status, 0), child);
    rewind(out);
    size = fread(text, 1, text_size - 1, out);
    text[size] = '\0';
    (void)fclose(out);
}

static void assert_found_out(void (*spoil)(struct world *w), const char *sentence)
{
    char text[4096];
    int status;

    read_end(spoil, text, sizeof(text), &status);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    if (strstr(text, sentence) == NULL) {
        print_message("said: %s\n", text);
    }
    assert_contains(text, sentence);
    assert_contains(text, "seed 8 broke an invariant");
}

/* Node 2's copy of node 1, which only node 1 may change. */
static struct gossip_member *copy_of_1(struct world *w)
{
    struct gossip *g = &world_node(w, 2)->gossip;

    for (size_t i = 0; i < g->members.count; i++) {
        uint64_t id;

        if (gossip_member_node_id(g->members.list[i], &id) && id == 1) {
            return g->members.list[i];
        }
    }
    return NULL;
}

static void write_on_it(struct world *w, uint64_t version, const char *value)
{
    struct gossip_member *m = copy_of_1(w);
    struct kv_update update = {.key = bytes_text("job"),
            .value = bytes_text(value),
            .version = version,
            .status = KV_SET};

    (void)kv_state_receive(&m->state, 0, &update, 0);
    gossip_members_add_event(&world_node(w, 2)->gossip.members, m, GOSSIP_KEY);
}

static void invent_a_version(struct world *w)
{
    write_on_it(w, 1000, "lines");
}

static void change_a_value(struct world *w)
{
    uint64_t version = copy_of_1(w)->state.max_version;

    kv_state_reset(&copy_of_1(w)->state, 0);
    write_on_it(w, version, "lines");
}

/* Undoes the deletion. */
static void bring_back_what_was_deleted(struct world *w)
{
    uint64_t version = copy_of_1(w)->state.max_version;

    world_delete(w, 1, "job");
    world_run(w, 5000);
    kv_state_reset(&copy_of_1(w)->state, 0);
    write_on_it(w, version, "words");
}

static void pass_the_budget(struct world *w)
{
    struct node *n = world_node(w, 3);

    n->budget.used_bytes = n->budget.max_bytes + 1;
}

TEST(violated_invariants_abort_with_the_seed)
{
    const struct {
        void (*spoil)(struct world *w);
        const char *sentence;
    } rows[] = {
            {invent_a_version, "node 2 has version 1000 of node-1"},
            {change_a_value, "with a value that its owner never wrote"},
            {bring_back_what_was_deleted, "node 2 receives version"},
            {pass_the_budget, "bytes in its memory budget"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_found_out(rows[i].spoil, rows[i].sentence);
    }
}
