#include "tests/unit/conf/fixture.h"

#include "base/macros.h"
#include "conf/conf.h"
#include "conf/manual/settings_text.h"

enum {
    TEXT_BYTES = 64 << 10,
};

/* The output of a function, which the caller frees. */
static char *shown(const struct conf *conf)
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);

    assert_non_null(out);
    conf_show(conf, out);
    assert_int_equal(fclose(out), 0);
    return text;
}

static char *documented(void (*write)(FILE *out))
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);

    assert_non_null(out);
    write(out);
    assert_int_equal(fclose(out), 0);
    return text;
}

static struct fixture *from_every_source(void)
{
    struct fixture *f = fixture_open();
    char name[] = "WEFT_NODE_NAME=na\xc3\xafve";
    char peer[] = "WEFT_SHUFFLE_PEER=8@[2001:db8::1]:1 9@10.0.0.9:2";
    char *variables[] = {name, peer, NULL};

    fixture_parse(f, "[node]\nid = 18446744073709551615\n[cluster]\nseed = a:1\n"
                     "seed = [::1]:2\n[gossip]\nadvertise = ::1\ndead_grace = 90s\n");
    conf_read_env(&f->conf, variables, &f->report);
    conf_set(&f->conf, "gossip.phi=7.25", &f->report);
    conf_set(&f->conf, "kv.max_value=1025", &f->report);
    conf_set(&f->conf, "shuffle.advertise=[2001:db8::2]:3", &f->report);
    conf_set(&f->conf, "gossip.protocol=v1", &f->report);
    conf_set(&f->conf, "log.format=json", &f->report);
    conf_check(&f->conf, &f->report);
    fixture_expect(f, "");
    return f;
}

TEST(shown_settings_parse_to_the_same_values)
{
    struct fixture *f = from_every_source();
    struct fixture *again = fixture_open();
    char *text = shown(&f->conf);

    fixture_parse(again, text);
    fixture_expect(again, "");
    fixture_expect_same(&f->conf, &again->conf);
    free(text);
    fixture_close(again);
    fixture_close(f);
}

TEST(each_value_is_shown_with_its_origin)
{
    static const char *const expected[] = {
            "[node]\n# t.ini:2\nid = 18446744073709551615\n",
            "# env WEFT_NODE_NAME\nname = na\xc3\xafve\n",
            "# default\ndata_dir =\n",
            "# t.ini:4\nseed = a:1\n# t.ini:5\nseed = [::1]:2\n",
            "\n[gossip]\n# default\nbind = 127.0.0.1:7741\n",
            "# t.ini:7\nadvertise = ::1\n",
            "# flag\nprotocol = v1\n",
            "# flag\nphi = 7.25\n",
            "# t.ini:8\ndead_grace = 90s\n",
            "# env WEFT_SHUFFLE_PEER\npeer = 8@[2001:db8::1]:1\n",
            "# env WEFT_SHUFFLE_PEER\npeer = 9@10.0.0.9:2\n",
    };
    struct fixture *f = from_every_source();
    char *text = shown(&f->conf);

    for (size_t i = 0; i < COUNT_OF(expected); i++) {
        print_message("%s", expected[i]);
        assert_contains(text, expected[i]);
    }
    free(text);
    fixture_close(f);
}

/* Removes the semicolon before each setting. */
static void switch_on(char *text)
{
    char *to = text;

    for (const char *from = text; *from != '\0'; from++) {
        bool at_margin = from == text || from[-1] == '\n';

        if (!at_margin || *from != ';') {
            *to++ = *from;
        }
    }
    *to = '\0';
}

FIXTURE_TEST(the_sample_file_sets_nothing)
{
    struct fixture *f = *state;
    struct fixture *untouched = fixture_open();
    char *text = documented(settings_print_sample);

    fixture_parse(f, text);
    fixture_expect(f, "");
    fixture_expect_same(&f->conf, &untouched->conf);
    free(text);
    fixture_close(untouched);
}

FIXTURE_TEST(every_setting_of_the_sample_is_valid)
{
    struct fixture *f = *state;
    char *text = documented(settings_print_sample);

    switch_on(text);
    fixture_parse(f, text);
    conf_check(&f->conf, &f->report);
    fixture_expect(f, "");
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        print_message("%s.%s\n", conf_table[i].section, conf_table[i].key);
        assert_int_equal(f->conf.origins[i].source, CONF_FILE);
    }
    free(text);
}

TEST(the_sample_in_the_repository_is_current)
{
    static char on_disk[TEXT_BYTES];
    FILE *file = fopen("conf/weft.ini", "rb");
    char *text = documented(settings_print_sample);
    size_t size;

    assert_non_null(file); /* tests run in the root of the repository */
    size = fread(on_disk, 1, sizeof(on_disk) - 1, file);
    assert_int_equal(fclose(file), 0);
    on_disk[size] = '\0';
    assert_string_equal(on_disk, text);
    free(text);
}

TEST(the_example_configurations_form_one_cluster)
{
    static const char *const paths[] = {"conf/a.ini", "conf/b.ini", "conf/c.ini"};
    struct fixture *f[3];

    for (size_t i = 0; i < 3; i++) {
        f[i] = fixture_open();
        conf_read_file(&f[i]->conf, paths[i], &f[i]->report);
        conf_check(&f[i]->conf, &f[i]->report);
        fixture_expect(f[i], "");
        assert_int_equal(f[i]->conf.node.id, i + 1);
        assert_int_equal(f[i]->conf.cluster.seed.count, 3);
        assert_string_not_equal(f[i]->conf.node.socket, "");
        assert_string_not_equal(f[i]->conf.node.data_dir, "");
        assert_int_equal(f[i]->conf.checkpoint.expect, 3);
    }
    for (size_t i = 0; i < 3; i++) {
        const struct conf *a = &f[i]->conf;
        const struct conf *b = &f[(i + 1) % 3]->conf;

        assert_string_equal(a->cluster.name, b->cluster.name);
        assert_string_not_equal(a->node.name, b->node.name);
        assert_string_not_equal(a->node.socket, b->node.socket);
        assert_string_not_equal(a->node.data_dir, b->node.data_dir);
        assert_false(addr_equal(&a->gossip.bind, &b->gossip.bind));
        assert_false(addr_equal(&a->shuffle.bind, &b->shuffle.bind));
        assert_int_equal(a->cluster.seed.items[(i + 1) % 3].port, b->gossip.bind.port);
    }
    for (size_t i = 0; i < 3; i++) {
        fixture_close(f[i]);
    }
}

TEST(the_manual_contains_every_setting)
{
    char *reference = documented(settings_print_manual);

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        char help[1024];
        char item[64];

        (void)snprintf(help, sizeof(help), "%s", conf_table[i].help);
        for (char *end = help; (end = strstr(end, ". ")) != NULL;) {
            end[1] = '\n'; /* each sentence begins a line */
        }
        (void)snprintf(item, sizeof(item), ".It Ic %s\n", conf_table[i].key);
        print_message("%s.%s\n", conf_table[i].section, conf_table[i].key);
        assert_contains(reference, item);
        assert_contains(reference, help);
    }
    free(reference);
}

TEST(lists_in_the_manual_are_closed)
{
    char *reference = documented(settings_print_manual);
    bool is_open = false;

    for (const char *at = reference; (at = strstr(at, "\n.")) != NULL; at++) {
        if (strncmp(at, "\n.Bl ", 5) == 0 || strncmp(at, "\n.El\n", 5) == 0) {
            assert_int_equal(is_open, at[2] == 'E');
            is_open = !is_open;
        }
    }
    assert_false(is_open);
    free(reference);
}
