/* A pipe may begin only when the other pipes of its stage have passed on their earlier records,
 * whichever nodes are slow or unreachable. The new pipe is on node 1, and asks about epoch 5. */
#include "tests/sim/node/requests.h"

#include "node/core/cluster/member_view.h"

#define REQUEST "{\"cmd\":\"handover\",\"stage\":\"s\",\"epoch\":\"5\",\"value\":\"/new\"}"

enum {
    POLL_MS = 100,
    LONG_MS = 30000,
};

/* No node is declared dead during the pauses of these tests. */
static void tolerate_pauses(struct node_options *options)
{
    expect_three(options);
    options->gossip.phi.threshold = 1000;
}

static struct world *begin(void)
{
    return begin_with_disks(3, tolerate_pauses);
}

static void format_report(char json[static 200], const char *directory, unsigned passed_epoch)
{
    (void)snprintf(json, 200,
            "{\"cmd\":\"status\",\"key\":\"s\",\"kind\":\"pipe\",\"directory\":\"%s\","
            "\"passed_epoch\":%u}",
            directory, passed_epoch);
}

static size_t start_pipe(struct world *w, uint64_t node, const char *directory, unsigned passed)
{
    char json[200];
    size_t pipe;

    format_report(json, directory, passed);
    pipe = call(w, node, json);
    world_run(w, 2000);
    return pipe;
}

static void report(struct world *w, size_t pipe, const char *directory, unsigned passed)
{
    char json[200];

    format_report(json, directory, passed);
    put(w, pipe, SHUFFLE_TAG_CALL, &(struct shuffle_wire_call){.id = 2, .json = bytes_text(json)});
}

/* Returns the answer, which is valid until the next request. */
static const char *poll_once(struct world *w)
{
    size_t program = call(w, 1, REQUEST);
    const char *answer;

    world_run(w, POLL_MS);
    answer = expect_reply(w, program, 0, "is_complete");
    world_kill_program(w, program);
    return answer;
}

static bool completes_within(struct world *w, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += POLL_MS) {
        if (strstr(poll_once(w), "\"is_complete\":true") != NULL) {
            return true;
        }
    }
    return false;
}

static void cut_link(struct world *w, uint64_t node)
{
    world_set_cut(w, 1, node, true);
    world_set_cut(w, node, 1, true);
}

TEST(pipe_waits_for_every_other_pipe_but_not_for_itself)
{
    struct world *w = begin();
    size_t local = start_pipe(w, 1, "/local", 4);
    size_t remote = start_pipe(w, 2, "/remote", 4);

    (void)start_pipe(w, 1, "/new", 0);
    assert_contains(poll_once(w), "its directory is /local");
    report(w, local, "/local", 5);
    assert_false(completes_within(w, 1000));
    assert_contains(poll_once(w), "its directory is /remote");
    report(w, remote, "/remote", 5);
    assert_true(completes_within(w, 3 * POLL_MS));
    story_end(w);
}

TEST(pipe_that_stops_reporting_is_awaited_until_it_exits)
{
    struct world *w = begin();
    size_t pipe = start_pipe(w, 2, "/old", 4);

    assert_false(completes_within(w, LONG_MS));
    world_kill_program(w, pipe);
    assert_true(completes_within(w, 3 * POLL_MS));
    assert_int_equal(node_member_value(world_node(w, 2)->gossip.self, "weft:pipes:s").size, 0);
    story_end(w);
}

TEST(pipe_on_a_paused_node_is_awaited_until_that_node_dies)
{
    struct world *w = begin();

    (void)start_pipe(w, 2, "/old", 4);
    world_apply(w, 2, WORLD_PAUSE);
    assert_false(completes_within(w, 6000));
    assert_contains(poll_once(w), "waiting for node 2 to answer");
    world_apply(w, 2, WORLD_RESUME);
    assert_false(completes_within(w, 3000));
    world_apply(w, 2, WORLD_KILL);
    assert_true(completes_within(w, LONG_MS));
    story_end(w);
}

TEST(paused_node_without_a_pipe_is_not_awaited)
{
    struct world *w = begin();

    world_apply(w, 3, WORLD_PAUSE);
    assert_true(completes_within(w, 3 * INTERVAL_MS + 3 * POLL_MS));
    assert_true(node_is_running(world_node(w, 1), 3));
    story_end(w);
}

TEST(handover_across_a_broken_link_follows_gossip)
{
    struct world *w = begin();
    size_t pipe = start_pipe(w, 2, "/old", 4);

    cut_link(w, 2);
    assert_false(completes_within(w, 6000));
    assert_contains(poll_once(w), "waiting for node 2 to answer");
    report(w, pipe, "/old", 5);
    assert_true(completes_within(w, 3000));
    assert_true(node_is_running(world_node(w, 1), 2));
    story_end(w);
}

TEST(node_that_is_cut_off_does_not_take_the_other_pipes_for_dead)
{
    struct world *w = begin_with_disks(3, expect_three);

    (void)start_pipe(w, 2, "/old", 4);
    cut_link(w, 2);
    cut_link(w, 3);
    assert_false(completes_within(w, LONG_MS));
    assert_false(node_is_running(world_node(w, 1), 2));
    story_end(w);
}

TEST(request_is_refused_while_a_member_cannot_answer_it)
{
    struct world *w = begin();

    node_publish(world_node(w, 2), NODE_LEVEL_KEY, "14");
    world_run(w, 2000);
    (void)expect_answer(w, 1, REQUEST, 1, "earlier release");
    (void)expect_answer(w, 1, "{\"cmd\":\"handover\"}", 2, "the name of a stage");
    story_end(w);
}
