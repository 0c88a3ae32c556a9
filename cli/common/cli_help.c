/* Prints the help, and command lines for messages, from the tables of commands and flags. */
#include "cli/common/cli.h"

#include <assert.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"

enum {
    LINE_COLUMNS = 80, /* width of the help */
    VERB_COLUMN = 16, /* width of a command's name in the help */
    FLAG_COLUMN = 28, /* width of a flag and its value */
};

#define BIT(flag) (UINT64_C(1) << (flag))

static_assert(CLI_FLAGS <= 64, "a verb's flags are bits of one word");

/* clang-format off */
/* The sections of `weft --help`. Bit n of `verbs` is enum cli_verb_id n. */
static const struct {
    const char *heading;
    uint64_t verbs;
} sections[] = {
    {"Run nodes", BIT(CLI_DEV) | BIT(CLI_RUN) | BIT(CLI_LEAVE) | BIT(CLI_FORGET_NODE) | BIT(CLI_CHECK_CONFIG)},
    {"Send and process records", BIT(CLI_SEND) | BIT(CLI_RECV) | BIT(CLI_PIPE) | BIT(CLI_OWNER) |
        BIT(CLI_FORGET_SOURCE) | BIT(CLI_FORGET_PARTITION) | BIT(CLI_FORGET_STAGE)},
    {"Inspect the cluster", BIT(CLI_MEMBERS) | BIT(CLI_STAGES) | BIT(CLI_INFO) |
        BIT(CLI_HEALTH)},
    {"Share small values between nodes (the KV store)",
        BIT(CLI_KV_GET) | BIT(CLI_KV_SET) | BIT(CLI_KV_DEL) | BIT(CLI_KV_LS) | BIT(CLI_KV_WATCH)},
    {"Manage encryption", BIT(CLI_KEYS_GEN) | BIT(CLI_KEYS_LIST) | BIT(CLI_KEYS_ADD) | BIT(CLI_KEYS_USE) |
        BIT(CLI_KEYS_REMOVE) | BIT(CLI_KEYS_ROTATE)},
    {"Other commands", BIT(CLI_BARRIER) | BIT(CLI_SIM) | BIT(CLI_VERSION)},
};
/* clang-format on */

/* Returns the common flags that a verb accepts. `run` has nothing that could time out, and `dev`
 * writes its own settings. */
static uint64_t common_flags(enum cli_verb_id verb)
{
    const uint64_t all = BIT(CLI_HELP + 1) - 1;

    if (verb == CLI_DEV) {
        return BIT(CLI_SOCKET) | BIT(CLI_HELP);
    }
    return verb == CLI_RUN ? all & ~BIT(CLI_TIMEOUT) : all;
}

bool cli_verb_takes(enum cli_verb_id verb, enum cli_flag_id flag)
{
    return ((common_flags(verb) | cli_verbs[verb].flags) & BIT(flag)) != 0;
}

void cli_print_word(const char *text, FILE *out)
{
    size_t capacity = strlen(text) * FORMAT_ESCAPE_BYTES + 16;
    char *word = xmalloc(capacity);

    (void)fprintf(out, " %s", format_shell_word(text, word, capacity));
    free(word);
}

void cli_print_flags(const struct cli *cli, FILE *out)
{
    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        const struct cli_value *value = &cli->flag[id];
        size_t count = id == CLI_SET ? cli->sets_count : value->given;

        for (size_t i = 0; i < count; i++) {
            const char *text = id == CLI_SET ? cli->sets[i] : value->text;

            (void)fprintf(out, " --%s", cli_flags[id].name);
            if (cli_flags[id].kind != CLI_NOTHING) {
                cli_print_word(text, out);
            }
        }
    }
}

/* --- help --- */

/* Prints text that begins at column `indent`, and breaks its lines between words. */
static void print_wrapped(FILE *out, const char *text, int indent)
{
    int column = indent;

    while (*text != '\0') {
        int size = (int)strcspn(text, " \n");

        if (column > indent && column + 1 + size > LINE_COLUMNS) {
            (void)fprintf(out, "\n%*s", indent, "");
            column = indent;
        }
        column += fprintf(out, "%s%.*s", column > indent ? " " : "", size, text);
        text += size;
        if (*text == '\n') {
            (void)fprintf(out, "\n%*s", indent, "");
            column = indent;
        }
        text += *text != '\0';
    }
    (void)fputc('\n', out);
}

static void print_summary(FILE *out, const struct cli_verb *verb)
{
    (void)fprintf(out, "  %-*s %s\n", VERB_COLUMN, verb->name, verb->summary);
}

static void print_flag(FILE *out, const struct cli_flag *flag)
{
    char left[64];
    int width = 0;

    (void)snprintf(left, sizeof(left), "%c%c%s --%s%s%s", flag->letter == 0 ? ' ' : '-',
            flag->letter == 0 ? ' ' : flag->letter, flag->letter == 0 ? " " : ",", flag->name,
            flag->value == NULL ? "" : " ", flag->value == NULL ? "" : flag->value);
    for (const char *c = left; *c != '\0'; c++) {
        width += ((unsigned char)*c & 0xC0) != 0x80; /* characters, not bytes */
    }
    if (width > FLAG_COLUMN) {
        (void)fprintf(out, "  %s\n%*s", left, FLAG_COLUMN + 3, "");
    } else {
        (void)fprintf(out, "  %s%*s ", left, FLAG_COLUMN - width, "");
    }
    print_wrapped(out, flag->help, FLAG_COLUMN + 3);
}

static void print_flags(FILE *out, const char *heading, uint64_t flags)
{
    if (flags != 0) {
        (void)fprintf(out, "\n%s:\n", heading);
    }
    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        if ((flags & BIT(id)) != 0) {
            print_flag(out, &cli_flags[id]);
        }
    }
}

/* This command has too many flags for one list. */
static void print_flags_of_send(FILE *out)
{
    const uint64_t key = BIT(CLI_KEY_FIELD) | BIT(CLI_DELIMITER) | BIT(CLI_CSV) | BIT(CLI_ESCAPE) |
                         BIT(CLI_HEADER) | BIT(CLI_JSON);
    const uint64_t input = BIT(CLI_SKIP_LINES) | BIT(CLI_NULL) | BIT(CLI_SKIP_LONG) |
                           BIT(CLI_BINARY) | BIT(CLI_RAW);
    const uint64_t files = BIT(CLI_FOLLOW) | BIT(CLI_FROM) | BIT(CLI_INCLUDE) | BIT(CLI_ROTATED) |
                           BIT(CLI_SKIP_BAD) | BIT(CLI_ACCEPT_GAP) | BIT(CLI_JOIN_LINES);
    const uint64_t http = BIT(CLI_LISTEN) | BIT(CLI_TOKEN_FILE);

    print_flags(out, "Flags", cli_verbs[CLI_SEND].flags & ~(key | input | files | http));
    print_flags(out, "Selecting the key", key);
    print_flags(out, "Splitting the input into records", input);
    print_flags(out, "Sending a directory or a growing file", files);
    print_flags(out, "Receiving records over HTTP", http);
}

static void print_program(FILE *out)
{
    print_wrapped(out,
            "Weft is a node that finds other nodes by gossip, and carries records and barriers "
            "between programs. Peers send to a node, the members of a group send to a rank in "
            "rounds, and sources send to the sink that owns a key, which can commit each record "
            "exactly once. Peers and groups use the C or Python library. To try Weft out, run "
            "weft dev.",
            0);
    (void)fputs("\nusage: weft COMMAND [ARGUMENT…] [FLAG…]\n", out);
    for (size_t i = 0; i < COUNT_OF(sections); i++) {
        (void)fprintf(out, "\n%s:\n", sections[i].heading);
        for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
            if ((sections[i].verbs & BIT(id)) != 0) {
                print_summary(out, &cli_verbs[id]);
            }
        }
    }
    print_flags(out, "Common flags", common_flags(CLI_MEMBERS));
    print_flag(out, &cli_flags[CLI_PROGRAM_VERSION]);
    print_wrapped(out,
            "\nFlags may come before or after the arguments. Everything after "
            "-- is an argument. Run weft COMMAND --help for the details of a "
            "command.\n\n"
            "The exit code is 0 for success, 1 for failure or a negative "
            "answer, 2 for incorrect usage, 3 if no node answers, 5 after a "
            "timeout, and 78 if the configuration is invalid.",
            0);
    (void)fputs("\nexample: weft dev\n", out);
}

/* Prints the help for a group of commands, with the example of its first command. */
static void print_group(FILE *out, const char *group)
{
    const char *example = NULL;

    (void)fprintf(out, "usage: weft %s COMMAND [ARGUMENT…] [FLAG…]\n\n", group);
    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        const struct cli_verb *verb = &cli_verbs[id];

        if (strncmp(verb->name, group, strlen(group)) == 0) {
            print_summary(out, verb);
            example = example == NULL ? verb->example : example;
        }
    }
    assert(example != NULL);
    (void)fprintf(out, "\nexample: %s\n", example);
}

static void print_verb(FILE *out, enum cli_verb_id id)
{
    const struct cli_verb *verb = &cli_verbs[id];
    /* Flags after `--` would be passed to the program of a pipe. */
    bool has_program = id == CLI_PIPE || id == CLI_RUN || id == CLI_DEV;

    (void)fprintf(out, "usage: weft %s%s%s%s\n\n%c%s.\n", verb->name,
            *verb->arguments == '\0' ? "" : " ", verb->arguments, has_program ? "" : " [FLAG…]",
            toupper((unsigned char)verb->summary[0]), verb->summary + 1);
    if (*verb->detail != '\0') {
        (void)fputc('\n', out);
        print_wrapped(out, verb->detail, 0);
    }
    if (id == CLI_SEND) {
        print_flags_of_send(out);
    } else {
        print_flags(out, "Flags", verb->flags);
    }
    print_flags(out, "Common flags", common_flags(id));
    (void)fprintf(out, "\nexample: %s\n", verb->example);
}

void cli_help(const struct cli *cli, FILE *out)
{
    if (cli->has_verb) {
        print_verb(out, cli->verb);
    } else if (cli->group != NULL) {
        print_group(out, cli->group);
    } else {
        print_program(out);
    }
}
