/* A group of the largest size, whose KV entries need several rounds of gossip to reach all nodes. */
#include "tests/sim/expect.h"
#include "tests/sim/groups/members.h"

TEST_SET(release);

enum {
    SIZE = SHUFFLE_GROUP_SIZE_MAX,
    LIMIT_MS = 10000,
};

static bool is_forming(struct world *w, uint64_t node)
{
    const struct shuffle_group *g = world_node(w, node)->groups.first;

    return g != NULL && g->state == SHUFFLE_GROUP_FORMING;
}

/* Restarts the members that have exited with an error. Returns true once all have succeeded. */
static bool supervise(struct members *all, struct member *on[static SIZE + 1])
{
    size_t succeeded = 0;

    for (uint64_t i = 1; i <= SIZE; i++) {
        if (on[i]->program->state == WORLD_DONE) {
            succeeded++;
        } else if (world_has_ended(on[i]->program)) {
            on[i] = member_start(all, i, SIZE, &on[i]->plan);
        }
    }
    return succeeded == SIZE;
}

/* The first member crashes while the run forms, and its KV entry remains in the views for a while. */
TEST(group_of_64_forms_after_a_failed_attempt_and_finishes)
{
    const struct member_plan plan = {.rounds = 2, .frames_max = 20, .record_max = 100};
    const struct node_options settings = members_settings(SIZE, SHUFFLE_CHANNEL_WINDOW_MIN);
    struct world *w = agreed(&(struct world_options){
            .nodes = SIZE, .seed = 1, .link = {.delay_us = 5000}, .node_template = &settings});
    struct members *all = members_new(w);
    struct member *on[SIZE + 1];
    uint64_t crashed_ms;

    for (uint64_t i = 1; i <= SIZE; i++) {
        on[i] = member_start(all, i, SIZE, &plan);
    }
    assert_true(world_within(w, is_forming, 2, LIMIT_MS));
    member_kill(on[1]);
    crashed_ms = world_now_ms(w);
    do {
        world_run(w, 100);
        assert_true(world_now_ms(w) < crashed_ms + LIMIT_MS);
    } while (!supervise(all, on));
    assert_true(all->abandoned > 0);
    world_run(w, 100);
    members_check_idle(all);
    members_free(all);
}
