#include "tests/unit/conf/fixture.h"

#include "base/macros.h"
#include "conf/text.h"

static int parse(struct fixture *f, const char *section, const char *key, const char *text)
{
    const struct conf_setting *setting = conf_find(section, key);

    assert_non_null(setting);
    return conf_value_parse(&f->conf, setting, bytes_text(text), 0, NULL);
}

static bool has_bounds(const struct conf_setting *setting)
{
    return setting->type == CONF_DURATION || setting->type == CONF_INTERVAL ||
           setting->type == CONF_SIZE || setting->type == CONF_AUTO_SIZE ||
           setting->type == CONF_COUNT || setting->type == CONF_RATIO;
}

/* A number in the notation of the setting. */
static struct bytes written(
        const struct conf_setting *setting, uint64_t number, char text[static CONF_TEXT_BYTES])
{
    if (setting->type == CONF_DURATION || setting->type == CONF_INTERVAL) {
        return bytes_text(conf_text_duration(number, text));
    }
    (void)snprintf(text, CONF_TEXT_BYTES, "%llu", (unsigned long long)number);
    return bytes_text(text);
}

static int try_number(struct fixture *f, const struct conf_setting *setting, uint64_t number)
{
    char text[CONF_TEXT_BYTES];

    print_message("%s.%s = %llu\n", setting->section, setting->key, (unsigned long long)number);
    return conf_value_parse(&f->conf, setting, written(setting, number, text), 0, NULL);
}

FIXTURE_TEST(a_number_outside_its_bounds_is_rejected)
{
    struct fixture *f = *state;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];

        if (!has_bounds(setting)) {
            continue;
        }
        assert_int_equal(try_number(f, setting, setting->min), 0);
        assert_int_equal(try_number(f, setting, setting->max), 0);
        if (setting->min > 0) {
            assert_int_equal(try_number(f, setting, setting->min - 1), ERR_INVALID);
        }
        if (setting->max < UINT64_MAX) {
            assert_int_equal(try_number(f, setting, setting->max + 1), ERR_INVALID);
        }
    }
}

/* 0 means no interval, and needs no unit. */
FIXTURE_TEST(an_interval_of_zero_is_accepted)
{
    const struct conf_setting *setting = conf_find("checkpoint", "interval");
    struct fixture *f = *state;
    char text[CONF_VALUE_BYTES];

    assert_int_equal(parse(f, "checkpoint", "interval", "50ms"), 0);
    assert_int_equal(f->conf.checkpoint.interval_ms, 50);
    assert_int_equal(parse(f, "checkpoint", "interval", "1ms"), ERR_INVALID);
    assert_int_equal(parse(f, "checkpoint", "interval", ""), ERR_INVALID);
    assert_int_equal(parse(f, "checkpoint", "interval", "0"), 0);
    assert_int_equal(f->conf.checkpoint.interval_ms, 0);
    assert_int_equal(parse(f, "checkpoint", "interval", "0s"), 0);
    assert_int_equal(conf_value_parse(&f->conf, setting,
                             bytes_text(conf_value_format(&f->conf, setting, 0, text)), 0, NULL),
            0);
    assert_int_equal(f->conf.checkpoint.interval_ms, 0);
    assert_string_equal(conf_value_phrase(setting, text), "0, or a duration between 50ms and 24h");
}

FIXTURE_TEST(a_text_outside_its_bounds_is_rejected)
{
    struct fixture *f = *state;
    char text[CONF_VALUE_BYTES];

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        struct bytes longest = bytes_of(text, setting->max);

        if (!conf_is_text(setting)) {
            continue;
        }
        print_message("%s.%s\n", setting->section, setting->key);
        memset(text, 'x', sizeof(text));
        assert_int_equal(conf_value_parse(&f->conf, setting, longest, 0, NULL), 0);
        longest.size++;
        assert_int_equal(conf_value_parse(&f->conf, setting, longest, 0, NULL), ERR_INVALID);
        assert_int_equal(conf_value_parse(&f->conf, setting, bytes_of(text, 0), 0, NULL),
                conf_may_be_empty(setting) ? 0 : ERR_INVALID);
    }
}

FIXTURE_TEST(a_text_that_no_file_can_hold_is_rejected)
{
    static const char *const wrong[] = {"a ;b", "a\t#b", ";x", "#x", "a\nb", "a\x7f", "\xff",
            "a\tb", "\"a #b\"", "\"a", "\"a\" b", "\"a\" \"b\"", "\xe2\x80\x9cx"};
    static const char *const right[] = {"a;b", "a#b", "a = b", "[x]", "na\xc3\xafve", "a b"};
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%zu: %s\n", i, wrong[i]);
        assert_int_equal(parse(f, "node", "name", wrong[i]), ERR_INVALID);
    }
    for (size_t i = 0; i < COUNT_OF(right); i++) {
        print_message("%s\n", right[i]);
        assert_int_equal(parse(f, "node", "name", right[i]), 0);
        assert_string_equal(f->conf.node.name, right[i]);
    }
}

struct spelling {
    const char *text;
    const char *value;
};

FIXTURE_TEST(space_and_quotes_around_a_text_are_removed)
{
    static const struct spelling rows[] = {{" x ", "x"}, {"x\r\n", "x"}, {"\xef\xbb\xbfx", "x"},
            {"\xc2\xa0x\xe2\x80\x8b", "x"}, {"\"x y\"", "x y"}, {"'x'", "x"}, {"' \"x\" '", "x"},
            {"\"x\" ; comment", "x"}, {"\"\"", ""}, {"\"it's\"", "it's"},
            {"\xe2\x80\x9cx\xe2\x80\x9d", "x"}, {"\xe2\x80\x9ex\xe2\x80\x9c", "x"},
            {"\xc2\xabx\xc2\xbb", "x"}, {"o'hara", "o'hara"}, {"5\" disk", "5\" disk"}};
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        print_message("%s\n", rows[i].text);
        assert_int_equal(parse(f, "node", "name", rows[i].text), 0);
        assert_string_equal(f->conf.node.name, rows[i].value);
    }
}

FIXTURE_TEST(a_comment_ends_any_value_but_a_text)
{
    struct fixture *f = *state;

    assert_int_equal(parse(f, "gossip", "interval", "250ms ; fast"), 0);
    assert_int_equal(f->conf.gossip.interval_ms, 250);
    assert_int_equal(parse(f, "gossip", "fanout", "5\t# many"), 0);
    assert_int_equal(f->conf.gossip.fanout, 5);
    assert_int_equal(parse(f, "gossip", "fanout", "6;7"), ERR_INVALID);
    assert_int_equal(parse(f, "gossip", "fanout", "6 # a\n7"), ERR_INVALID);
}

FIXTURE_TEST(a_path_that_needs_a_shell_is_rejected)
{
    static const char *const wrong[] = {"~", "~/weft", "~ann/weft", "$HOME/weft", "\"~/weft\""};
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i]);
        assert_int_equal(parse(f, "node", "data_dir", wrong[i]), ERR_INVALID);
        assert_int_equal(parse(f, "node", "socket", wrong[i]), ERR_INVALID);
    }
    assert_int_equal(parse(f, "node", "data_dir", "/var/~weft"), 0);
    assert_int_equal(parse(f, "node", "name", "~"), 0);
}

FIXTURE_TEST(a_rejected_text_leaves_the_value_unchanged)
{
    struct fixture *f = *state;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        struct fixture *untouched = fixture_open();

        print_message("%s.%s\n", conf_table[i].section, conf_table[i].key);
        assert_int_equal(conf_value_parse(&f->conf, &conf_table[i], bytes_text("\x01"), 0, NULL),
                ERR_INVALID);
        fixture_expect_same(&f->conf, &untouched->conf);
        fixture_close(untouched);
    }
}

FIXTURE_TEST(a_bind_address_is_numeric)
{
    static const char *const right[] = {"127.0.0.1:7741", "0.0.0.0:0", "[::]:7741", "[::1]:1"};
    static const char *const wrong[] = {"", "localhost:7741", "7741", "127.0.0.1", "::1",
            "127.0.0.1:65536", "224.0.0.1:7741", "[ff02::1]:7741", "[fe80::1%2]:7741", "auto"};
    struct fixture *f = *state;
    char text[CONF_VALUE_BYTES];

    for (size_t i = 0; i < COUNT_OF(right); i++) {
        assert_int_equal(parse(f, "gossip", "bind", right[i]), 0);
        assert_string_equal(
                conf_value_format(&f->conf, conf_find("gossip", "bind"), 0, text), right[i]);
    }
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i]);
        assert_int_equal(parse(f, "gossip", "bind", wrong[i]), ERR_INVALID);
    }
}

FIXTURE_TEST(an_advertised_address_is_one_that_others_can_reach)
{
    static const char *const right[] = {"auto", "10.0.0.2", "10.0.0.2:7741", "2001:db8::1",
            "[2001:db8::1]:7741", "::ffff:10.0.0.1"};
    static const char *const wrong[] = {"", "0.0.0.0", "0.0.0.0:7741", "10.0.0.2:0", "::", "[::]:1",
            "fe80::1%2", "[fe80::1%2]:1", "[::1]", "224.0.0.1", "alpha", "alpha:7741"};
    const struct conf_setting *setting = conf_find("shuffle", "advertise");
    struct fixture *f = *state;
    char text[CONF_VALUE_BYTES];

    for (size_t i = 0; i < COUNT_OF(right); i++) {
        print_message("%s\n", right[i]);
        assert_int_equal(parse(f, "shuffle", "advertise", right[i]), 0);
        assert_string_equal(conf_value_format(&f->conf, setting, 0, text), right[i]);
    }
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i]);
        assert_int_equal(parse(f, "shuffle", "advertise", wrong[i]), ERR_INVALID);
    }
}

FIXTURE_TEST(a_seed_is_a_name_or_an_address_with_a_port)
{
    static const char *const right[] = {"weft-a:7741", "a.b_c.example:1", "10.0.0.2:65535",
            "[2001:db8::1]:7741", "127.0.0.1:7741"};
    static const char *const wrong[] = {"alpha", "alpha:", "alpha:0", "alpha:65536", "alpha:077",
            ":7741", "::1:7741", "[::1]", "a b:1", "-a:1", ".a:1", "10.0.0:1", "10.0.0.256:1",
            "0.0.0.0:7741", "[::]:7741", "http://a:1", "[fe80::1%2]:7741", "alpha:+1"};
    const struct conf_setting *setting = conf_find("cluster", "seed");
    struct fixture *f = *state;
    char text[CONF_VALUE_BYTES];

    for (size_t i = 0; i < COUNT_OF(right); i++) {
        print_message("%s\n", right[i]);
        assert_int_equal(parse(f, "cluster", "seed", right[i]), 0);
        assert_string_equal(conf_value_format(&f->conf, setting, i, text), right[i]);
    }
    assert_string_equal(f->conf.cluster.seed.items[3].host, "2001:db8::1");
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i]);
        assert_int_equal(parse(f, "cluster", "seed", wrong[i]), ERR_INVALID);
    }
    assert_int_equal(f->conf.cluster.seed.count, 5);
}

FIXTURE_TEST(a_seed_with_a_too_long_name_is_rejected)
{
    struct fixture *f = *state;
    char text[CONF_HOST_BYTES + 8];

    memset(text, 'a', sizeof(text));
    memcpy(text + CONF_HOST_BYTES - 1, ":1", 3);
    assert_int_equal(parse(f, "cluster", "seed", text), 0);
    assert_int_equal(strlen(f->conf.cluster.seed.items[0].host), CONF_HOST_BYTES - 1);
    memset(text, 'a', sizeof(text));
    memcpy(text + CONF_HOST_BYTES, ":1", 3);
    assert_int_equal(parse(f, "cluster", "seed", text), ERR_INVALID);
}

FIXTURE_TEST(a_peer_is_an_id_and_a_numeric_address)
{
    static const char *const wrong[] = {"42", "42@", "@10.0.0.2:1", "0@10.0.0.2:1",
            "042@10.0.0.2:1", "x@10.0.0.2:1", "42@alpha:1", "42@10.0.0.2", "42@10.0.0.2:0",
            "42@0.0.0.0:1", "18446744073709551616@10.0.0.2:1"};
    struct fixture *f = *state;
    struct addr expected = addr_ipv4(10, 0, 0, 2, 7742);

    assert_int_equal(parse(f, "shuffle", "peer", "18446744073709551615@10.0.0.2:7742"), 0);
    assert_int_equal(f->conf.shuffle.peer.items[0].id, UINT64_MAX);
    assert_true(addr_equal(&f->conf.shuffle.peer.items[0].addr, &expected));
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i]);
        assert_int_equal(parse(f, "shuffle", "peer", wrong[i]), ERR_INVALID);
    }
}

FIXTURE_TEST(a_list_above_its_bound_is_rejected)
{
    struct fixture *f = *state;

    for (int i = 0; i < CONF_SEEDS_MAX; i++) {
        assert_int_equal(parse(f, "cluster", "seed", "a:1"), 0);
    }
    assert_int_equal(parse(f, "cluster", "seed", "a:1"), ERR_FULL);
    for (int i = 0; i < CONF_PEERS_MAX; i++) {
        assert_int_equal(parse(f, "shuffle", "peer", "1@10.0.0.2:1"), 0);
    }
    assert_int_equal(parse(f, "shuffle", "peer", "1@10.0.0.2:1"), ERR_FULL);
}

FIXTURE_TEST(a_choice_is_one_of_its_words)
{
    static const struct {
        const char *section, *key, *text, *value;
    } rows[] = {{"security", "insecure", "yes", "yes"}, {"security", "insecure", "No", "no"},
            {"security", "insecure", "true", "yes"}, {"security", "insecure", "FALSE", "no"},
            {"security", "insecure", "on", "yes"}, {"security", "insecure", "off", "no"},
            {"security", "insecure", "1", "yes"}, {"security", "insecure", "0", "no"},
            {"gossip", "protocol", "V1", "v1"}, {"gossip", "protocol", "auto", "auto"},
            {"gossip", "advertise", "Auto", "auto"}, {"log", "level", "INFO", "info"},
            {"log", "level", "warning", "warn"}, {"log", "level", "err", "error"},
            {"log", "format", "JSON", "json"}};
    static const char *const wrong[] = {"", "2", "maybe", "yes no", "no ", "v2", "trace"};
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char text[CONF_VALUE_BYTES];

        print_message("%s\n", rows[i].text);
        assert_int_equal(parse(f, rows[i].section, rows[i].key, rows[i].text), 0);
        assert_string_equal(
                conf_value_format(&f->conf, conf_find(rows[i].section, rows[i].key), 0, text),
                rows[i].value);
    }
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i]);
        assert_int_equal(parse(f, "log", "level", wrong[i]), ERR_INVALID);
        assert_int_equal(parse(f, "gossip", "protocol", wrong[i]), ERR_INVALID);
    }
    assert_int_equal(parse(f, "security", "insecure", "2"), ERR_INVALID);
    assert_int_equal(parse(f, "security", "insecure", ""), ERR_INVALID);
}
