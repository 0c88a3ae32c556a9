/* Random programs, paces, broken links and deaths from one printed seed, with and without
 * checkpoints. In the end everything heals, and each record has arrived once or is counted as
 * lost. */
#include "tests/repeat.h"
#include "tests/sim/streams/faults.h"

TEST_SET(extended);

enum {
    RUNS = 10,
    EVENTS = 60,
};

static struct choices open_run(uint64_t seed)
{
    cluster_open(2 + seed % 3, seed);
    if (seed % 2 == 0) {
        cluster_place_locally();
    }
    return (struct choices){.prng = world_rng(world)};
}

static void happen(struct choices c, uint32_t sources, uint64_t records)
{
    static fault *const faults[] = {end_program, change_pace, change_pace, change_pace,
            disturb_link, disturb_link, disturb_node};
    uint64_t choice = choose(c, 12);

    if (choice < 5) {
        add_program(c, sources, choose(c, records));
    } else {
        faults[choice - 5](c);
    }
}

TEST(every_record_arrives_once_or_is_counted_as_lost)
{
    for (struct seeds s = seeds_from(1, RUNS); seeds_next(&s);) {
        struct choices c = open_run(s.seed);

        for (size_t i = 0; i < EVENTS; i++) {
            happen(c, 0, 20000);
            cluster_run(choose(c, 600));
        }
        expect_recovery();
        /* Without rotations, a source's rows count all that its node has read. */
        for (const struct script *p = scripts; p != NULL; p = p->next) {
            if (!p->is_sink && p->fails > 0) {
                assert_int_equal(script_summary(p).records, p->read);
            }
        }
        cluster_close();
    }
}

static void run_checkpoints(struct choices c, uint64_t steps)
{
    for (uint64_t i = 0; i < steps; i++) {
        uint64_t choice = choose(c, 100);

        if (choice < 5) {
            request_checkpoint(c);
        } else if (choice < 7) {
            give_up_checkpoint(c);
        }
        run_and_check(SCRIPT_STEP_MS);
    }
}

TEST(committed_cuts_are_exact)
{
    struct seeds s = seeds_from(1, RUNS);
    unsigned counts[4] = {0}; /* by outcome */
    unsigned rotated = 0;

    while (seeds_next(&s)) {
        struct choices c = open_run(s.seed);

        streams_tap.holds_checkpoints = false;
        for (size_t i = 0; i < EVENTS; i++) {
            happen(c, (uint32_t)choose(c, 2), 10000);
            run_checkpoints(c, choose(c, 40));
        }
        end_faults();
        run_checkpoints(c, 500);
        expect_recovery();
        for (const struct tap_attempt *a = streams_tap.attempts; a != NULL; a = a->next) {
            counts[a->code]++;
            rotated += a->sinks_count > 0 ? 1 : 0;
        }
        cluster_close();
    }
    print_message("%u committed, %u aborted, %u changed a placement\n",
            counts[SHUFFLE_OUTCOME_COMMITTED], counts[SHUFFLE_OUTCOME_ABORTED], rotated);
    assert_true(rotated > 0 || s.is_replay);
}
