/* Prints the help from the tables of commands and flags, and from the manual's page on commands.
 *
 * `./dev reference` makes that page from the man page. It has one line for each paragraph and each
 * flag. A comment "The help ends here." in cli/commands.mdoc becomes <!--more-->, and leaves the
 * rest of a command's or a flag's description to the manual. */
#include "cli/common/cli.h"

#include <assert.h>
#include <ctype.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/columns.h"
#include "base/writer.h"
#include "cli/common/cli_verbs.h"

enum {
    LINE_COLUMNS = 80, /* width of the help */
    VERB_COLUMN = 16, /* width of a command's name in the help */
    FLAG_COLUMN = 28, /* width of a flag and its value */
    PARAGRAPH_BYTES = 2048,
};

static const char page[] = {
#include "commands.md.inc"
        0};

static const char more[] = "<!--more-->";

/* The subjects of `weft help` that are not commands. */
static const struct {
    const char *name;
    const char *text;
} topics[] = {
        {"peers", "Peers are copies of your program that send records and barriers to each other "
                  "by node "
                  "id. Each copy opens the same stage on its own node. If a copy is lost, the "
                  "others keep "
                  "running, and learn which messages may be missing.\n\n"
                  "A peer uses the library for C, Python or Rust. These commands start and inspect "
                  "peers:\n\n"
                  "  weft dev -- PROGRAM   runs three nodes here, each with a copy of PROGRAM\n"
                  "  weft run -- PROGRAM   runs one node, with one copy\n"
                  "  weft stages [STAGE]   shows the state and the rates of each peer\n\n"
                  "For a tutorial, see docs/learn/peers.md. The guarantees are in "
                  "docs/reference/peers.md."},
        {"groups", "A group is a fixed number of programs, one on each node, that compute in "
                   "rounds. A round "
                   "ends when every member has received all records of that round. If a member is "
                   "lost, all "
                   "members fail, and you restart them.\n\n"
                   "A member uses the library for C or Python. These commands start and inspect "
                   "groups:\n\n"
                   "  weft dev -- PROGRAM   runs three nodes here, each with a copy of PROGRAM\n"
                   "  weft run -- PROGRAM   runs one node, with one copy\n"
                   "  weft stages [GROUP]   shows the members, and for whom they wait\n\n"
                   "For a tutorial, see docs/learn/pagerank.md. The rules are in "
                   "docs/reference/groups.md."},
        {"settings", "A node reads its settings when it starts. Each of these sources overrides "
                     "the ones "
                     "before it:\n\n"
                     "  weft run -c weft.ini        an INI file, by default /etc/weft/weft.ini\n"
                     "  WEFT_NODE_ID=1 weft run     a variable, whose name is WEFT_SECTION_NAME\n"
                     "  weft run -s node.id=1       a flag\n\n"
                     "To check the settings and print the value of each, run weft check-config "
                     "--show. For their "
                     "meanings, see docs/reference/settings.md."},
};

/* The sections of `weft --help`. Each list of commands ends with CLI_VERBS. A section may end with
 * one line for a group of commands that few users need. */
static const struct {
    const char *heading;
    enum cli_verb_id verbs[CLI_VERBS];
    const char *group;
    const char *group_summary;
} sections[] = {
        {.heading = "Run nodes",
                .verbs = {CLI_DEV, CLI_RUN, CLI_LEAVE, CLI_CHECK_CONFIG, CLI_VERBS},
                .group = "keys",
                .group_summary = "generate and replace the keys that encrypt the traffic"},
        {.heading = "Send and process records",
                .verbs = {CLI_SEND, CLI_RECV, CLI_PIPE, CLI_OWNER, CLI_VERBS}},
        {.heading = "Inspect the cluster",
                .verbs = {CLI_MEMBERS, CLI_STAGES, CLI_INFO, CLI_HEALTH, CLI_VERBS}},
        {.heading = "Share small values between nodes (the KV store)",
                .verbs = {CLI_KV_GET, CLI_KV_SET, CLI_KV_DEL, CLI_KV_LS, CLI_KV_WATCH, CLI_VERBS}},
        {.heading = "Other commands",
                .verbs = {CLI_BARRIER, CLI_SIM, CLI_VERSION, CLI_VERBS},
                .group = "forget",
                .group_summary = "remove a lost node, or the state of a source or stage"},
};

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* --- the page --- */

/* Prints a line of the page without its markup. Code is put in quotes, unless it is a flag or a
 * placeholder, and a link to another page becomes that page's path. */
static void print_paragraph(FILE *out, const char *at, int indent)
{
    char text[PARAGRAPH_BYTES];
    struct writer w = writer_of((uint8_t *)text, sizeof(text));

    while (*at != '\n' && !begins(at + 1, more)) {
        int size = 1 + (int)strcspn(at + 1, *at == '[' ? "]" : "`");

        if (*at == '`') {
            bool is_plain = isupper((uint8_t)at[1]) || (at[1] == '-' && size > 2);

            writer_put(&w, bytes_text(is_plain ? "" : "\""));
            writer_put(&w, bytes_of(at + 1, (size_t)size - 1));
            writer_put(&w, bytes_text(is_plain ? "" : "\""));
            at += size + 1;
        } else if (*at == '[' && begins(at + size, "](../")) {
            at = strstr(at, "](..") + strlen("](..");
            writer_put(&w, bytes_text("docs"));
            writer_put(&w, bytes_of(at, strcspn(at, ")")));
            at = strchr(at, ')') + 1;
        } else {
            writer_put(&w, bytes_of(at, begins(at, "**") ? 0 : 1));
            at += begins(at, "**") ? 2 : 1;
        }
    }
    writer_u8(&w, '\0');
    assert(!w.failed);
    columns_put_wrapped(out, LINE_COLUMNS, "", indent, text);
}

/* Prints the paragraphs between a heading and the next one, except for the usage and the lists. */
static void print_section(FILE *out, const char *heading)
{
    const char *line = strchr(heading + 1, '\n') + 1;

    for (; *line != '#'; line = strchr(line, '\n') + 1) {
        const char *end = strstr(line, more);

        if (*line == '\n' || *line == ' ' || begins(line, "- ")) {
            continue;
        }
        (void)fputc('\n', out);
        print_paragraph(out, line, 0);
        if (end != NULL && end < strchr(line, '\n')) {
            return;
        }
    }
}

static const char *find_command(const char *command)
{
    char heading[64];
    const char *found;

    (void)snprintf(heading, sizeof(heading), "\n### weft %s\n", command);
    found = strstr(page, heading);
    assert(found != NULL);
    return found;
}

/* Returns the description of a flag. If the command has no item for the flag, this is the nearest
 * such item before the command, or else the first one. `command` may be NULL. */
static const char *find_flag(const char *command, const struct cli_flag *flag)
{
    const char *end = command == NULL ? page : strstr(find_command(command) + 1, "\n#");
    const char *item = NULL;
    char start[64];

    if (flag->letter != 0) {
        (void)snprintf(start, sizeof(start), "\n- `-%c, --%s", flag->letter, flag->name);
    } else {
        (void)snprintf(
                start, sizeof(start), "\n- `--%s%c", flag->name, flag->value == NULL ? '`' : ' ');
    }
    for (const char *at = strstr(page, start); at != NULL && (at < end || item == NULL);
            at = strstr(at + 1, start)) {
        item = at;
    }
    assert(item != NULL);
    return strstr(item, "`: ") + strlen("`: ");
}

/* --- the help --- */

static void print_summary(FILE *out, const char *name, const char *summary)
{
    (void)fprintf(out, "  %-*s %s\n", VERB_COLUMN, name, summary);
}

static void print_flag(FILE *out, const char *command, const struct cli_flag *flag)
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
    print_paragraph(out, find_flag(command, flag), FLAG_COLUMN + 3);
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
    columns_put_wrapped(out, LINE_COLUMNS, "", 0,
            "Weft connects the copies of your program across machines, without a broker. To try "
            "it, "
            "run these commands in three terminals:\n\n"
            "  weft dev                       starts three nodes on this machine\n"
            "  weft recv words                waits for records, and prints them\n"
            "  echo hello | weft send words   sends one record");
    (void)fputs("\nusage: weft COMMAND [ARGUMENT…] [FLAG…]\n", out);
    for (size_t i = 0; i < COUNT_OF(sections); i++) {
        (void)fprintf(out, "\n%s:\n", sections[i].heading);
        for (const enum cli_verb_id *id = sections[i].verbs; *id != CLI_VERBS; id++) {
            print_summary(out, cli_verbs[*id].name, cli_verbs[*id].summary);
        }
        if (sections[i].group != NULL) {
            print_summary(out, sections[i].group, sections[i].group_summary);
        }
    }
    print_flags(out, NULL, &cli_common_flags);
    print_flag(out, NULL, &cli_flags[CLI_PROGRAM_VERSION]);
    columns_put_wrapped(out, LINE_COLUMNS, "", 0,
            "\nFlags may come before or after the arguments. Everything after "
            "-- is an argument. Run weft help COMMAND for the details of a "
            "command, or weft help with one of the topics settings, peers and groups. Paths that "
            "begin with docs/ are pages of the manual. They are in the source "
            "tree, and are installed in PREFIX/share/doc/weft, where PREFIX is usually /usr or "
            "/usr/local.\n\n"
            "The exit code is 0 for success, 1 for failure or a negative "
            "answer, 2 for incorrect usage, 3 if no node answers, 5 after a "
            "timeout, and 78 if the configuration is invalid.");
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
            print_summary(out, verb->name, verb->summary);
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
    bool has_program = cli_verb_is_launcher(id) || id == CLI_PIPE;
    const char *command = find_command(verb->name);

    (void)fprintf(out, "usage: weft %s%s%s%s\n", verb->name, *verb->arguments == '\0' ? "" : " ",
            verb->arguments, has_program ? "" : " [FLAG…]");
    print_section(out, command);
    while (!begins(command, "\n## ")) {
        command--;
    }
    print_section(out, command); /* The introduction of the command's group applies too. */
    for (size_t i = 0; i < CLI_FLAG_LISTS_MAX; i++) {
        print_flags(out, verb->name, &verb->flags[i]);
    }
    print_common_flags(out, cli_verb_common_flags(id));
    (void)fprintf(out, "For the details, see man weft.\n\nexample: %s\n", verb->example);
}

const char *cli_help_topic(const char *name)
{
    for (size_t i = 0; i < COUNT_OF(topics); i++) {
        if (strcmp(topics[i].name, name) == 0) {
            return topics[i].text;
        }
    }
    return NULL;
}

void cli_help(const struct cli *cli, FILE *out)
{
    if (cli->has_verb) {
        print_verb(out, cli->verb);
    } else if (cli->group != NULL && cli_help_topic(cli->group) != NULL) {
        columns_put_wrapped(out, LINE_COLUMNS, "", 0, cli_help_topic(cli->group));
    } else if (cli->group != NULL) {
        print_group(out, cli->group);
    } else {
        print_program(out);
    }
}
