/* Scenario files: parsing, and the message of each error. */
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "tests/sim/scenario/fixture.h"

static const char full[] = "[scenario]\n"
                           "nodes = 12\n"
                           "duration = 10m\n"
                           "runs = 20\n"
                           "seed = 7\n"
                           "data_dir = yes\n"
                           "[groups]\n"
                           "rack-a = 1-6\n"
                           "rack-b = 7-11,12\n"
                           "both = rack-a,rack-b\n"
                           "[link]\n"
                           "delay = 300us\n"
                           "loss = 0.1%\n"
                           "[link rack-a rack-b]\n"
                           "delay = 2ms\n"
                           "[link 1 > 2]\n"
                           "loss = 5%\n"
                           "datagram_bandwidth = 1MiB\n"
                           "[load]\n"
                           "keys = 20\n"
                           "value = 1KiB\n"
                           "every = 5s\n"
                           "stage = words rack-a 7-8 100/s 100\n"
                           "[events]\n"
                           "at = 4m heal\n"
                           "at = 1m cut rack-a > rack-b\n"
                           "at = 5m clock 4 -1h\n"
                           "at = 5m churn both 20% 3m\n"
                           "at = 6m link 1 2 loss=30% delay=1s\n"
                           "[gossip]\n"
                           "interval = 300ms\n"
                           "[checkpoint]\n"
                           "interval = 10s\n";

TEST(all_sections_are_parsed)
{
    struct fixture *f = fixture_open();
    const struct scenario *s = &f->scenario;

    fixture_parse(f, full);
    fixture_expect(f, "");
    assert_int_equal(s->nodes, 12);
    assert_int_equal(s->duration_ms, 600000);
    assert_int_equal(s->runs, 20);
    assert_int_equal(s->seed, 7);
    assert_true(s->has_disk);
    assert_int_equal(scenario_count_nodes(&s->groups[2].nodes), 6);
    assert_int_equal(scenario_count_nodes(&s->groups[3].nodes), 12);
    assert_int_equal(s->keys, 20);
    assert_int_equal(s->value_bytes, 1024);
    assert_int_equal(s->every_ms, 5000);
    assert_string_equal(s->stages[0].name, "words");
    assert_int_equal(s->stages[0].pace_us, 10000);
    assert_int_equal(scenario_count_nodes(&s->stages[0].sinks), 2);
    assert_int_equal(f->conf.gossip.interval_ms, 300);
    assert_int_equal(f->conf.gossip.min_mean_ms, 300);
    assert_int_equal(f->conf.checkpoint.interval_ms, 10000);
    fixture_close(f);
}

/* The sections of links are the first three. */
TEST(events_are_parsed)
{
    struct fixture *f = fixture_open();
    const struct scenario_event *e = f->scenario.events + 3;

    fixture_parse(f, full);
    assert_int_equal(f->scenario.events_count, 8);
    assert_int_equal(e[0].verb, SCENARIO_JOIN);
    assert_int_equal(e[1].verb, SCENARIO_CUT);
    assert_true(e[1].is_one_way);
    assert_string_equal(e[1].text, "cut rack-a > rack-b");
    assert_int_equal(e[2].verb, SCENARIO_CLOCK);
    assert_int_equal(e[2].clock_ms, -3600000);
    assert_int_equal(e[3].verb, SCENARIO_CHURN);
    assert_int_equal(e[3].for_ms, 180000);
    assert_int_equal(e[4].link.delay_us, 1000000);
    fixture_close(f);
}

/* The elements of all sections for this link. */
static struct world_link link_of(const struct scenario *s, uint64_t from, uint64_t to)
{
    struct world_link link = {0};

    for (size_t i = 0; i < 3; i++) {
        if (scenario_affects_link(&s->events[i], from, to)) {
            scenario_apply(&s->events[i], &link);
        }
    }
    return link;
}

TEST(a_later_link_section_overrides_the_elements_it_sets)
{
    struct fixture *f = fixture_open();
    struct world_link link;

    fixture_parse(f, full);
    link = link_of(&f->scenario, 9, 3);
    assert_int_equal(link.delay_us, 2000);
    assert_true(link.loss > 0.0009 && link.loss < 0.0011);
    link = link_of(&f->scenario, 1, 2);
    assert_int_equal(link.delay_us, 300);
    assert_true(link.loss > 0.049 && link.loss < 0.051);
    assert_int_equal(link.datagram_bytes_per_s, 1 << 20);
    link = link_of(&f->scenario, 2, 1);
    assert_int_equal(link.datagram_bytes_per_s, 0);
    fixture_close(f);
}

TEST(other_spellings_are_accepted)
{
    struct fixture *f = fixture_open();
    const struct scenario *s = &f->scenario;

    fixture_parse(f, "\xef\xbb\xbf[ Scenario ]\r\n"
                     "  Nodes = 4 ; few\r\n"
                     "  DURATION = \"1m 30s\"\r\n"
                     "  data-dir = True\r\n"
                     "[Groups]\nRack-A = 1-2\n"
                     "[Link\xc2\xa0rack-a 3]\ndelay = 300 US\nLoss = 0.5 %\n"
                     "[LOAD]\nkeys = 5\nvalue = 1K\n"
                     "[events]\nAt = 10s\xc2\xa0Kill\xc2\xa0rack-a # both\n"
                     "[Gossip]\nInterval = 0.25s\n");
    fixture_expect(f, "");
    assert_int_equal(s->nodes, 4);
    assert_int_equal(s->duration_ms, 90000);
    assert_true(s->has_disk);
    assert_int_equal(s->events[0].link.delay_us, 300);
    assert_true(s->events[0].link.loss == 0.005);
    assert_int_equal(s->value_bytes, 1024);
    assert_int_equal(s->events_count, 2);
    assert_int_equal(s->events[1].at_ms, 10000);
    assert_int_equal(f->conf.gossip.interval_ms, 250);
    fixture_close(f);
}

#define HEAD "[scenario]\nnodes = 4\nduration = 1m\n"

/* Scenarios and their errors. */
static const struct {
    const char *text;
    const char *report;
} mistakes[] = {
        {"", "t.ini: scenario.nodes is missing: write the number of "
             "nodes, as in nodes = 3\n"
             "t.ini: scenario.duration is missing: write the virtual time "
             "of a run, as in duration = 10m\n"},
        {"[scenario]\nnodes = 0\nduration = 3\n",
                "t.ini:2: scenario.nodes: \"0\" must be a whole number between "
                "1 and 1024\n"
                "t.ini:3: scenario.duration: \"3\" needs a unit, as in 3s\n"},
        {"[scenario]\nnodes = 3\nnodes = 4\nduration = 1m\n",
                "t.ini:3: scenario.nodes: is already set in line 2: remove "
                "one of them\n"},
        {"[scenario]\nnods = 3\n", "t.ini:2: scenario.nods: there is no such setting; the "
                                   "nearest is nodes\n"
                                   "t.ini: scenario.nodes is missing: write the number of "
                                   "nodes, as in nodes = 3\n"
                                   "t.ini: scenario.duration is missing: write the virtual time "
                                   "of a run, as in duration = 10m\n"},
        {"[events]\nat = 1s kill 3\n" HEAD,
                "t.ini:1: [events]: [scenario] with nodes = N must be above "
                "this section\n"},
        {"nodes = 3\n" HEAD, "t.ini:1: nodes: appears before the first section; add a "
                             "section header such as [node] above it\n"},
        {HEAD "runs = 0\nseed = x\ndata_dir = maybe\n",
                "t.ini:4: scenario.runs: \"0\" must be a whole number between "
                "1 and 10000\n"
                "t.ini:5: scenario.seed: \"x\" must be a whole number between "
                "0 and 18446744073709551615\n"
                "t.ini:6: scenario.data_dir: \"maybe\" must be yes or no\n"},
        {HEAD "[event]\n", "t.ini:4: [event]: there is no such section; the nearest is "
                           "events\n"},
        {HEAD "[http]\n[groups]\na = 1\n[events]\nat = 1s explode\n"
              "at = 1s kill xyz\n[link]\ncolour = 1\n",
                "t.ini:4: [http]: there is no such section; there are "
                "scenario, groups, link, load, events, gossip, kv, shuffle, "
                "checkpoint\n"
                "t.ini:8: events.at: there is no event \"explode\"; there are "
                "cut, join, isolate, rejoin, heal, link, reset, kill, lose, "
                "leave, restart, replace, pause, resume, freeze, thaw, "
                "clock, churn, barrier\n"
                "t.ini:9: events.at: there is no group \"xyz\" in [groups] "
                "above; there are all, a\n"
                "t.ini:11: link.colour: there is no such setting; there are "
                "delay, jitter, loss, burst, doubled, reordered, "
                "reordered_by, datagram_bandwidth, queue, datagram_max, "
                "refused, stream_bandwidth\n"},
        {HEAD "[log]\nlevel = debug\n",
                "t.ini:4: [log]: has no effect in a simulation: remove it\n"},
        {HEAD "[groups]\na = 1-5\nall = 1\n3rd = 1\nb = 2-1\nc = x\na,b = 1\n",
                "t.ini:5: groups.a: \"1-5\": the nodes are 1 to 4\n"
                "t.ini:6: groups.all: is a group already\n"
                "t.ini:7: groups.3rd: is not a valid group name: it must be at "
                "most 32 bytes without spaces, commas or >, and not begin with "
                "a digit\n"
                "t.ini:8: groups.b: \"2-1\": the nodes are 1 to 4\n"
                "t.ini:9: groups.c: there is no group \"x\" in [groups] above; "
                "there are all\n"
                "t.ini:10: groups.a,b: is not a valid group name: it must be "
                "at most 32 bytes without spaces, commas or >, and not begin "
                "with a digit\n"},
        {HEAD "[groups]\nrack = 1-2\nrack = 3\nrest = rick\nodd = 1,,3\n"
              "even = 2x\n",
                "t.ini:6: groups.rack: is a group already\n"
                "t.ini:7: groups.rest: there is no group \"rick\" in [groups] "
                "above; the nearest is rack\n"
                "t.ini:8: groups.odd: \"1,,3\" must be nodes like 3 or 1-6 or "
                "groups, with commas between them\n"
                "t.ini:9: groups.even: \"2x\" is neither a node nor a range of "
                "nodes such as 1-6\n"},
        {HEAD "[link]\ndelays = 1ms\ndelay = 2m\nloss = 0.1\njitter = 3\n"
              "doubled = 101%\nburst = x\nqueue = 0\n",
                "t.ini:5: link.delays: there is no such setting; the nearest "
                "is delay\n"
                "t.ini:6: link.delay: \"2m\" must be a duration like 300us or "
                "2ms, at most 1m\n"
                "t.ini:7: link.loss: \"0.1\" must be a share like 0.1%, 0% to "
                "100%\n"
                "t.ini:8: link.jitter: \"3\" must be a duration like 300us or "
                "2ms, at most 1m\n"
                "t.ini:9: link.doubled: \"101%\" must be a share like 0.1%, 0% "
                "to 100%\n"
                "t.ini:10: link.burst: \"x\" must be a number between 0 and "
                "1000000\n"
                "t.ini:11: link.queue: \"0\" must be a size between 1 and "
                "1TiB\n"},
        {HEAD "[link 1]\ndelay = 1s\n[link 1 < 2]\n[link 1 > 9]\n"
              "[link 1 2]\nloss = 1%\nloss = 2%\n",
                "t.ini:6: [link 1 < 2]: must be A B for both directions, or "
                "A > B for one\n"
                "t.ini:7: [link 1 > 9]: \"9\": the nodes are 1 to 4\n"
                "t.ini:10: link 1 2.loss: is already set in line 9: remove "
                "one of them\n"},
        {HEAD "[load]\nkey = 3\nkeys = 0\nvalue = 3\nevery = 1ms\n"
              "stage = words 1 2\nstage = a/b 1 2 1/s 16\n"
              "stage = laminar 1 2 1/s 16\nstage = w 1 5 1/s 16\n"
              "stage = w 1 2 100 16\nstage = w 1 2 1/s 3\n",
                "t.ini:5: load.key: there is no such setting; the nearest is "
                "keys\n"
                "t.ini:6: load.keys: \"0\" must be a whole number between 1 "
                "and 10000\n"
                "t.ini:7: load.value: \"3\" must be a size between 16 and "
                "32KiB\n"
                "t.ini:8: load.every: \"1ms\" must be a duration between 20ms "
                "and 24h\n"
                "t.ini:9: load.stage: must be NAME SOURCES SINKS RATE BYTES, "
                "as in words rack-a rack-b 100/s 100\n"
                "t.ini:10: load.stage: \"a/b\" is not a valid stage name: it "
                "must be 1 to 64 of A-Z a-z 0-9 . _ -, and not laminar\n"
                "t.ini:11: load.stage: \"laminar\" is not a valid stage name: "
                "it must be 1 to 64 of A-Z a-z 0-9 . _ -, and not laminar\n"
                "t.ini:12: load.stage: \"5\": the nodes are 1 to 4\n"
                "t.ini:13: load.stage: \"100\" must be a rate like 100/s, 1/s "
                "to 100000/s\n"
                "t.ini:14: load.stage: \"3\" must be a size between 16 and "
                "64KiB\n"},
        {HEAD "[load]\nkeys = 10000\nevery = 20ms\n"
              "stage = w all 1 100000/s 16\n",
                "t.ini: load.stage: the sources send 24000000 records in a "
                "run, and may send 4000000: make the rates smaller or the "
                "duration shorter\n"
                "t.ini:5: load.keys: the nodes write 120040000 times in a "
                "run, and may write 4000000 times: make load.every longer\n"},
        {HEAD "[events]\nin = 1s heal\nat = 1s\nat = soon heal\nat = 1s hael\n"
              "at = 1s heal 3\nat = 1m heal\n",
                "t.ini:5: events.in: an event is written at = TIME EVENT\n"
                "t.ini:6: events.at: must be a time and an event, as in 1m "
                "cut rack-a rack-b\n"
                "t.ini:7: events.at: \"soon\" must be a duration between 0ms "
                "and 168h\n"
                "t.ini:8: events.at: there is no event \"hael\"; the nearest "
                "is heal\n"
                "t.ini:9: events.at: heal takes no words\n"
                "t.ini:10: events.at: the run ends before this event: make "
                "scenario.duration longer\n"},
        {HEAD "[events]\nat = 1s kill\nat = 1s kill 3 4\nat = 1s cut 1\n"
              "at = 1s reset 1 > 2\nat = 1s clock 1 1h\nat = 1s clock 1 +h\n"
              "at = 1s churn 1 20%\nat = 1s churn 1 0% 3s\nat = 1s link 1 2\n"
              "at = 1s link 1 2 loss\nat = 1s link 1 2 lass=3%\n"
              "at = 1s link 1 2 loss=3% x\n",
                "t.ini:5: events.at: kill takes nodes, as in 3 or 1-6,9\n"
                "t.ini:6: events.at: kill takes nodes, as in 3 or 1-6,9\n"
                "t.ini:7: events.at: cut takes A B for both directions, or A "
                "> B for one\n"
                "t.ini:8: events.at: reset takes A B, as in 1 2-3\n"
                "t.ini:9: events.at: \"1h\" must be a time with its sign, as "
                "in +1h\n"
                "t.ini:10: events.at: \"h\" must be a duration between 1ms and "
                "9600h\n"
                "t.ini:11: events.at: churn takes nodes, a share per minute "
                "and a time, as in rack-a 20% 5m\n"
                "t.ini:12: events.at: \"0%\" must be a share above 0%\n"
                "t.ini:13: events.at: link takes A B and elements, as in 1-3 "
                "4 loss=30%\n"
                "t.ini:14: events.at: must be A B for both directions, or A "
                "> B for one\n"
                "t.ini:15: events.at: lass: there is no such setting; the "
                "nearest is loss\n"
                "t.ini:16: events.at: x: there is no such setting; there are "
                "delay, jitter, loss, burst, doubled, reordered, "
                "reordered_by, datagram_bandwidth, queue, datagram_max, "
                "refused, stream_bandwidth\n"},
        {HEAD "[gossip]\nintervall = 1s\nbind = 127.0.0.1:1\ninterval = 1s\n"
              "interval = 2s\n",
                "t.ini:5: gossip.intervall: there is no such setting; the "
                "nearest is gossip.interval\n"
                "t.ini:6: gossip.bind: has no effect in a simulation: remove "
                "it\n"
                "t.ini:8: gossip.interval: is already set on line 7; remove "
                "one of the two lines\n"},
        {HEAD "[gossip]\ninterval = 1ms\n",
                "t.ini:5: gossip.interval: \"1ms\" must be a duration between "
                "50ms and 1m\n"},
        {HEAD "[shuffle]\nmemory_budget = 17MiB\n",
                "t.ini:5: shuffle.memory_budget: 17MiB must be at least "
                "80MiB, because shuffle.max_frame is 64MiB\n"},
        {HEAD "[load]\nvalue = 16KiB\nkeys = 1\n", "t.ini:5: load.value: 16384 bytes are more than "
                                                   "kv.max_value, which is 8192\n"},
};

TEST(every_error_is_reported_with_its_line)
{
    for (size_t i = 0; i < COUNT_OF(mistakes); i++) {
        struct fixture *f = fixture_open();

        print_message("%s\n", mistakes[i].text);
        fixture_parse(f, mistakes[i].text);
        fixture_expect(f, mistakes[i].report);
        fixture_close(f);
    }
}

TEST(keys_beyond_the_state_limit_are_rejected)
{
    struct fixture *f = fixture_open();

    fixture_parse(f, HEAD "[load]\nvalue = 8KiB\nkeys = 130\n");
    assert_int_equal(f->report.mistakes, 1);
    assert_contains(conf_report_text(&f->report), "t.ini:6: load.keys: 130 keys take ");
    fixture_close(f);
}

/* One item more than the limit. */
static void expect_bound(
        const char *head, const char *line, size_t most, bool is_numbered, const char *sentence)
{
    struct fixture *f = fixture_open();
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);

    (void)fprintf(out, "[scenario]\nnodes = 4\nduration = 1m\n%s", head);
    for (size_t i = 0; i <= most; i++) {
        if (is_numbered) {
            (void)fprintf(out, "g%zu%s\n", i, line);
        } else {
            (void)fprintf(out, "%s\n", line);
        }
    }
    (void)fclose(out);
    fixture_parse(f, text);
    assert_int_equal(f->report.mistakes, 1);
    assert_contains(conf_report_text(&f->report), sentence);
    free(text);
    fixture_close(f);
}

TEST(lists_beyond_their_limit_are_rejected)
{
    expect_bound(
            "[groups]\n", " = 1", SCENARIO_GROUPS_MAX - 1, true, "there may be 65 groups with all");
    expect_bound("", "[link 1 2]", SCENARIO_EVENTS_MAX, false,
            "there may be 512 events and sections of links");
    expect_bound("[load]\n", "stage = w 1 2 1/s 16", SCENARIO_STAGES_MAX, false,
            "there may be 16 stages");
    expect_bound(
            "[events]\n", "at = 1s heal", SCENARIO_EVENTS_MAX, false, "there may be 512 events");
}

/* --- settings of three sources -------------------------------------------------- */

TEST(flags_override_the_scenario_and_that_the_operator)
{
    struct fixture *f = fixture_open();
    const char *sets[] = {"gossip.phi=9"};

    conf_set(&f->conf, "gossip.interval=1s", &f->report);
    conf_set(&f->conf, "gossip.fanout=5", &f->report);
    conf_set(&f->conf, "gossip.phi=7", &f->report);
    fixture_read(f, HEAD "[gossip]\nphi = 8\ninterval = 300ms\n");
    scenario_apply_flags(&f->scenario, sets, 1);
    fixture_expect(f, "");
    assert_int_equal(f->conf.gossip.fanout, 5);
    assert_int_equal(f->conf.gossip.interval_ms, 300);
    assert_true(f->conf.gossip.phi > 8.9);
    fixture_close(f);
}

/* For example an address that is open to the network. */
TEST(operator_settings_without_effect_are_ignored)
{
    struct fixture *f = fixture_open();

    conf_set(&f->conf, "gossip.bind=0.0.0.0:7741", &f->report);
    conf_set(&f->conf, "cluster.seed=10.0.0.1:7741", &f->report);
    fixture_parse(f, HEAD);
    fixture_expect(f, "");
    assert_int_equal(f->conf.cluster.seed.count, 0);
    fixture_close(f);
}

TEST(flags_without_effect_are_rejected)
{
    struct fixture *f = fixture_open();
    const char *sets[] = {"log.level=debug", "gossip.interval=0"};

    fixture_read(f, HEAD);
    scenario_apply_flags(&f->scenario, sets, 2);
    fixture_expect(f, "flag: gossip.interval: \"0\" must be a duration between 50ms and "
                      "1m\n"
                      "flag: log.level: has no effect in a simulation: remove it\n");
    fixture_close(f);
}
