/* Every setting that a core acts on reaches it. */
#include <inttypes.h>

#include "base/macros.h"
#include "conf/table.h"
#include "conf/text.h"
#include "conf/value.h"
#include "node/core/node_options.h"
#include "tests/cmocka.h"

static struct node_options options_after(
        struct conf *conf, const char *const settings[], size_t count)
{
    struct conf_report report;

    conf_init(conf);
    report = (struct conf_report){0};
    for (size_t i = 0; i < count; i++) {
        conf_set(conf, settings[i], &report);
    }
    conf_check(conf, &report);
    assert_string_equal(conf_report_text(&report), "");
    conf_report_close(&report);
    return node_options_of(conf);
}

TEST(settings_reach_their_core)
{
    static const char *const SETTINGS[] = {"cluster.name=loom", "cluster.seed=127.0.0.2:7741",
            "gossip.interval=211ms", "gossip.protocol=v1", "gossip.fanout=4", "gossip.phi=9.5",
            "gossip.min_mean=212ms", "gossip.dead_grace=213s", "gossip.tombstone_grace=214s",
            "gossip.members_max=215", "kv.max_value=3KiB", "kv.max_node_state=200KiB",
            "kv.max_remote=5MiB", "shuffle.vnodes=128", "shuffle.max_frame=7MiB",
            "shuffle.window=1MiB", "shuffle.memory_budget=99MiB", "shuffle.connect_timeout=216ms",
            "shuffle.peer_timeout=217s", "shuffle.reconnect_min=21ms",
            "shuffle.reconnect_max=219ms", "checkpoint.interval=220s",
            "checkpoint.align_timeout=221ms", "checkpoint.patience=3", "checkpoint.expect=5",
            "cluster.new=yes", "node.stop_timeout=9s"};
    static struct conf conf;
    struct node_options o = options_after(&conf, SETTINGS, COUNT_OF(SETTINGS));

    assert_string_equal(o.cluster, "loom");
    assert_true(o.has_seeds);
    assert_true(o.is_cluster_new);
    assert_int_equal(o.stop_timeout_ms, 9000);
    assert_int_equal(o.gossip.interval_ms, 211);
    assert_int_equal(o.gossip.protocol, GOSSIP_PROTOCOL_V1);
    assert_int_equal(o.gossip.fanout, 4);
    assert_true(o.gossip.phi.threshold == 9.5);
    assert_int_equal(o.gossip.phi.min_mean_ms, 212);
    assert_int_equal(o.gossip.dead_grace_ms, 213 * 1000);
    assert_int_equal(o.gossip.tombstone_grace_ms, 214 * 1000);
    assert_int_equal(o.gossip.members_max, 215);
    assert_int_equal(o.gossip.value_max_bytes, 3 << 10);
    assert_int_equal(o.gossip.node_state_max_bytes, 200 << 10);
    assert_int_equal(o.gossip.remote_max_bytes, 5 << 20);
    assert_int_equal(o.pool.vnodes, 128);
    assert_int_equal(o.streams.vnodes, 128);
    assert_int_equal(o.pool.max_frame_bytes, 7 << 20);
    assert_int_equal(o.streams.max_frame_bytes, 7 << 20);
    assert_int_equal(o.streams.window_bytes, 1 << 20);
    assert_int_equal(o.memory_budget_bytes, 99 << 20);
    assert_int_equal(o.pool.connect_timeout_ms, 216);
    assert_int_equal(o.streams.connect_timeout_ms, 216);
    assert_int_equal(o.pool.peer_timeout_ms, 217 * 1000);
    assert_int_equal(o.streams.peer_timeout_ms, 217 * 1000);
    assert_int_equal(o.pool.reconnect_min_ms, 21);
    assert_int_equal(o.pool.reconnect_max_ms, 219);
    assert_int_equal(o.checkpoint.interval_ms, 220 * 1000);
    assert_int_equal(o.checkpoint.align_timeout_ms, 221);
    assert_int_equal(o.streams.align_timeout_ms, 221);
    assert_int_equal(o.checkpoint.patience, 3);
    assert_int_equal(o.checkpoint.expect, 5);
}

/* The default minimum of the mean is one interval. */
TEST(derived_settings_follow_their_source)
{
    static const char *const SETTINGS[] = {"gossip.interval=300ms"};
    static struct conf conf;
    struct node_options o = options_after(&conf, SETTINGS, 1);

    assert_int_equal(o.gossip.phi.min_mean_ms, 300);
    assert_false(o.has_seeds);
    assert_false(o.is_cluster_new);
}

TEST(only_a_node_on_loopback_needs_no_expect)
{
    static const char *const SETTINGS[] = {"gossip.bind=127.0.0.2:7741", "gossip.bind=[::1]:7741",
            "gossip.bind=0.0.0.0:7741", "gossip.bind=[::]:7741", "gossip.bind=192.0.2.7:7741"};
    static struct conf conf;

    for (size_t i = 0; i < COUNT_OF(SETTINGS); i++) {
        const char *const settings[] = {SETTINGS[i], "shuffle.bind=0.0.0.0:7742",
                "security.insecure=yes", "cluster.new=yes"};

        assert_int_equal(options_after(&conf, settings, COUNT_OF(settings)).needs_expect, i >= 2);
    }
}

/* A node of those options starts, and goes through a round of gossip. */
static void expect_start(struct node_options o)
{
    struct node *n = malloc(sizeof(*n));
    struct node_action action;
    struct error err = {.text = ""};

    assert_non_null(n);
    o.id = 1;
    o.generation = 1;
    o.name = "a";
    o.version = "0";
    o.gossip_addr = addr_ipv4(127, 0, 0, 1, 7741);
    assert_int_equal(node_init(n, &o, 1000, &err), 0);
    assert_string_equal(err.text, "");
    node_tick(n, 1000 + o.gossip.interval_ms);
    while (node_next(n, &action)) {
    }
    node_close(n);
    free(n);
}

/* The least budget that passes as a setting is one that a node starts with. */
TEST(the_smallest_budget_starts_a_node)
{
    static const char *const SETTINGS[] = {"shuffle.max_frame=1MiB", "shuffle.memory_budget=17MiB"};
    static struct conf conf;

    expect_start(options_after(&conf, SETTINGS, 2));
}

/* Of the bounds that check-config has for a number, each starts a node, unless
 * another setting forbids it. */
TEST(every_allowed_value_starts_a_node)
{
    static struct conf conf;
    size_t started = 0;

    for (size_t i = 0; i < 2 * CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i / 2];
        uint64_t bound = i % 2 == 0 ? setting->min : setting->max;
        char text[CONF_TEXT_BYTES], assignment[128];
        struct conf_report report;

        if (setting->type == CONF_DURATION) {
            (void)conf_text_duration(bound, text);
        } else if (setting->type == CONF_SIZE || setting->type == CONF_AUTO_SIZE ||
                   setting->type == CONF_COUNT || setting->type == CONF_RATIO) {
            (void)snprintf(text, sizeof(text), "%" PRIu64, bound);
        } else {
            continue;
        }
        (void)snprintf(
                assignment, sizeof(assignment), "%s.%s=%s", setting->section, setting->key, text);
        print_message("%s\n", assignment);
        conf_init(&conf);
        report = (struct conf_report){0};
        conf_set(&conf, assignment, &report);
        conf_check(&conf, &report);
        if (conf_report_text(&report)[0] == '\0') {
            expect_start(node_options_of(&conf));
            started++;
        } else {
            print_message("%s", conf_report_text(&report));
        }
        conf_report_close(&report);
    }
    assert_true(started > 30);
}

static void read_back(const struct conf *conf, struct conf *again)
{
    struct conf_report report = {0};

    conf_init(again);
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        char text[CONF_VALUE_BYTES];

        if (!conf_is_list(setting)) {
            conf_assign(again, setting, bytes_text(conf_value_format(conf, setting, 0, text)),
                    (struct conf_origin){.source = CONF_FLAG}, &report);
        }
    }
    conf_check(again, &report);
    assert_string_equal(conf_report_text(&report), "");
    conf_report_close(&report);
}

/* A setting must not act differently merely because somebody has written its value down. */
TEST(printed_settings_mean_the_same_as_the_original_ones)
{
    static const char *const SETTINGS[] = {"shuffle.window=2MiB", "admin.bind=127.0.0.1:7743"};
    static struct conf conf, again;

    for (size_t count = 0; count <= COUNT_OF(SETTINGS); count++) {
        (void)options_after(&conf, SETTINGS, count);
        read_back(&conf, &again);
        assert_int_equal(node_options_of(&again).streams.window_bytes, count == 0 ? 0 : 2 << 20);
        assert_int_equal(again.admin.bind.is_auto, count < 2);
        assert_int_equal(again.admin.bind.addr.port, 7743);
    }
}
