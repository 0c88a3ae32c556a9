/* Prints the help from the tables of commands and flags.
 * The descriptions come from the man page. */
#include "cli/common/cli.h"

#include <assert.h>
#include <string.h>

#include "cli/common/cli_manual.h"
#include "cli/common/cli_verbs.h"

enum {
    LINE_COLUMNS = 80, /* width of the help */
    VERB_COLUMN = 16, /* width of a command's name in the help */
    FLAG_COLUMN = 28, /* width of a flag and its value */
};

static const char *const headings[CLI_SECTIONS] = {
        [CLI_SECTION_NODES] = "Run nodes",
        [CLI_SECTION_RECORDS] = "Send and process records",
        [CLI_SECTION_INSPECT] = "Inspect the cluster",
        [CLI_SECTION_KV] = "Share small values between nodes (the KV store)",
        [CLI_SECTION_ENCRYPTION] = "Manage encryption",
        [CLI_SECTION_OTHER] = "Other commands",
};

/* Prints one line of text from column `indent`, and breaks it between words. Leading spaces are
 * kept, and a list item gets a hanging indent. Returns the end of the line. */
static const char *print_line(FILE *out, const char *text, int indent)
{
    int margin = strncmp(text, "- ", 2) == 0 ? indent + 2 : indent;
    int size = (int)strspn(text, " ");
    int column = indent;

    size += (int)strcspn(text + size, " \n");
    while (size > 0) {
        if (column > margin && column + size > LINE_COLUMNS) {
            (void)fprintf(out, "\n%*s", margin, "");
            column = margin;
            text++;
            size--;
        }
        column += fprintf(out, "%.*s", size, text);
        text += size;
        size = *text == ' ' ? 1 + (int)strcspn(text + 1, " \n") : 0;
    }
    (void)fputc('\n', out);
    return text;
}

/* Prints text that begins at column `indent`. */
static void print_wrapped(FILE *out, const char *text, int indent)
{
    while (*(text = print_line(out, text, indent)) != '\0') {
        text++;
        (void)fprintf(out, "%*s", indent, "");
    }
}

static void print_summary(FILE *out, const struct cli_verb *verb)
{
    (void)fprintf(out, "  %-*s %s\n", VERB_COLUMN, verb->name, verb->summary);
}

static void print_flag(FILE *out, const char *command, const struct cli_flag *flag)
{
    struct cli_manual_text description;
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
    print_wrapped(out, cli_manual_flag(&description, command, flag->name), FLAG_COLUMN + 3);
}

static void print_flags(FILE *out, const char *command, const struct cli_flag_list *list)
{
    if (list->count > 0) {
        (void)fprintf(out, "\n%s:\n", list->heading);
    }
    for (size_t i = 0; i < list->count; i++) {
        print_flag(out, command, &cli_flags[list->ids[i]]);
    }
}

/* Lists the common flags that a command accepts. The completion (docs/weft.bash) reads the line. */
static void print_common_flags(FILE *out, const struct cli_flag_list *list)
{
    (void)fprintf(out, "\n%s (see weft --help):", list->heading);
    for (size_t i = 0; i < list->count; i++) {
        const struct cli_flag *flag = &cli_flags[list->ids[i]];

        if (flag->letter != 0) {
            (void)fprintf(out, " -%c", flag->letter);
        } else {
            (void)fprintf(out, " --%s", flag->name);
        }
    }
    (void)fputc('\n', out);
}

static void print_program(FILE *out)
{
    print_wrapped(out,
            "Weft connects the copies of your program across machines, without a broker. Peers "
            "send to a node, the members of a group send to a rank in rounds, and sources send to "
            "the sink that owns a key, which can commit each record exactly once. Peers and groups "
            "use the C or Python library. To try Weft out, run weft dev.",
            0);
    (void)fputs("\nusage: weft COMMAND [ARGUMENT…] [FLAG…]\n", out);
    for (enum cli_section section = 0; section < CLI_SECTIONS; section++) {
        (void)fprintf(out, "\n%s:\n", headings[section]);
        for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
            if (cli_verbs[id].section == section) {
                print_summary(out, &cli_verbs[id]);
            }
        }
    }
    print_flags(out, NULL, &cli_common_flags);
    print_flag(out, NULL, &cli_flags[CLI_PROGRAM_VERSION]);
    print_wrapped(out,
            "\nFlags may come before or after the arguments. Everything after "
            "-- is an argument. Run weft COMMAND --help for the details of a "
            "command. Paths that begin with docs/ are pages of the manual. They are in the source "
            "tree, and are installed in PREFIX/share/doc/weft, where PREFIX is usually /usr or "
            "/usr/local.\n\n"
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
    /* Flags after `--` would be passed to the program. */
    bool has_program = cli_verb_has_argument(id, CLI_ARG_PROGRAM);
    struct cli_manual_text description;

    (void)fprintf(out, "usage: weft %s%s%s%s\n\n", verb->name, *verb->arguments == '\0' ? "" : " ",
            verb->arguments, has_program ? "" : " [FLAG…]");
    print_wrapped(out, cli_manual_command(&description, verb->name), 0);
    for (size_t i = 0; i < CLI_FLAG_LISTS_MAX; i++) {
        if (verb->flags[i].is_common) {
            print_common_flags(out, &verb->flags[i]);
        } else {
            print_flags(out, verb->name, &verb->flags[i]);
        }
    }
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
