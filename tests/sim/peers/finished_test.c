/* A node removes a stage whose peer has finished, and keeps one that shows a fault. */
#include "node/monitor/programs/crash_detector_json.h"
#include "shuffle/data_path/stage.h"
#include "tests/cmocka.h"
#include "tests/sim/peers/pair.h"

static size_t count_stages(struct world *w, uint64_t id)
{
    size_t count = 0;

    for (const struct shuffle_stage *s = world_node(w, id)->streams.stages; s->next != NULL;
            s = s->next) {
        count++;
    }
    return count;
}

TEST(closed_stage_is_removed_after_a_minute_and_a_crashed_one_stays)
{
    struct pair *p = pair_open((struct world_options){.seed = 1}, 32);

    library_close(p->sender, false);
    library_close(p->receiver, true);
    p->sender = NULL;
    p->receiver = NULL;
    world_run(p->w, NODE_FINISHED_STAGE_MS - 2000);
    assert_int_equal(count_stages(p->w, SENDER), 1);
    world_run(p->w, 5000);
    assert_int_equal(count_stages(p->w, SENDER), 0);
    assert_int_equal(count_stages(p->w, RECEIVER), 1);
    pair_close(p);
}
