/* Runs of small scenarios with known results. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "sim/scenario/run.h"
#include "tests/sim/scenario/fixture.h"

TEST_SET(extended);

struct run_fixture {
    struct fixture *base;
    struct node_options like;
    struct scenario_result result;
    FILE *file; /* with the result, read to its end */
};

/* Runs three nodes for two minutes; `text` has the rest of the scenario. */
static void run(struct run_fixture *f, const char *text, uint64_t seed)
{
    char file[2048];

    f->base = fixture_open();
    (void)snprintf(file, sizeof(file), "[scenario]\nnodes = 3\nduration = 2m\n%s", text);
    fixture_parse(f->base, file);
    fixture_expect(f->base, "");
    f->base->scenario.has_disk = true;
    f->like = node_options_of(&f->base->conf);
    f->result = (struct scenario_result){.runs = 0};
    f->file = tmpfile();
    assert_non_null(f->file);
    scenario_run(&f->base->scenario,
            &(struct world_options){.node_template = &f->like, .seed = seed, .out = stderr},
            f->file);
    rewind(f->file);
    assert_true(scenario_result_read(&f->result, f->file));
}

static void end(struct run_fixture *f)
{
    scenario_result_close(&f->result);
    (void)fclose(f->file);
    fixture_close(f->base);
}

static size_t count(const struct run_fixture *f, enum scenario_measure measure)
{
    return f->result.samples[measure].count;
}

/* The only sample of the measure. */
static int64_t sample(const struct run_fixture *f, enum scenario_measure measure)
{
    assert_int_equal(count(f, measure), 1);
    return f->result.samples[measure].values[0];
}

static void expect_between(int64_t value, int64_t least, int64_t most)
{
    print_message("%lld, of %lld to %lld\n", (long long)value, (long long)least, (long long)most);
    assert_true(value >= least && value <= most);
}

/* The first moment that contains the words, or NULL. */
static const struct scenario_moment *find(const struct run_fixture *f, const char *words)
{
    for (size_t i = 0; i < f->result.moments_count; i++) {
        if (strstr(f->result.moments[i].text, words) != NULL) {
            return &f->result.moments[i];
        }
    }
    return NULL;
}

static size_t count_moments(const struct run_fixture *f, const char *words)
{
    size_t found = 0;

    for (size_t i = 0; i < f->result.moments_count; i++) {
        found += strstr(f->result.moments[i].text, words) != NULL ? 1 : 0;
    }
    return found;
}

static void expect_moment(
        const struct run_fixture *f, const char *words, uint64_t from_ms, uint64_t to_ms)
{
    const struct scenario_moment *m = find(f, words);

    print_message("%s\n", words);
    assert_non_null(m);
    assert_in_range(m->at_ms, from_ms, to_ms);
}

/* --- members ------------------------------------------------------------------- */

TEST(nothing_happens_to_a_cluster_that_is_left_alone)
{
    struct run_fixture f;

    run(&f, "", 1);
    expect_moment(&f, "3 nodes start", 0, 0);
    expect_moment(&f, "all 3 nodes agree on the members", 1, 10000);
    expect_moment(&f, "node 1 leads all nodes", 1, 10000);
    assert_int_equal(f.result.moments_count, 3);
    assert_int_equal(sample(&f, SCENARIO_FALSE_DEATHS), 0);
    assert_int_equal(count(&f, SCENARIO_DEATH_DETECTION), 0);
    assert_int_equal(count(&f, SCENARIO_RECONVERGENCE), 0);
    assert_int_equal(count(&f, SCENARIO_STALE), 0);
    assert_int_equal(count(&f, SCENARIO_UNCOMMITTED), 0);
    assert_int_equal(count(&f, SCENARIO_CONFIRMED), 0);
    expect_between(sample(&f, SCENARIO_BYTES), 100, 20000);
    end(&f);
}

/* An interval of 500 ms after its port was closed. */
TEST(a_death_is_known_to_all_in_time)
{
    struct run_fixture f;

    run(&f, "[events]\nat = 1m kill 3\nat = 90s restart 3\n", 2);
    expect_between(sample(&f, SCENARIO_DEATH_DETECTION), 500, 1500);
    expect_moment(&f, "kill 3", 60000, 60000);
    expect_moment(&f, "node 3 is declared dead by nodes 1-2", 60500, 61500);
    expect_moment(&f, "all 2 nodes agree on the members again", 60500, 61500);
    expect_moment(&f, "all 3 nodes agree on the members again", 90000, 100000);
    end(&f);
}

TEST(a_death_that_is_over_too_soon_has_no_time)
{
    struct run_fixture f;

    run(&f, "[events]\nat = 1m kill 3\nat = 60200ms restart 3\n", 3);
    assert_int_equal(count(&f, SCENARIO_DEATH_DETECTION), 0);
    end(&f);
}

TEST(a_death_at_the_end_is_never_known)
{
    struct run_fixture f;

    run(&f, "[events]\nat = 119s lose 3\n", 4);
    assert_int_equal(sample(&f, SCENARIO_DEATH_DETECTION), SCENARIO_NEVER);
    expect_moment(&f, "the nodes do not agree on the members", 120000, 120000);
    end(&f);
}

TEST(a_cluster_is_one_again_after_a_healing)
{
    struct run_fixture f;

    run(&f,
            "[groups]\na = 1\nb = 2-3\n[events]\nat = 30s cut a b\n"
            "at = 1m heal\n",
            5);
    expect_between(sample(&f, SCENARIO_RECONVERGENCE), 1, 10000);
    expect_moment(&f, "nodes 2-3 are declared dead by node 1", 33000, 40000);
    expect_moment(&f, "node 1 is declared dead by nodes 2-3", 33000, 40000);
    expect_moment(&f, "node 1 leads node 1, node 2 leads nodes 2-3", 33000, 40000);
    assert_int_equal(sample(&f, SCENARIO_FALSE_DEATHS), 0);
    end(&f);
}

TEST(a_healing_that_is_cut_short_never_came)
{
    struct run_fixture f;

    run(&f,
            "[events]\nat = 30s isolate 1\nat = 1m rejoin 1\n"
            "at = 60100ms isolate 1\n",
            6);
    assert_int_equal(sample(&f, SCENARIO_RECONVERGENCE), SCENARIO_NEVER);
    end(&f);
}

/* Node 1 receives nothing, but the others receive from it. */
TEST(a_cut_may_be_one_way)
{
    struct run_fixture f;

    run(&f, "[events]\nat = 30s cut 2-3 > 1\n", 7);
    expect_moment(&f, "nodes 2-3 are declared dead by node 1", 33000, 40000);
    end(&f);
}

TEST(a_node_that_leaves_is_not_declared_dead)
{
    struct run_fixture f;

    run(&f, "[events]\nat = 1m leave 3\n", 8);
    expect_moment(&f, "node 3 has drained and exited", 60000, 69000);
    assert_int_equal(count(&f, SCENARIO_DEATH_DETECTION), 0);
    assert_null(find(&f, "declared dead"));
    expect_moment(&f, "all 2 nodes agree on the members again", 60000, 75000);
    end(&f);
}

TEST(impossible_events_are_reported_and_skipped)
{
    struct run_fixture f;

    run(&f,
            "[events]\nat = 30s kill 3\nat = 31s pause 3\n"
            "at = 32s restart 2\n",
            9);
    expect_moment(&f, "pause 3: skipped, because node 3 is down", 31000, 31000);
    expect_moment(&f, "restart 2: skipped, because node 2 is up", 32000, 32000);
    end(&f);
}

/* Paused nodes are declared dead, and that is not counted as false. */
TEST(the_other_events_have_their_effects)
{
    struct run_fixture f;

    run(&f,
            "[events]\nat = 20s pause 3\nat = 40s resume 3\n"
            "at = 50s freeze 2\nat = 70s thaw 2\nat = 80s clock 1 +1h\n"
            "at = 81s kill 1\nat = 95s replace 1\nat = 100s reset 1 2\n"
            "at = 101s link 1 2 loss=100%\nat = 110s barrier 2\n",
            10);
    expect_moment(&f, "node 3 is declared dead", 23000, 30000);
    expect_moment(&f, "node 2 is declared dead", 53000, 60000);
    expect_moment(&f, "node 1 is declared dead", 81500, 83000);
    expect_moment(&f, "the first checkpoint is committed", 110000, 119000);
    assert_int_equal(sample(&f, SCENARIO_FALSE_DEATHS), 0);
    end(&f);
}

TEST(churn_kills_the_given_share)
{
    struct run_fixture f;

    run(&f, "[events]\nat = 10s churn all 100% 1m\n", 11);
    assert_int_equal(count_moments(&f, "churn: kill"), 2);
    assert_int_equal(count_moments(&f, "churn: restart"), 2);
    expect_moment(&f, "churn: kill", 30000, 30020);
    expect_moment(&f, "is declared dead", 30000, 80000);
    expect_moment(&f, "all 3 nodes agree on the members again", 30000, 110000);
    end(&f);
}

/* --- keys, checkpoints, records ---------------------------------------------------- */

static const char cut_of_20_s[] = "[load]\nkeys = 2\nevery = 1s\n"
                                  "[events]\nat = 30s isolate 1\n"
                                  "at = 50s rejoin 1\n";

TEST(keys_are_stale_for_as_long_as_a_cut)
{
    struct run_fixture f;

    run(&f, cut_of_20_s, 12);
    expect_between(sample(&f, SCENARIO_STALE), 19000, 25000);
    expect_moment(&f, "was out of date was", 50000, 56000);
    end(&f);
}

TEST(keys_are_stale_for_a_moment_without_a_cut)
{
    struct run_fixture f;

    run(&f, "[load]\nkeys = 2\nevery = 1s\n", 13);
    expect_between(sample(&f, SCENARIO_STALE), 1, 4000);
    end(&f);
}

TEST(the_longest_time_without_a_checkpoint_is_found)
{
    struct run_fixture f;

    run(&f,
            "[checkpoint]\ninterval = 5s\nexpect = 3\n"
            "[events]\nat = 30s isolate 1-2\nat = 31s isolate 1\n"
            "at = 60s heal\n",
            14);
    expect_between(sample(&f, SCENARIO_UNCOMMITTED), 30000, 55000);
    expect_moment(&f, "the first checkpoint is committed", 1000, 15000);
    expect_moment(&f, "checkpoints are succeeding again", 60000, 90000);
    end(&f);
}

/* 10 records per second for nearly two minutes. */
TEST(records_are_confirmed)
{
    struct run_fixture f;

    run(&f, "[load]\nstage = words 1 2-3 10/s 100\n", 15);
    expect_between(sample(&f, SCENARIO_CONFIRMED), 1000, 1200);
    assert_int_equal(sample(&f, SCENARIO_LOST), 0);
    assert_int_equal(sample(&f, SCENARIO_UNREPORTED), 0);
    end(&f);
}

TEST(records_are_lost_with_their_sink_and_that_is_reported)
{
    struct run_fixture f;

    run(&f,
            "[load]\nstage = words 1 2-3 100/s 100\n"
            "[events]\nat = 30s lose 3\nat = 1m restart 3\n",
            16);
    expect_between(sample(&f, SCENARIO_LOST), 1, 2000);
    expect_moment(&f, "1 source of words at node 1 fails, ", 30000, 60000);
    expect_between(sample(&f, SCENARIO_CONFIRMED), 9000, 12000);
    end(&f);
}

TEST(records_of_a_source_that_dies_are_unreported)
{
    struct run_fixture f;

    run(&f,
            "[load]\nstage = words 1 2 10/s 100\n"
            "[events]\nat = 30s kill 1\nat = 40s restart 1\n",
            17);
    expect_between(sample(&f, SCENARIO_UNREPORTED), 200, 300);
    assert_int_equal(sample(&f, SCENARIO_LOST), 0);
    end(&f);
}

/* --- results --------------------------------------------------------------------------- */

static void expect_same(const struct scenario_result *a, const struct scenario_result *b)
{
    assert_int_equal(a->moments_count, b->moments_count);
    for (size_t m = 0; m < SCENARIO_MEASURES; m++) {
        assert_int_equal(a->samples[m].count, b->samples[m].count);
        for (size_t i = 0; i < a->samples[m].count; i++) {
            assert_int_equal(a->samples[m].values[i], b->samples[m].values[i]);
        }
    }
    for (size_t i = 0; i < a->moments_count; i++) {
        assert_int_equal(a->moments[i].at_ms, b->moments[i].at_ms);
        assert_string_equal(a->moments[i].text, b->moments[i].text);
    }
}

TEST(the_same_seed_gives_the_same_result)
{
    struct run_fixture a;
    struct run_fixture b;

    run(&a, cut_of_20_s, 18);
    run(&b, cut_of_20_s, 18);
    expect_same(&a.result, &b.result);
    end(&a);
    end(&b);
}

TEST(an_incomplete_result_is_rejected)
{
    struct run_fixture f;
    long size;

    run(&f, cut_of_20_s, 19);
    size = ftell(f.file);
    for (long cut = size; cut > 0; cut = cut * 7 / 8) {
        struct scenario_result other = {.runs = 0};

        assert_int_equal(ftruncate(fileno(f.file), cut), 0);
        rewind(f.file);
        assert_int_equal(scenario_result_read(&other, f.file), cut == size);
        scenario_result_close(&other);
    }
    end(&f);
}
