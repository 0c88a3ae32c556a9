/* Stages whose placement is stale, for the next checkpoint to rotate. */
#include <time.h>

#include "base/writer.h"
#include "shuffle/alignment/rotate.h"
#include "tests/unit/shuffle/streams_fixture.h"

enum {
    MEMBERS = 1000,
    SINKS = 100, /* on the first of them */
    LOOKS = 20,
};

struct fixture {
    struct shuffle_streams st;
    uint8_t sinks[SINKS * SHUFFLE_SINK_BYTES];
};

/* Every member has a source of `words`, and all agree on its placement. */
static void set_member(struct fixture *f, uint64_t id)
{
    const struct shuffle_member_sink sink = {bytes_text("words"), 1, false};
    const struct shuffle_member_placement place = {
            bytes_text("words"), {.epoch = 5, .packed = bytes_of(f->sinks, sizeof(f->sinks))}};
    const struct shuffle_member member = {.id = id,
            .generation = 1000,
            .live = true,
            .active = true,
            .speaks_weft = true,
            .sinks = &sink,
            .sinks_count = id <= 1 + SINKS ? 1 : 0,
            .placements = &place,
            .placements_count = 1};

    shuffle_streams_update_member(&f->st, 1000, &member);
}

static int start(void **context)
{
    struct fixture *f = xcalloc(1, sizeof(*f));
    struct shuffle_streams_options options = streams_options(1, 1000, 64 << 20);
    struct writer w;

    shuffle_streams_init(&f->st, &options, 1000);
    w = writer_of(f->sinks, sizeof(f->sinks));
    for (uint64_t id = 2; id <= 1 + SINKS; id++) {
        shuffle_wire_put_sink(&w, &(struct shuffle_sink_id){id, 1000, 1});
    }
    for (uint64_t id = 2; id <= 1 + MEMBERS; id++) {
        set_member(f, id);
    }
    *context = f;
    return 0;
}

static size_t look_for(const struct fixture *f, uint64_t left_out, uint64_t *due)
{
    const struct shuffle_excluded without = {&left_out, 1, false};
    struct bytes stages[2];
    size_t count = shuffle_rotate_find_stale_stages(&f->st, &without, stages, 2, due);

    assert_true(count == 0 || bytes_equal_text(stages[0], "words"));
    return count;
}

static size_t look(const struct fixture *f, uint64_t left_out)
{
    uint64_t due;

    return look_for(f, left_out, &due);
}

TEST_WITH(only_a_sink_without_a_share_is_due, start, streams_tear_down)
{
    const struct shuffle_member_sink sink = {bytes_text("words"), 1, false};
    struct shuffle_member late = {.id = 2 + SINKS,
            .generation = 1000,
            .live = true,
            .active = true,
            .speaks_weft = true,
            .sinks = &sink,
            .sinks_count = 1};
    struct fixture *f = *state;
    uint64_t due;
    uint64_t again;

    assert_int_equal(look_for(f, 2, &due), 1);
    assert_int_equal(due, 0); /* one less */
    shuffle_streams_update_member(&f->st, 1000, &late);
    assert_int_equal(look_for(f, 0, &due), 1);
    assert_int_not_equal(due, 0);
    late.id++;
    shuffle_streams_update_member(&f->st, 1000, &late);
    assert_int_equal(look_for(f, 0, &again), 1);
    assert_int_not_equal(again, due);
    shuffle_streams_remove_member(&f->st, 1000, 2);
    assert_int_equal(look_for(f, 0, &due), 1);
    assert_int_equal(due, 0); /* sources may reach node 2 again */
}

TEST_WITH(a_stale_stage_is_listed_once, start, streams_tear_down)
{
    struct fixture *f = *state;

    assert_int_equal(look(f, 0), 0);
    assert_int_equal(look(f, 2), 1); /* its sink is excluded */
    assert_int_equal(look(f, 1 + MEMBERS), 0);
    shuffle_streams_remove_member(&f->st, 1000, 2);
    assert_int_equal(look(f, 0), 1);
}

/* A node repeats this search at every change of a member. */
TEST_WITH(a_thousand_placements_are_compared_in_milliseconds, start, streams_tear_down)
{
    clock_t before = clock();

    for (int i = 0; i < LOOKS; i++) {
        assert_int_equal(look(*state, 0), 0);
    }
    assert_true((clock() - before) / CLOCKS_PER_SEC < 2);
}
