/* Flags, and the rules between settings. */
#include "tests/unit/conf/fixture.h"

#include "base/macros.h"

static void flag(struct fixture *f, const char *assignment)
{
    conf_set(&f->conf, assignment, &f->report);
}

/* Checks the rules between the settings, compares the report, and clears it. */
static void expect_report(struct fixture *f, const char *report)
{
    conf_check(&f->conf, &f->report);
    fixture_expect(f, report);
    conf_report_close(&f->report);
}

FIXTURE_TEST(a_flag_overrides_file_and_environment)
{
    struct fixture *f = *state;
    char name[] = "WEFT_NODE_NAME=beta";
    char seed[] = "WEFT_CLUSTER_SEED=b:1";
    char *variables[] = {name, seed, NULL};

    fixture_parse(f, "[node]\nname = alpha\n[cluster]\nseed = a:1\n");
    conf_read_env(&f->conf, variables, &f->report);
    flag(f, "node.name=gamma");
    flag(f, "node.name=a=b.c");
    flag(f, "cluster.seed=c:1");
    flag(f, "cluster.seed=d:1");
    fixture_expect(f, "");
    assert_string_equal(f->conf.node.name, "a=b.c");
    assert_int_equal(f->conf.cluster.seed.count, 2);
    assert_string_equal(f->conf.cluster.seed.items[0].host, "c");
    flag(f, "cluster.seed=");
    assert_int_equal(f->conf.cluster.seed.count, 0);
}

FIXTURE_TEST(a_malformed_flag_is_a_mistake)
{
    struct fixture *f = *state;
    char long_name[400] = "node.";

    flag(f, "node.name");
    flag(f, "name=alpha");
    flag(f, "name=a.b");
    flag(f, "gossip.fanot=3");
    flag(f, "gossip.fanout=0");
    memset(long_name + 5, 'x', sizeof(long_name) - 6);
    long_name[390] = '=';
    long_name[399] = '\0';
    flag(f, long_name);
    assert_int_equal(f->report.mistakes, 6);
    conf_report_close(&f->report);

    flag(f, "node.name");
    flag(f, "gossip.fanot=3");
    flag(f, "gossip.fanout=0");
    fixture_expect(f, "flag: \"node.name\" must be section.key=value, as in "
                      "gossip.interval=250ms\n"
                      "flag: gossip.fanot: there is no such setting; the nearest is "
                      "gossip.fanout\n"
                      "flag: gossip.fanout: \"0\" must be a whole number between 1 and "
                      "16\n");
}

FIXTURE_TEST(an_open_port_is_rejected_unless_allowed)
{
    struct fixture *f = *state;

    fixture_parse(f, "[gossip]\nbind = 0.0.0.0:7741\n");
    flag(f, "shuffle.bind=[2001:db8::1]:7742");
    expect_report(f, "t.ini:2: gossip.bind: \"0.0.0.0:7741\" is open to the "
                     "network, where anyone could join the cluster and read "
                     "its data; create a cluster key with \"weft keys gen > "
                     "FILE\" and set security.key_file, or allow unencrypted "
                     "traffic with security.insecure = yes\n"
                     "flag: shuffle.bind: \"[2001:db8::1]:7742\" is open to "
                     "the network, where anyone could join the cluster and "
                     "read its data; create a cluster key with \"weft keys "
                     "gen > FILE\" and set security.key_file, or allow "
                     "unencrypted traffic with security.insecure = yes\n");

    flag(f, "security.key_file=/etc/weft/weft.key");
    expect_report(f, "");
    f->conf.security.key_file[0] = '\0';

    flag(f, "security.insecure=yes");
    expect_report(f, "");
}

TEST(a_loopback_port_needs_no_permission)
{
    static const char *const binds[] = {
            "gossip.bind=127.0.0.1:0", "gossip.bind=127.3.2.1:7741", "gossip.bind=[::1]:7741"};

    for (size_t i = 0; i < COUNT_OF(binds); i++) {
        struct fixture *f = fixture_open();

        flag(f, binds[i]);
        expect_report(f, "");
        fixture_close(f);
    }
}

struct rule {
    const char *allowed;
    const char *refused;
    const char *report;
};

FIXTURE_TEST(a_loopback_address_with_remote_seeds_is_a_mistake)
{
    struct fixture *f = *state;

    fixture_parse(f, "[cluster]\nseed = here:1\nseed = 127.0.0.1:7\n");
    expect_report(f, "");
    flag(f, "cluster.seed=10.5.0.2:7741");
    expect_report(f, "default: gossip.bind: \"127.0.0.1:7741\" is a loopback "
                     "address, from which the seed 10.5.0.2:7741 cannot be "
                     "reached; bind to 0.0.0.0:7741\n");

    flag(f, "gossip.bind=[::]:7741");
    flag(f, "security.insecure=yes");
    expect_report(f, "default: shuffle.bind: \"127.0.0.1:7742\" is a loopback "
                     "address but gossip.bind is not, so other nodes would find this "
                     "node and be unable to connect; bind to [::]:7742\n");

    flag(f, "shuffle.advertise=10.5.0.9:7742"); /* a proxy forwards them */
    expect_report(f, "");
}

TEST(a_limit_above_its_budget_is_a_mistake)
{
    static const struct rule rules[] = {
            {"shuffle.memory_budget=80MiB", "shuffle.memory_budget=64MiB",
                    "flag: shuffle.memory_budget: 64MiB must be at least "
                    "80MiB, because shuffle.max_frame is 64MiB\n"},
            {"shuffle.max_frame=112MiB", "shuffle.max_frame=113MiB",
                    "flag: shuffle.max_frame: 113MiB must be at most 112MiB, "
                    "because shuffle.memory_budget is 128MiB\n"},
            {"shuffle.window=128MiB", "shuffle.window=134217729",
                    "flag: shuffle.window: 134217729 must be at most 128MiB, "
                    "because shuffle.memory_budget is 128MiB\n"},
            {"shuffle.reconnect_min=10s", "shuffle.reconnect_min=10001ms",
                    "flag: shuffle.reconnect_min: 10001ms must be at most 10s, "
                    "because shuffle.reconnect_max is 10s\n"},
    };

    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        struct fixture *f = fixture_open();

        print_message("%s\n", rules[i].refused);
        flag(f, rules[i].allowed);
        expect_report(f, "");
        flag(f, rules[i].refused);
        expect_report(f, rules[i].report);
        fixture_close(f);
    }
}

TEST(a_conflict_is_reported_at_the_latest_origin)
{
    static const struct {
        const char *text;
        const char *report;
    } ROWS[] = {
            {"[shuffle]\nmax_frame = 120MiB\n", "t.ini:2: shuffle.max_frame: "},
            {"[shuffle]\nmax_frame = 120MiB\nmemory_budget = 130MiB\n",
                    "t.ini:3: shuffle.memory_budget: "},
            {"[shuffle]\nmemory_budget = 130MiB\nmax_frame = 120MiB\n",
                    "t.ini:3: shuffle.max_frame: "},
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct fixture *f = fixture_open();

        fixture_parse(f, ROWS[i].text);
        conf_check(&f->conf, &f->report);
        assert_int_equal(f->report.mistakes, 1);
        assert_memory_equal(conf_report_text(&f->report), ROWS[i].report, strlen(ROWS[i].report));
        fixture_close(f);
    }
}

FIXTURE_TEST(a_repeated_peer_and_the_own_id_are_mistakes)
{
    struct fixture *f = *state;

    fixture_parse(f, "[node]\nid = 7\n[shuffle]\npeer = 8@10.0.0.8:1\n"
                     "peer = 9@10.0.0.9:1\npeer = 8@10.0.0.8:2\npeer = 7@10.0.0.7:1\n");
    expect_report(f, "t.ini:6: shuffle.peer: node 8 is listed twice\n"
                     "t.ini:7: shuffle.peer: node 7 is this node itself\n");
}

FIXTURE_TEST(an_empty_min_mean_is_the_interval)
{
    struct fixture *f = *state;

    flag(f, "gossip.interval=100ms");
    conf_check(&f->conf, &f->report);
    assert_int_equal(f->conf.gossip.min_mean_ms, 100);
    flag(f, "gossip.min_mean=70ms");
    conf_check(&f->conf, &f->report);
    assert_int_equal(f->conf.gossip.min_mean_ms, 70);
}

FIXTURE_TEST(setting_that_is_given_its_default_value_counts_as_set)
{
    struct fixture *f = *state;

    assert_true(f->conf.admin.bind.is_auto);
    flag(f, "admin.bind=127.0.0.1:7743");
    assert_false(f->conf.admin.bind.is_auto);
}

FIXTURE_TEST(empty_admin_address_turns_the_listener_off)
{
    struct fixture *f = *state;

    flag(f, "admin.bind=");
    expect_report(f, "");
    assert_int_equal(f->conf.admin.bind.addr.family, ADDR_NONE);
}

FIXTURE_TEST(memory_limit_below_the_settings_gets_a_warning)
{
    struct fixture *f = *state;
    char text[CONF_WARNING_BYTES];

    assert_false(conf_memory_warning(&f->conf, UINT64_MAX, 0, text));
    assert_false(conf_memory_warning(&f->conf, 192 << 20, 0, text));
    assert_true(conf_memory_warning(&f->conf, 64 << 20, 0, text));
    assert_string_equal(text,
            "the system limits this node to 64 MiB of memory, which is less than its settings "
            "allow, so it may be killed under load; raise that limit to 512 MiB, or set "
            "shuffle.memory_budget=21MiB and shuffle.max_frame=5MiB and kv.max_remote=8MiB");
    assert_true(conf_memory_warning(&f->conf, 50 << 20, 0, text));
    assert_null(strstr(text, "or set"));
    assert_true(conf_memory_warning(&f->conf, 50 << 20, UINT64_MAX, text));
    assert_non_null(strstr(text, "may be throttled"));
}

/* Follows each of the warning's two remedies, and checks that it is the only step needed. */
static void follow_memory_advice(struct fixture *f, uint64_t limit_bytes)
{
    char text[CONF_WARNING_BYTES];
    char next[CONF_WARNING_BYTES];
    uint64_t raised_mib;

    expect_report(f, "");
    if (!conf_memory_warning(&f->conf, limit_bytes, 0, text)) {
        return;
    }
    raised_mib = strtoull(strstr(text, "limit to ") + strlen("limit to "), NULL, 10);
    assert_false(conf_memory_warning(&f->conf, raised_mib << 20, 0, next));
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) {
        if (strchr(word, '=') != NULL) {
            flag(f, word);
        }
    }
    expect_report(f, "");
    assert_false(conf_memory_warning(&f->conf, limit_bytes, 0, next));
}

TEST(advice_about_memory_works_in_one_step)
{
    static const char *const files[] = {
            "",
            "[shuffle]\nwindow = 128MiB\n",
            "[shuffle]\nmemory_budget = 2GiB\nmax_frame = 1GiB\n",
            "[shuffle]\nmemory_budget = 17409KiB\nmax_frame = 1MiB\n[kv]\nmax_remote = 1GiB\n",
    };

    for (size_t i = 0; i < COUNT_OF(files); i++) {
        for (uint64_t limit = 51 << 20; limit < UINT64_C(3) << 30; limit += limit / 7) {
            struct fixture *f = fixture_open();

            fixture_parse(f, files[i]);
            follow_memory_advice(f, limit);
            fixture_close(f);
        }
    }
}
