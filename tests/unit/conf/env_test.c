#include "tests/unit/conf/fixture.h"

#include <unistd.h>

#include "base/macros.h"
#include "conf/table.h"

enum {
    VARIABLES = 4,
};

static struct fixture *read_env(const char *first, const char *second, const char *third)
{
    struct fixture *f = fixture_open();
    char *variables[VARIABLES] = {(char *)first, (char *)second, (char *)third, NULL};

    conf_read_env(&f->conf, variables, &f->report);
    return f;
}

/* The setting is visible in the message of a mistake. */
TEST(every_setting_has_its_variable)
{
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        char name[CONF_VARIABLE_BYTES];
        char variable[CONF_VARIABLE_BYTES + 16];
        char expected[3 * CONF_VARIABLE_BYTES];
        struct fixture *f;

        (void)conf_variable(setting, name);
        print_message("%s\n", name);
        (void)snprintf(variable, sizeof(variable), "%s=\x01", name);
        (void)snprintf(expected, sizeof(expected), "env %s: %s.%s: the value ", name,
                setting->section, setting->key);
        f = read_env(variable, NULL, NULL);
        assert_ptr_equal(
                strstr(conf_report_text(&f->report), expected), conf_report_text(&f->report));
        fixture_close(f);

        (void)snprintf(variable, sizeof(variable), "%s_FILE=/", name);
        (void)snprintf(expected, sizeof(expected), "env %s_FILE: %s.%s: \"/\" ", name,
                setting->section, setting->key);
        f = read_env(variable, NULL, NULL);
        assert_ptr_equal(
                strstr(conf_report_text(&f->report), expected), conf_report_text(&f->report));
        fixture_close(f);
    }
}

FIXTURE_TEST(the_environment_overrides_the_file)
{
    struct fixture *f = *state;
    char name[] = "WEFT_NODE_NAME=beta";
    char seed[] = "WEFT_CLUSTER_SEED=b:1  c:2 ";
    char *variables[] = {name, seed, NULL};

    fixture_parse(f, "[node]\nid = 7\nname = alpha\n[cluster]\nseed = a:1\n");
    conf_read_env(&f->conf, variables, &f->report);
    fixture_expect(f, "");
    assert_int_equal(f->conf.node.id, 7);
    assert_string_equal(f->conf.node.name, "beta");
    assert_int_equal(f->conf.cluster.seed.count, 2);
    assert_string_equal(f->conf.cluster.seed.items[0].host, "b");
    assert_string_equal(f->conf.cluster.seed.items[1].host, "c");
}

FIXTURE_TEST(an_empty_variable_empties_a_list)
{
    struct fixture *f = *state;
    char seed[] = "WEFT_CLUSTER_SEED=";
    char *variables[] = {seed, NULL};

    fixture_parse(f, "[cluster]\nseed = a:1\nseed = b:1\n");
    conf_read_env(&f->conf, variables, &f->report);
    fixture_expect(f, "");
    assert_int_equal(f->conf.cluster.seed.count, 0);
}

TEST(an_unknown_variable_is_a_mistake_with_the_nearest)
{
    struct fixture *f = read_env("WEFT_GOSIP_BIND=127.0.0.1:1", "WEFT_CONFG=x", "WEFT_SEED=a:1");

    fixture_expect(f, "env WEFT_GOSIP_BIND: there is no such setting; the nearest is "
                      "WEFT_GOSSIP_BIND\n"
                      "env WEFT_CONFG: there is no such setting; the nearest is "
                      "WEFT_CONFIG\n"
                      "env WEFT_SEED: there is no such setting; the nearest is "
                      "WEFT_CLUSTER_SEED\n");
    fixture_close(f);

    f = read_env("WEFT_BIND=127.0.0.1:1", "WEFT_SHUFFLE_RECONNECT_MIX=1s", NULL);
    fixture_expect(f, "env WEFT_BIND: there is no such setting; weft(1) lists them all\n"
                      "env WEFT_SHUFFLE_RECONNECT_MIX: there is no such setting; weft(1) "
                      "lists them all\n");
    fixture_close(f);
}

/* The number of bytes that conf_env_warn prints for one variable. */
static long warning_bytes(const char *variable)
{
    char copy[128];
    char *variables[] = {copy, NULL};
    FILE *out = tmpfile();
    long size;

    assert_non_null(out);
    (void)snprintf(copy, sizeof(copy), "%s", variable);
    conf_env_warn(variables, out);
    size = ftell(out);
    assert_int_equal(fclose(out), 0);
    return size;
}

TEST(the_size_of_a_group_is_neither_a_setting_nor_a_mistake)
{
    assert_false(conf_env_has_effect("WEFT_GROUP_SIZE=3"));
    assert_int_equal(warning_bytes("WEFT_GROUP_SIZE=3"), 0);
    assert_int_equal(warning_bytes("WEFT_STATIC=1"), 0);
    assert_int_equal(warning_bytes("WEFT_JOB=monday"), 0);
}

TEST(a_variable_that_resembles_no_setting_gets_only_a_warning)
{
    static const char *const unknown[] = {"WEFT_HOME=/opt/weft", "WEFT_=", "WEFT_VERSION=1",
            "WEFT_GOSSIP_PORT=7741", "WEFT_PORTS=1", "WEFT_SERVICE=1", "WEFT_NODE_ID_PORT_X=1",
            "WEFT_X=_SERVICE_", "WEFT_Y=_PORT=://"};

    for (size_t i = 0; i < COUNT_OF(unknown); i++) {
        struct fixture *f = read_env(unknown[i], NULL, NULL);

        print_message("%s\n", unknown[i]);
        fixture_expect(f, "");
        assert_true(warning_bytes(unknown[i]) > 0);
        fixture_close(f);
    }
    assert_int_equal(warning_bytes("WEFT_NODE_ID=1"), 0);
    assert_int_equal(warning_bytes("WEFT_NODE_NAME_FILE=name"), 0);
    assert_int_equal(warning_bytes("WEFT_GOSIP_BIND=127.0.0.1:1"), 0);
}

TEST(quotes_and_space_around_a_value_are_removed)
{
    struct fixture *f = read_env("WEFT_NODE_NAME=\"alpha\"\r", "WEFT_GOSSIP_INTERVAL= 0.25s ",
            "WEFT_CLUSTER_SEED='a:1 b:2,c:3'");

    fixture_expect(f, "");
    assert_string_equal(f->conf.node.name, "alpha");
    assert_int_equal(f->conf.gossip.interval_ms, 250);
    assert_int_equal(f->conf.cluster.seed.count, 3);
    fixture_close(f);
}

TEST(a_wrong_value_names_its_variable)
{
    struct fixture *f = read_env("WEFT_LOG_LEVEL=loud", "WEFT_CLUSTER_SEED=a:1 b", "PATH=/bin");

    fixture_expect(f, "env WEFT_LOG_LEVEL: log.level: \"loud\" must be debug, "
                      "info, warn or error\n"
                      "env WEFT_CLUSTER_SEED: cluster.seed: \"b\" must be "
                      "host:port, with a host name or an IP address, and a "
                      "port between 1 and 65535\n");
    fixture_close(f);
}

TEST(variables_of_kubernetes_are_ignored)
{
    static const char *const names[] = {"WEFT_SERVICE_HOST=10.0.0.1", "WEFT_SERVICE_PORT=7741",
            "WEFT_SERVICE_PORT_GOSSIP=7741", "WEFT_PORT=udp://10.0.0.1:7741",
            "WEFT_PORT_7741_UDP=udp://10.0.0.1", "WEFT_PORT_7741_UDP_PROTO=udp",
            "WEFT_GOSSIP_SERVICE_HOST=10.0.0.1", "WEFT_GOSSIP_PORT=tcp://10.0.0.1:7741",
            "WEFT_GOSSIP_PORT_7741_TCP_ADDR=10.0.0.1", "WEFT_CONFIG=/weft.ini", "WEFTY=1", "WEFT=1",
            "weft_node_id=1", "WEFT_NOTHING"};
    struct fixture *f;

    for (size_t i = 0; i < COUNT_OF(names); i++) {
        print_message("%s\n", names[i]);
        f = read_env(names[i], NULL, NULL);
        assert_int_equal(warning_bytes(names[i]), 0);
        fixture_expect(f, "");
        fixture_close(f);
    }
}

/* A file with this text; the caller unlinks it. */
static void write_file(char path[static 32], struct bytes text)
{
    int fd;

    (void)snprintf(path, 32, "/tmp/weft-env-XXXXXX");
    fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text.data, text.size), text.size);
    assert_int_equal(close(fd), 0);
}

static struct fixture *read_env_bytes(const char *variable, struct bytes text)
{
    char path[32];
    char assignment[128];
    struct fixture *f;

    write_file(path, text);
    (void)snprintf(assignment, sizeof(assignment), "%s=%s", variable, path);
    f = read_env(assignment, NULL, NULL);
    assert_int_equal(unlink(path), 0);
    return f;
}

static struct fixture *read_env_file(const char *variable, const char *text)
{
    return read_env_bytes(variable, bytes_text(text));
}

TEST(a_variable_may_name_a_file_with_the_value)
{
    struct fixture *f = read_env_file("WEFT_NODE_NAME_FILE", "alpha\n");

    fixture_expect(f, "");
    assert_string_equal(f->conf.node.name, "alpha");
    fixture_close(f);

    f = read_env_file("WEFT_NODE_NAME_FILE", "\xef\xbb\xbf"
                                             "alpha\r\n\r\n");
    fixture_expect(f, "");
    assert_string_equal(f->conf.node.name, "alpha");
    fixture_close(f);

    f = read_env_bytes("WEFT_NODE_NAME_FILE", bytes_of("\xff\xfex\0", 4));
    assert_int_equal(f->report.mistakes, 1);
    assert_contains(
            conf_report_text(&f->report), "contains NUL bytes, as UTF-16 does; save it as UTF-8");
    fixture_close(f);

    f = read_env_file("WEFT_CLUSTER_SEED_FILE", "a:1 # one\nb:2 c:3\n");
    fixture_expect(f, "");
    assert_int_equal(f->conf.cluster.seed.count, 3);
    fixture_close(f);

    f = read_env_file("WEFT_NODE_NAME_FILE", "alpha\nbeta\n");
    fixture_expect(f, "env WEFT_NODE_NAME_FILE: node.name: the value contains "
                      "the control character 0x0a; remove it\n");
    fixture_close(f);
}

TEST(a_missing_file_is_a_mistake)
{
    struct fixture *f = read_env("WEFT_NODE_NAME_FILE=/nowhere/name", NULL, NULL);

    fixture_expect(f, "env WEFT_NODE_NAME_FILE: node.name: \"/nowhere/name\" cannot be "
                      "opened: No such file or directory\n");
    fixture_close(f);
}

TEST(a_value_together_with_a_file_is_a_mistake)
{
    struct fixture *f = read_env("WEFT_NODE_NAME_FILE=/nowhere/name", "WEFT_NODE_NAME=alpha", NULL);

    fixture_expect(f, "env WEFT_NODE_NAME_FILE: node.name: WEFT_NODE_NAME is "
                      "also set; unset one of the two variables\n");
    fixture_close(f);
}

static void expect_override(
        const struct fixture *f, size_t i, const char *line, const char *variable)
{
    char text[CONF_OVERRIDE_BYTES];
    char expected[CONF_OVERRIDE_BYTES];

    (void)snprintf(expected, sizeof(expected),
            "%s is overridden by the environment variable %s; unset the variable or remove the "
            "line",
            line, variable);
    assert_string_equal(conf_override_text(&f->conf, i, text), expected);
}

TEST(each_line_that_a_variable_overrides_is_recorded_once)
{
    struct fixture *f = fixture_open();
    char name[] = "WEFT_CLUSTER_NAME_FILE=/dev/null";
    char seed[] = "WEFT_CLUSTER_SEED=e:5";
    char peer[] = "WEFT_SHUFFLE_PEER=8@10.0.0.8:1";
    char level[] = "WEFT_LOG_LEVEL=warn";
    char *variables[] = {name, seed, seed, peer, level, NULL};

    fixture_parse(f, "[cluster]\nname = shop\nseed = a:1 b:2\nseed = c:3 d:4\n"
                     "[shuffle]\npeer =\n[gossip]\nphi = 7\n");
    conf_read_env(&f->conf, variables, &f->report);
    conf_set(&f->conf, "gossip.phi=9", &f->report);
    assert_int_equal(f->conf.overrides_count, 4);
    expect_override(f, 0, "t.ini:2: cluster.name", "WEFT_CLUSTER_NAME_FILE");
    expect_override(f, 1, "t.ini:3: cluster.seed", "WEFT_CLUSTER_SEED");
    expect_override(f, 2, "t.ini:4: cluster.seed", "WEFT_CLUSTER_SEED");
    expect_override(f, 3, "t.ini:6: shuffle.peer", "WEFT_SHUFFLE_PEER");
    fixture_close(f);
}
