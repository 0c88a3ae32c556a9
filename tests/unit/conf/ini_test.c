#include "tests/unit/conf/fixture.h"

#include <unistd.h>

#include "base/macros.h"
#include "conf/ini.h"

FIXTURE_TEST(the_defaults_are_those_of_the_manual)
{
    struct fixture *f = *state;
    struct addr gossip = addr_ipv4(127, 0, 0, 1, 7741);
    struct addr shuffle = addr_ipv4(127, 0, 0, 1, 7742);

    assert_string_equal(f->conf.cluster.name, "default");
    assert_true(addr_equal(&f->conf.gossip.bind, &gossip));
    assert_true(addr_equal(&f->conf.shuffle.bind, &shuffle));
    assert_int_equal(f->conf.gossip.advertise.family, ADDR_NONE);
    assert_int_equal(f->conf.gossip.interval_ms, 500);
    assert_true(f->conf.gossip.phi == 8.0);
    assert_int_equal(f->conf.kv.max_value_bytes, 8192);
    assert_int_equal(f->conf.shuffle.memory_budget_bytes, 128 << 20);
    assert_false(f->conf.security.insecure);
    conf_check(&f->conf, &f->report);
    fixture_expect(f, "");
    assert_int_equal(f->conf.gossip.min_mean_ms, 500);
}

FIXTURE_TEST(a_file_is_read_with_its_lines)
{
    struct fixture *f = *state;

    fixture_parse(f, "# a comment\n"
                     "  ; and an indented one\n"
                     "[node]\n"
                     "id=7\n"
                     "name =  alpha \n"
                     "\n"
                     "[cluster]\n"
                     "seed = a:1\n"
                     "seed = [::1]:2\n"
                     "[node]\n"
                     "data_dir = /x = y");
    fixture_expect(f, "");
    assert_int_equal(f->conf.node.id, 7);
    assert_string_equal(f->conf.node.name, "alpha");
    assert_string_equal(f->conf.node.data_dir, "/x = y");
    assert_int_equal(f->conf.cluster.seed.count, 2);
    assert_int_equal(f->conf.cluster.seed.items[1].line, 9);
}

FIXTURE_TEST(windows_line_ends_are_accepted)
{
    struct fixture *f = *state;

    fixture_parse(f, "[node]\r\nid = 7\r\n\r\nname = alpha\r\n");
    fixture_expect(f, "");
    assert_string_equal(f->conf.node.name, "alpha");
}

struct trap {
    const char *name;
    const char *text;
    const char *report;
};

static const struct trap traps[] = {
        {"an indented line would continue the value above", "[cluster]\nname = a\n  b\n",
                "t.ini:3: \"b\" must have the form key = value\n"},
        {"a semicolon would end the value", "[node]\nname = a ;b\n",
                "t.ini:2: node.name: \"a ;b\" seems to end in a comment; put "
                "comments on their own line, because this value cannot contain "
                "; after a space\n"},
        {"a hash would not", "[node]\nname = a # b\n",
                "t.ini:2: node.name: \"a # b\" seems to end in a comment; put "
                "comments on their own line, because this value cannot contain "
                "# after a space\n"},
        {"what follows a section would be lost", "[node] id = 3\nid = 4\n",
                "t.ini:1: \"[node] id = 3\" is not a valid section header; "
                "write [name] on a line of its own\n"},
        {"a section without its end", "[node\n",
                "t.ini:1: \"[node\" is not a valid section header; write "
                "[name] on a line of its own\n"},
        {"a section's name would be cut at 49",
                "[node-67890123456789-12345678901234-6789012345678-x]\n",
                "t.ini:1: "
                "\"[node-67890123456789-12345678901234-6789012345678-x]\" has "
                "a section name that is longer than 49 bytes\n"},
        {"a doubled scalar", "[node]\nid = 7\nid = 7\n",
                "t.ini:3: node.id: is already set on line 2; remove one of the "
                "two lines\n"},
        {"a doubled scalar in a section that comes back", "[node]\nid = 7\n[log]\n[node]\nid = 8\n",
                "t.ini:5: node.id: is already set on line 2; remove one of the "
                "two lines\n"},
        {"no equals sign", "[node]\nid\n", "t.ini:2: \"id\" must have the form key = value\n"},
        {"a colon would divide", "[gossip]\nbind 127.0.0.1:7741\n",
                "t.ini:2: \"bind 127.0.0.1:7741\" must have the form key = "
                "value\n"},
        {"a colon before the equals sign would divide", "[node]\nid: a=7\n",
                "t.ini:2: \"id: a=7\" must have the form key = value\n"},
        {"no key", "[node]\n= 7\n", "t.ini:2: \"= 7\" has no key before the =\n"},
        {"a control character", "[node]\nname = a\x1b[1m\n",
                "t.ini:2: the line contains the control character 0x1b; remove "
                "it\n"},
        {"no UTF-8", "[node]\nname = \xff\n",
                "t.ini:2: the line is not valid UTF-8; save the file as "
                "UTF-8\n"},
        {"before the first section", "id = 7\n",
                "t.ini:1: id: appears before the first section; add a section "
                "header such as [node] above it\n"},
        {"out of bounds", "[gossip]\ninterval = 49ms\n",
                "t.ini:2: gossip.interval: \"49ms\" must be a duration between "
                "50ms and 1m\n"},
        {"no unit", "[gossip]\ninterval = 500\n",
                "t.ini:2: gossip.interval: \"500\" needs a unit, as in "
                "500ms\n"},
        {"no unit, and too few milliseconds", "[checkpoint]\ninterval = 10\n",
                "t.ini:2: checkpoint.interval: \"10\" needs a unit, as in "
                "10s\n"},
        {"no unit that there is", "[gossip]\ninterval = 5 blinks\n",
                "t.ini:2: gossip.interval: \"5 blinks\" must be a duration "
                "between 50ms and 1m\n"},
        {"a unit with two meanings", "[shuffle]\nmemory_budget = 1.5 gb\n",
                "t.ini:2: shuffle.memory_budget: \"1.5 gb\" can mean 1536MiB "
                "or 1500000000 bytes; write one of these instead\n"},
        {"half a pair of quotes", "[node]\nname = \"alpha\n",
                "t.ini:2: node.name: the quotes in \"alpha do not enclose the "
                "whole value; remove them\n"},
        {"a path for a shell", "[node]\ndata_dir = ~/weft\n",
                "t.ini:2: node.data_dir: \"~/weft\" begins with ~, which Weft "
                "does not expand; write the full path\n"},
        {"a port too high", "[gossip]\nbind = 127.0.0.1:65536\n",
                "t.ini:2: gossip.bind: \"127.0.0.1:65536\" must be an IP "
                "address and a port, as in 127.0.0.1:PORT, without an IPv6 "
                "scope id\n"},
        {"a seed without a host", "[cluster]\nseed = :7741\n",
                "t.ini:2: cluster.seed: \":7741\" must be host:port, with a "
                "host name or an IP address, and a port between 1 and 65535\n"},
        {"no value", "[gossip]\ninterval =\n",
                "t.ini:2: gossip.interval: \"\" must be a duration between "
                "50ms and 1m\n"},
        {"an unknown key", "[gossip]\nintervall = 5s\n",
                "t.ini:2: gossip.intervall: there is no such setting; the "
                "nearest is gossip.interval\n"},
        {"a key of another section", "[gossip]\nmax_frame = 1MiB\n",
                "t.ini:2: gossip.max_frame: there is no such setting; the "
                "nearest is shuffle.max_frame\n"},
        {"a key of several other sections", "[log]\nbind = 127.0.0.1:1\n",
                "t.ini:2: log.bind: there is no such setting; weft(1) lists "
                "them all\n"},
        {"an unknown section, once", "[shufle]\nbind = 1\npeer = 2\n",
                "t.ini:1: [shufle]: there is no such section; the nearest is "
                "[shuffle]\n"},
        {"a section like no other", "[http]\nport = 80\n",
                "t.ini:1: [http]: there is no such section; weft(1) lists them "
                "all\n"},
        {"a scenario", "[scenario]\nnodes = 3\n",
                "t.ini:1: [scenario]: there is no such section; a scenario is "
                "a "
                "file for weft sim\n"},
        {"a section's name would be cut after its spaces",
                "[                                              node]\n",
                "t.ini:1: \"[                                              node]\" has a section "
                "name that is longer than 49 bytes\n"},
        {"a semicolon would hide the equals sign", "[node]\nid ;x = 7\n",
                "t.ini:2: node.id ;x: there is no such setting; weft(1) lists them all\n"},
};

TEST(a_line_that_inih_would_misread_is_rejected)
{
    for (size_t i = 0; i < COUNT_OF(traps); i++) {
        struct fixture *f = fixture_open();

        print_message("%s\n", traps[i].name);
        fixture_parse(f, traps[i].text);
        fixture_expect(f, traps[i].report);
        fixture_close(f);
    }
}

/* Each is `id = 7` and `name = alpha` under [node]. */
TEST(common_variations_of_a_file_are_accepted)
{
    static const char *const texts[] = {"\xef\xbb\xbf[node]\nid = 7\nname = alpha\n",
            "[node]\rid = 7\rname = alpha\r", "[node]\r\r\nid = 7\r\r\nname = alpha",
            "[ Node ] ; me\nID=7\nName = alpha\n", "[node]\n  id = 7\n\tname = \"alpha\"\n",
            "[node] # me\nid = 7 ; mine\nname = alpha\n",
            "[node]\n\xc2\xa0id\xc2\xa0=\xc2\xa0 7\nname = alpha\xc2\xa0\n",
            "# B\xfcro\x01\n[node]\nid = 7\nname = alpha\n"};

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct fixture *f = fixture_open();

        print_message("%s\n", texts[i]);
        fixture_parse(f, texts[i]);
        fixture_expect(f, "");
        assert_int_equal(f->conf.node.id, 7);
        assert_string_equal(f->conf.node.name, "alpha");
        fixture_close(f);
    }
}

FIXTURE_TEST(a_list_on_one_line_is_split)
{
    struct fixture *f = *state;

    fixture_parse(f, "[cluster]\nseed = a:1, b:2 # two\nseed = \"c:3 d:4\"\n"
                     "seed = \"e:5\",'f:6'\n");
    fixture_expect(f, "");
    assert_int_equal(f->conf.cluster.seed.count, 6);
    assert_string_equal(f->conf.cluster.seed.items[1].host, "b");
    assert_string_equal(f->conf.cluster.seed.items[3].host, "d");
    assert_int_equal(f->conf.cluster.seed.items[5].port, 6);
    assert_int_equal(f->conf.cluster.seed.items[5].line, 4);
}

/* "[x]" with and without the marks, in both byte orders. */
TEST(a_wide_encoding_is_one_mistake)
{
    static const struct {
        const char *text;
        size_t size;
    } rows[] = {{"\xff\xfe[\0x\0]\0\n\0", 10}, {"\xfe\xff\0[\0x\0]\0\n", 10}, {"[\0x\0]\0\n\0", 8},
            {"\0[\0x\0]\0\n", 8}, {"\xff\xfe\0\0[\0\0\0", 8}, {"\0\0\xfe\xff\0\0\0[", 8}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct fixture *f = fixture_open();

        fixture_parse_bytes(f, rows[i].text, rows[i].size);
        fixture_expect(f, "t.ini: contains NUL bytes, as UTF-16 does; save it as UTF-8\n");
        fixture_close(f);
    }
}

FIXTURE_TEST(a_nul_byte_is_rejected)
{
    static const char text[] = "[node]\nname = a\0b\nid = 7\n";
    struct fixture *f = *state;

    fixture_parse_bytes(f, text, sizeof(text) - 1);
    fixture_expect(f, "t.ini: contains NUL bytes, as UTF-16 does; save it as UTF-8\n");
    assert_string_equal(f->conf.node.name, "");
}

/* "[node]", then a setting of exactly `size` bytes. */
static void parse_long_line(struct fixture *f, const char *start, size_t size, const char *line_end)
{
    char text[512] = "[node]\n";
    size_t used = strlen(text);

    memset(text + used, 'x', size);
    memcpy(text + used, start, strlen(start));
    memcpy(text + used + size, line_end, strlen(line_end));
    fixture_parse_bytes(f, text, used + size + strlen(line_end));
}

TEST(only_a_value_may_exceed_the_buffer_of_inih)
{
    static const char *const line_ends[] = {"", "\n", "\r\n"};

    for (size_t i = 0; i < 3; i++) {
        struct fixture *f = fixture_open();

        parse_long_line(f, "data_dir =           /", 199, line_ends[i]);
        fixture_expect(f, "");
        assert_int_equal(strlen(f->conf.node.data_dir), 178);
        fixture_close(f);

        f = fixture_open();
        parse_long_line(f, "data_dir =           /", 200, line_ends[i]);
        fixture_expect(f, "");
        assert_int_equal(strlen(f->conf.node.data_dir), 179);
        fixture_close(f);

        f = fixture_open();
        parse_long_line(f, "data_dir", 200, line_ends[i]);
        fixture_expect(f, "t.ini:2: the line is 200 bytes long, but the limit is 199\n");
        assert_string_equal(f->conf.node.data_dir, "");
        fixture_close(f);
    }
}

/* Two settings of `size` bytes each, and a short one. */
static void parse_long_lines(struct fixture *f, int size, const char *line_end)
{
    char text[512];
    int used = snprintf(text, sizeof(text), "[node]\ndata_dir =%*s%sname =%*s%sid = 7%s",
            size - (int)strlen("data_dir ="), "/a", line_end, size - (int)strlen("name ="), "b",
            line_end, line_end);

    fixture_parse_bytes(f, text, (size_t)used);
}

TEST(a_line_near_the_limit_does_not_affect_the_next)
{
    static const char *const line_ends[] = {"\n", "\r\n"};

    for (int i = 0; i < 8; i++) {
        int size = 198 + i / 2;
        struct fixture *f = fixture_open();

        print_message("%d bytes, line end %d\n", size, i % 2);
        parse_long_lines(f, size, line_ends[i % 2]);
        assert_int_equal(f->report.mistakes, 0);
        assert_string_equal(f->conf.node.data_dir, "/a");
        assert_string_equal(f->conf.node.name, "b");
        assert_int_equal(f->conf.node.id, 7);
        fixture_close(f);
    }
}

TEST(an_empty_file_sets_nothing)
{
    static const char *const texts[] = {"", "\n", "\r\n", "\n\n"};

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct fixture *f = fixture_open();

        fixture_parse(f, texts[i]);
        fixture_expect(f, "");
        fixture_close(f);
    }
}

/* inih would read the bytes after the 199th as a new line. */
TEST(a_comment_may_have_any_length)
{
    char text[1024];
    int size;

    for (int length = 190; length < 210; length++) {
        struct fixture *f = fixture_open();

        size = snprintf(text, sizeof(text), "[node]\n#%*sid = 8\n ;%*s\nid = 7\n", length, "",
                3 * length, "id = 9");
        fixture_parse_bytes(f, text, (size_t)size);
        fixture_expect(f, "");
        assert_int_equal(f->conf.node.id, 7);
        fixture_close(f);
    }
}

FIXTURE_TEST(an_empty_value_keeps_the_items_of_the_same_file)
{
    struct fixture *f = *state;

    fixture_parse(f, "[cluster]\nseed = a:1\nseed =\nseed = b:2, \"\"\nseed = \"\"\nseed = # c:3\n"
                     "[shuffle]\npeer = 1@10.0.0.1:1\npeer =\n");
    fixture_expect(f, "");
    assert_int_equal(f->conf.cluster.seed.count, 2);
    assert_int_equal(f->conf.shuffle.peer.count, 1);
}

FIXTURE_TEST(a_key_is_hidden_in_an_error_but_a_hash_in_a_path_is_not)
{
    struct fixture *f = *state;

    fixture_parse(f, "[node]\n00112233445566778899aabbccddeeff\n"
                     "data_dir = ~/ffeeddccbbaa99887766554433221100\n");
    assert_null(strstr(conf_report_text(&f->report), "00112233"));
    assert_contains(conf_report_text(&f->report), "ffeeddcc");
}

FIXTURE_TEST(every_mistake_is_reported)
{
    struct fixture *f = *state;

    fixture_parse(f, "[node]\nid = 0\nname = a\n  b\n[nod]\nid = x\n"
                     "[kv]\nmax_value = 1\nmax_remote = 1GiB ; much\n");
    assert_int_equal(f->report.mistakes, 4);
    fixture_expect(f, "t.ini:2: node.id: \"0\" must be a whole number between 1 and "
                      "18446744073709551615, or empty\n"
                      "t.ini:4: \"b\" must have the form key = value\n"
                      "t.ini:5: [nod]: there is no such section; the nearest is [node]\n"
                      "t.ini:8: kv.max_value: \"1\" must be a size between 1KiB and "
                      "32KiB\n");
}

FIXTURE_TEST(a_thousand_mistakes_are_all_reported)
{
    struct fixture *f = *state;
    size_t lines = 0;

    for (int i = 0; i < 1000; i++) {
        fixture_parse(f, "[nod]\n");
    }
    for (const char *c = conf_report_text(&f->report); *c != '\0'; c++) {
        lines += *c == '\n';
    }
    assert_int_equal(lines, 1000);
    assert_int_equal(f->report.mistakes, 1000);
}

FIXTURE_TEST(a_file_on_disk_is_read)
{
    char path[] = "/tmp/weft-conf-XXXXXX";
    int fd = mkstemp(path);
    struct fixture *f = *state;

    assert_true(fd >= 0);
    assert_int_equal(write(fd, "[node]\nid = 7\n", 14), 14);
    assert_int_equal(close(fd), 0);
    conf_read_file(&f->conf, path, &f->report);
    assert_int_equal(unlink(path), 0);
    fixture_expect(f, "");
    assert_int_equal(f->conf.node.id, 7);
    assert_string_equal(f->conf.file, path);
}

TEST(an_unreadable_file_is_one_mistake)
{
    struct fixture *f = fixture_open();

    conf_read_file(&f->conf, "/nowhere/weft.ini", &f->report);
    fixture_expect(f, "/nowhere/weft.ini: cannot be opened: No such file or directory\n");
    fixture_close(f);

    f = fixture_open();
    conf_read_file(&f->conf, "/", &f->report);
    fixture_expect(f, "/: cannot be read: Is a directory\n");
    fixture_close(f);

    f = fixture_open();
    conf_read_file(&f->conf, "/dev/zero", &f->report);
    fixture_expect(f, "/dev/zero: is larger than 1048576 bytes\n");
    fixture_close(f);
}
