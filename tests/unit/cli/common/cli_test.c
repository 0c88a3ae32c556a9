#include "cli/common/cli.h"

#include "base/macros.h"
#include "cli/common/cli_verbs.h"
#include "tests/unit/typos.h"

enum {
    WORDS_MAX = 96,
    LINE_BYTES = 1024,
};

/* A command line cut at its spaces, as the shell would. */
struct line {
    char text[LINE_BYTES];
    char *words[WORDS_MAX + 1];
    int count;
    struct cli cli; /* what it means */
    struct error err; /* or why it means nothing */
};

static void cut(struct line *line, const char *text)
{
    char *rest = line->text;

    assert_true(strlen(text) < sizeof(line->text));
    (void)strcpy(line->text, text);
    line->count = 0;
    for (char *word = strtok(rest, " "); word != NULL; word = strtok(NULL, " ")) {
        assert_true(line->count < WORDS_MAX);
        line->words[line->count] = word;
        line->count++;
    }
    line->words[line->count] = NULL;
}

static int parse(struct line *line, const char *text)
{
    line->err.text[0] = '\0';
    cut(line, text);
    return cli_parse(&line->cli, line->count, line->words, &line->err);
}

struct accepted {
    const char *line;
    enum cli_verb_id verb;
    size_t arguments;
    enum cli_flag_id flag; /* given, with this number */
    uint64_t number;
};

static const struct accepted accepted[] = {
        {"weft members --wait 3", CLI_MEMBERS, 0, CLI_WAIT, 3},
        {"weft --wait 3 members", CLI_MEMBERS, 0, CLI_WAIT, 3},
        {"weft --wait=3 members", CLI_MEMBERS, 0, CLI_WAIT, 3},
        {"weft recv a --commit-to d --suffix .a_-.567890123456789012345678901", CLI_RECV, 1,
                CLI_SUFFIX, 0},
        {"weft recv a --commit-to d --partition 0/1", CLI_RECV, 1, CLI_PARTITION, 0},
        {"weft pipe a b --dir d --partition 255/256 cat", CLI_PIPE, 3, CLI_PARTITION, 0},
        {"weft -o json info", CLI_INFO, 0, CLI_OUTPUT, 1},
        {"weft info -ojson", CLI_INFO, 0, CLI_OUTPUT, 1},
        {"weft info -qo json", CLI_INFO, 0, CLI_OUTPUT, 1},
        {"weft info -o JSON", CLI_INFO, 0, CLI_OUTPUT, 1},
        {"weft info -v", CLI_INFO, 0, CLI_PROGRAM_VERSION, 0},
        {"weft info --output text", CLI_INFO, 0, CLI_OUTPUT, 0},
        {"weft kv get --node 18446744073709551615 k", CLI_KV_GET, 1, CLI_NODE, UINT64_MAX},
        {"weft kv --node 1 get k", CLI_KV_GET, 1, CLI_NODE, 1},
        {"weft kv set k -", CLI_KV_SET, 2, CLI_TTL, 0},
        {"weft kv set --ttl -- k -5", CLI_KV_SET, 2, CLI_TTL, 0},
        {"weft kv ls --all --dead", CLI_KV_LS, 0, CLI_DEAD, 0},
        {"weft send words a b - c --sinks 2", CLI_SEND, 5, CLI_SINKS, 2},
        {"weft send words --key-field 2 --delimiter ,", CLI_SEND, 1, CLI_DELIMITER, ','},
        {"weft send words --key-field 1 --delimiter \\t", CLI_SEND, 1, CLI_DELIMITER, '\t'},
        {"weft send words --csv --delimiter ;", CLI_SEND, 1, CLI_DELIMITER, ';'},
        {"weft send words --csv --escape \\", CLI_SEND, 1, CLI_ESCAPE, '\\'},
        {"weft send words --csv --key-field city", CLI_SEND, 1, CLI_KEY_FIELD, 0},
        {"weft send words --csv --key-field 2", CLI_SEND, 1, CLI_KEY_FIELD, 2},
        {"weft send words --key-field 2,3 --skip-lines 1", CLI_SEND, 1, CLI_KEY_FIELD, 0},
        {"weft send words --csv --key-field 2 --header", CLI_SEND, 1, CLI_HEADER, 0},
        {"weft send words --json city", CLI_SEND, 1, CLI_JSON, 0},
        {"weft send laminar --raw --to 7", CLI_SEND, 1, CLI_TO, 7},
        {"weft send words --to 7", CLI_SEND, 1, CLI_TO, 7},
        {"weft recv laminar --raw", CLI_RECV, 1, CLI_RAW, 0},
        {"weft recv words --timeout 250ms", CLI_RECV, 1, CLI_TIMEOUT, 250},
        {"weft recv words --timeout 0.5S", CLI_RECV, 1, CLI_TIMEOUT, 500},
        {"weft recv words --marks --follow", CLI_RECV, 1, CLI_MARKS, 0},
        {"weft recv words --commit-to out", CLI_RECV, 1, CLI_COMMIT_TO, 0},
        {"weft info --checkpoints", CLI_INFO, 0, CLI_CHECKPOINTS, 0},
        {"weft barrier --timeout 3s", CLI_BARRIER, 0, CLI_TIMEOUT, 3000},
        {"weft leave --timeout 2m", CLI_LEAVE, 0, CLI_TIMEOUT, 120000},
        {"weft check-config weft.ini --show", CLI_CHECK_CONFIG, 1, CLI_SHOW, 0},
        {"weft sim racks.ini --seed 0", CLI_SIM, 1, CLI_SEED, 0},
        {"weft sim racks.ini --until 90s", CLI_SIM, 1, CLI_UNTIL, 90000},
        {"weft version --verbose", CLI_VERSION, 0, CLI_VERBOSE, 0},
        {"weft kv set --help", CLI_KV_SET, 0, CLI_HELP, 0},
};

TEST(flags_are_accepted_before_and_after_arguments)
{
    for (size_t i = 0; i < COUNT_OF(accepted); i++) {
        const struct accepted *row = &accepted[i];
        struct line line;
        bool has_flag;

        print_message("  %s\n", row->line);
        assert_int_equal(parse(&line, row->line), 0);
        assert_true(line.cli.has_verb);
        assert_int_equal(line.cli.verb, row->verb);
        assert_int_equal(line.cli.arguments_count, row->arguments);
        has_flag = line.cli.flag[row->flag].given;
        assert_true(has_flag || row->number == 0);
        assert_true(line.cli.flag[row->flag].number == row->number);
    }
}

struct refused {
    const char *line;
    const char *part; /* of the message */
};

static const struct refused refused[] = {
        {"weft", "a command is missing"},
        {"weft memebrs", "the nearest is weft members"},
        {"weft mem", "the nearest is weft members"},
        {"weft kv", "weft kv --help"},
        {"weft kv gte k", "the nearest is weft kv get"},
        {"weft get k", "the nearest is weft kv get"},
        {"weft kv put k v", "the nearest is weft kv set"},
        {"weft kv rm k", "the nearest is weft kv del"},
        {"weft kv members", "\"kv members\"; weft --help lists them all"},
        {"weft members --wiat 3", "the nearest is --wait"},
        {"weft members --wiat=3", "the nearest is --wait"},
        {"weft members --colour", "lists the flags of a command"},
        {"weft xyzzy", "there is no command \"xyzzy\"; weft --help lists them"},
        {"weft members --wait", "--wait needs a value"},
        {"weft members --wait three", "but is \"three\""},
        {"weft members --wait 0", "from 1 to"},
        {"weft members --wait -1", "but is \"-1\""},
        {"weft members --ttl", "does not accept --ttl"},
        {"weft members --quiet=yes", "does not accept a value"},
        {"weft members -x", "no flag -x"},
        {"weft members extra", "unexpected argument \"extra\""},
        {"weft run a.ini -- true", "unexpected argument \"a.ini\""},
        {"weft dev python3 -u hello.py", "unexpected argument \"python3\""},
        {"weft run ./hello --wait 3", "unexpected argument \"./hello\""},
        {"weft run --timeout 1s", "weft run does not accept --timeout"},
        {"weft info --time 1s", "there is no flag \"--time\""},
        {"weft info --qui", "there is no flag \"--qui\""},
        {"weft info --config=", "--config needs a path"},
        {"weft pipe a b --dir d --max-bytes 0 -- cat", "a size like 64MiB"},
        {"weft pipe a a --dir d -- cat", "pipe needs two different stages"},
        {"weft pipe a laminar --dir d -- cat", "pipe needs lines"},
        {"weft pipe a b --dir d --ok-exit= -- cat", "a list of exit codes"},
        {"weft pipe a b --dir d --ok-exit 1, -- cat", "a list of exit codes"},
        {"weft pipe a b --dir d --ok-exit ,1 -- cat", "a list of exit codes"},
        {"weft pipe a b --dir d --ok-exit -1 -- cat", "a list of exit codes"},
        {"weft pipe a b --dir d --ok-exit 1-3 -- cat", "a list of exit codes"},
        {"weft pipe a b --dir d --ok-exit 1,256 -- cat", "from 0 to 255"},
        {"weft pipe a b --dir d --max-failures 0 -- cat", "from 1 to"},
        {"weft send a --from d --include=", "--include needs a pattern"},
        {"weft recv a --commit-to d --suffix=", "a dot and a letter"},
        {"weft recv a --commit-to d --suffix .", "a dot and a letter"},
        {"weft recv a --commit-to d --suffix csv", "a dot and a letter"},
        {"weft recv a --commit-to d --suffix .7z", "a dot and a letter"},
        {"weft recv a --commit-to d --suffix .a/b", "A-Z a-z 0-9"},
        {"weft recv a --commit-to d --suffix .a2345678901234567890123456789012", "at most 32"},
        {"weft recv words --commit-to=", "--commit-to needs a path"},
        {"weft recv laminar --raw --commit-to out", "--raw cannot be used together"},
        {"weft info -o yaml", "text or json"},
        {"weft info --timeout 5", "duration"},
        {"weft info --timeout 0", "duration"},
        {"weft kv get", "weft kv get NAME"},
        {"weft kv get \xFF", "must be valid UTF-8"},
        {"weft kv set k", "weft kv set NAME VALUE|-"},
        {"weft kv set k -5", "no flag -5"},
        {"weft kv get k --node 0", "from 1 to"},
        {"weft kv get k --node 18446744073709551616", "must be a number"},
        {"weft kv get k --node 07", "must be a number"},
        {"weft kv ls \xFF", "must be valid UTF-8"},
        {"weft kv ls --dead", "together with --all"},
        {"weft kv ls --all --node 1", "cannot be used together"},
        {"weft send", "weft send STAGE"},
        {"weft send a/b", "\"a/b\" is not a valid stage name"},
        {"weft send words --delimiter ,", "together with --key-field"},
        {"weft send words --key-field 0", "from 1 to"},
        {"weft send words --key-field 1 --delimiter ab", "single-byte character"},
        {"weft send words --key-field city", "only with --csv"},
        {"weft send words --csv --key-field 0", "from 1 to"},
        {"weft send words --csv --key-field=", "from 1 to"},
        {"weft send words --csv --delimiter \"", "cannot be a quote"},
        {"weft send words --json city --csv", "cannot be used together"},
        {"weft send words --json city --key-field 1", "cannot be used together"},
        {"weft send words --json city --delimiter ,", "cannot be used together"},
        {"weft send laminar --raw --to 1 --csv", "cannot be used together"},
        {"weft send words --raw --to 1", "not with \"words\""},
        {"weft send words --to 2 --to=3", "--to can be used only once"},
        {"weft send words --from a --from b", "--from can be used only once"},
        {"weft send words --listen 127.0.0.1:1 --listen 127.0.0.1:2", "--listen can be used only"},
        {"weft recv words --commit-to a --commit-to b", "--commit-to can be used only once"},
        {"weft send words --json a --json b", "separate them with commas"},
        {"weft send words --from d --include a --include b", "give one pattern"},
        {"weft recv words --commit-to d --sources 2 --sources a", "but not both"},
        {"weft send words --to 1 --sinks 2", "cannot be used together"},
        {"weft send words --to 1 --name a", "fixed partitions"},
        {"weft send words --to 1 --from spool", "fixed partitions"},
        {"weft send words --to 1 --follow log", "fixed partitions"},
        {"weft send laminar", "add --raw"},
        {"weft send laminar --raw", "--to ID"},
        {"weft recv words --sender --commit-to out", "--sender is at-most-once"},
        {"weft recv words --sender --partition 0/2", "--sender is at-most-once"},
        {"weft recv laminar --sender --raw", "cannot be used together"},
        {"weft recv laminar", "add --raw"},
        {"weft recv words -o json", "does not support --output json"},
        {"weft check-config --show -o json", "does not support --output json"},
        {"weft recv words --follow --sources 2", "cannot be used together"},
        {"weft recv words --sinks 2", "does not accept --sinks"},
        {"weft recv words more", "unexpected argument"},
};

TEST(wrong_usage_is_rejected_with_a_hint)
{
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        struct line line;

        print_message("  %s\n", refused[i].line);
        assert_int_equal(parse(&line, refused[i].line), ERR_INVALID);
        print_message("    %s\n", line.err.text);
        assert_contains(line.err.text, refused[i].part);
    }
}

TEST(listed_exit_codes_are_marked)
{
    bool is_listed[CLI_CODES] = {false};
    struct line line;

    assert_int_equal(parse(&line, "weft pipe a b --dir d --ok-exit 1,255 -- cat"), 0);
    assert_true(cli_read_exit_codes(&line.cli.flag[CLI_OK_EXIT], is_listed));
    for (int code = 0; code <= UINT8_MAX; code++) {
        assert_int_equal(is_listed[code], code == 1 || code == UINT8_MAX);
    }
}

TEST(a_mistyped_command_is_never_hinted_at_another)
{
    size_t hints = 0;

    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        const char *name = cli_verbs[id].name;
        size_t group = strchr(name, ' ') == NULL ? 0 : strlen("kv ");
        char typed[TYPO_BYTES];
        char meant[TYPO_BYTES];

        (void)snprintf(meant, sizeof(meant), "weft %s", name);
        for (size_t n = 0; typo_make(name + group, n, typed); n++) {
            char text[LINE_BYTES];
            struct line line;

            (void)snprintf(text, sizeof(text), "weft %.*s%s", (int)group, name, typed);
            /* "del" is more likely "kv del" without its group than "dev". */
            if (strcmp(text, "weft del") != 0 && parse(&line, text) != 0) {
                hints += typo_expect(line.err.text, text, meant);
            }
        }
    }
    assert_true(hints > 0);
}

TEST(a_mistyped_flag_is_never_hinted_at_another)
{
    size_t hints = 0;

    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        char typed[TYPO_BYTES];
        char meant[TYPO_BYTES];

        (void)snprintf(meant, sizeof(meant), "--%s", cli_flags[id].name);
        for (size_t n = 0; typo_make(cli_flags[id].name, n, typed); n++) {
            char text[LINE_BYTES];
            struct line line;

            (void)snprintf(text, sizeof(text), "weft info --%s", typed);
            if (parse(&line, text) != 0) {
                hints += typo_expect(line.err.text, text, meant);
            }
        }
    }
    assert_true(hints > 0);
}

TEST(arguments_keep_their_order_between_flags)
{
    struct line line;

    assert_int_equal(parse(&line, "weft send -q words --sinks 1 a -- -b"), 0);
    assert_int_equal(line.cli.arguments_count, 3);
    assert_string_equal(line.cli.arguments[0], "words");
    assert_string_equal(line.cli.arguments[1], "a");
    assert_string_equal(line.cli.arguments[2], "-b");
}

TEST(settings_are_kept_in_their_order)
{
    struct line line;

    assert_int_equal(parse(&line, "weft run -s a.b=1 --set a.b=2 -sa.b=3"), 0);
    assert_int_equal(line.cli.sets_count, 3);
    assert_string_equal(line.cli.sets[0], "a.b=1");
    assert_string_equal(line.cli.sets[2], "a.b=3");
}

TEST(too_many_settings_are_rejected)
{
    char text[LINE_BYTES] = "weft run";
    struct line line;

    for (size_t i = 0; i < CLI_SETS_MAX; i++) {
        (void)strcat(text, " -sa.b=1");
    }
    assert_int_equal(parse(&line, text), 0);
    assert_int_equal(line.cli.sets_count, CLI_SETS_MAX);
    (void)strcat(text, " -sa.b=1");
    assert_int_equal(parse(&line, text), ERR_INVALID);
}

TEST(the_default_timeout_depends_on_the_command)
{
    struct line line;

    assert_int_equal(parse(&line, "weft members"), 0);
    assert_int_equal(cli_timeout_ms(&line.cli), 5000);
    assert_int_equal(parse(&line, "weft leave"), 0);
    assert_int_equal(cli_timeout_ms(&line.cli), 32000);
    assert_int_equal(parse(&line, "weft members --wait 2"), 0);
    assert_int_equal(cli_timeout_ms(&line.cli), CLI_NO_TIMEOUT);
    assert_int_equal(parse(&line, "weft send words"), 0);
    assert_int_equal(cli_timeout_ms(&line.cli), CLI_NO_TIMEOUT);
    assert_int_equal(parse(&line, "weft members --wait 2 --timeout 1s"), 0);
    assert_int_equal(cli_timeout_ms(&line.cli), 1000);
}

/* Everything after "example: weft " up to the end of the command. */
static void example_of(const struct cli_verb *verb, char *text, size_t capacity)
{
    const char *start = strstr(verb->example, "weft ");
    size_t size;

    assert_non_null(start);
    size = strcspn(start, "|&<>\n");
    assert_true(size < capacity);
    memcpy(text, start, size);
    text[size] = '\0';
}

TEST(every_verb_has_an_example_that_parses)
{
    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        char text[LINE_BYTES];
        struct line line;

        example_of(&cli_verbs[id], text, sizeof(text));
        print_message("  %s\n", text);
        assert_int_equal(parse(&line, text), 0);
        assert_int_equal(line.cli.verb, id);
    }
}

static char help[16384];

/* Stores the help for a command line in `help`. */
static void read_help(const char *text)
{
    FILE *out = tmpfile();
    struct line line;
    size_t size;

    assert_non_null(out);
    assert_int_equal(parse(&line, text), 0);
    cli_help(&line.cli, out);
    rewind(out);
    size = fread(help, 1, sizeof(help) - 1, out);
    help[size] = '\0';
    (void)fclose(out);
}

TEST(the_help_lists_every_verb)
{
    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        read_help("weft --help");
        if (strncmp(cli_verbs[id].name, "keys ", strlen("keys ")) == 0) {
            assert_contains(help, "\n  keys ");
            read_help("weft help keys");
        } else if (strncmp(cli_verbs[id].name, "forget ", strlen("forget ")) == 0) {
            assert_contains(help, "\n  forget ");
            read_help("weft help forget");
        }
        assert_contains(help, cli_verbs[id].name);
        assert_contains(help, cli_verbs[id].summary);
    }
}

TEST(the_help_has_topics_that_are_not_commands)
{
    read_help("weft help settings");
    assert_contains(help, "docs/reference/settings.md");
    read_help("weft help groups");
    assert_contains(help, "docs/learn/pagerank.md");
    read_help("weft help peers");
    assert_contains(help, "docs/learn/peers.md");
}

TEST(the_help_fits_80_columns_except_for_examples)
{
    for (enum cli_verb_id id = 0; id <= CLI_VERBS; id++) {
        char text[LINE_BYTES];
        size_t column = 0;

        (void)snprintf(
                text, sizeof(text), "weft help %s", id < CLI_VERBS ? cli_verbs[id].name : "--help");
        read_help(text);
        assert_contains(help, "\nexample: ");
        for (const char *c = help; strncmp(c, "\nexample: ", 10) != 0; c++) {
            column += ((unsigned char)*c & 0xC0) != 0x80;
            column = *c == '\n' ? 0 : column;
            assert_true(column <= 80);
        }
    }
}

TEST(the_help_of_a_verb_lists_its_flags_only)
{
    read_help("weft members -h");
    assert_contains(help, "usage: weft members [FLAG");
    assert_contains(help, "--wait N");
    assert_contains(help, "\nCommon flags (see weft --help): -c -s -S -o --timeout -q -h\n");
    assert_null(strstr(help, "--socket PATH"));
    assert_contains(help, "example: weft members");
    assert_null(strstr(help, "--ttl"));
    read_help("weft kv get -h");
    assert_contains(help, "usage: weft kv get NAME [FLAG");
}

TEST(the_help_of_a_group_lists_its_verbs)
{
    read_help("weft kv --help");
    assert_contains(help, "kv watch");
    assert_null(strstr(help, "members"));
}

TEST(help_as_a_word_equals_the_flag)
{
    static const char *const ROWS[][2] = {{"weft help", "weft --help"},
            {"weft help kv", "weft kv --help"}, {"weft help kv ls", "weft kv ls --help"},
            {"weft help send", "weft send -h"}};
    char word_help[sizeof(help)];

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        read_help(ROWS[i][0]);
        (void)strcpy(word_help, help);
        read_help(ROWS[i][1]);
        assert_string_equal(word_help, help);
    }
}

/* In characters, from the beginning of its line. */
static size_t column_of(const char *text)
{
    const char *at = strstr(help, text);
    size_t column = 0;

    assert_non_null(at);
    while (at > help && at[-1] != '\n') {
        at--;
        column += (*at & 0xC0) != 0x80 ? 1 : 0;
    }
    return column;
}

TEST(flag_descriptions_are_aligned)
{
    read_help("weft sim --help");
    assert_int_equal(column_of("Run the scenario N times."), 31);
    read_help("weft --help");
    assert_int_equal(column_of("Select the output format."), 31);
}

TEST(a_flag_is_described_for_the_command_that_accepts_it)
{
    read_help("weft send --help");
    assert_contains(help, "With --from, keep running");
    read_help("weft pipe --help");
    assert_contains(help, "Keep running after the sources finish.");
    assert_contains(help, "Store pending input and output in DIR.");
}

TEST(every_flag_belongs_to_a_command_and_every_command_has_help)
{
    for (enum cli_flag_id flag = 0; flag < CLI_FLAGS; flag++) {
        size_t commands = 0;

        for (enum cli_verb_id verb = 0; verb < CLI_VERBS; verb++) {
            commands += cli_verb_takes(verb, flag);
        }
        assert_true(commands > 0 || flag == CLI_PROGRAM_VERSION);
        assert_true(commands == CLI_VERBS || flag != CLI_HELP);
    }
}

TEST(invalid_partition_is_a_usage_error)
{
    static const char *const values[] = {
            "3/3", "1", "0/0", "0/257", "/3", "1/", "-1/3", "1/3/5", "a/b", "0/4294967297", ""};
    char text[LINE_BYTES];
    struct line line;

    for (size_t i = 0; i < COUNT_OF(values); i++) {
        (void)snprintf(text, sizeof(text), "weft recv a --commit-to d --partition=%s", values[i]);
        assert_int_equal(parse(&line, text), ERR_INVALID);
        assert_contains(line.err.text, "three workers use 0/3, 1/3 and 2/3");
    }
    assert_int_equal(parse(&line, "weft recv a --partition 0/3"), ERR_INVALID);
    assert_contains(line.err.text, "add --commit-to DIR");
}

TEST(repeated_lists_are_joined)
{
    struct line line;

    assert_int_equal(parse(&line, "weft pipe a b --dir d --sources x --ok-exit 1 --sources y,z "
                                  "--ok-exit 3 --sources w -- cat"),
            0);
    assert_string_equal(cli_source_names(&line.cli), "x,y,z,w");
    assert_string_equal(line.cli.flag[CLI_OK_EXIT].text, "1,3");
    assert_int_equal(parse(&line, "weft recv a --sources 2 --sources 3"), 0);
    assert_int_equal(cli_sources(&line.cli), 3);
}
