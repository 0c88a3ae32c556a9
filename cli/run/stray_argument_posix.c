#include "cli/run/stray_argument_posix.h"

#include <limits.h>
#include <string.h>

#include "base/text/format.h"
#include "cli/common/ask.h"
#include "cli/common/cli_verbs.h"
#include "connectors/common/executable_posix.h"

/* The name decides, because some file systems mark every file as executable. */
static bool is_settings_file(const char *path)
{
    const char *suffix = strrchr(path, '.');

    return suffix != NULL && (strcmp(suffix, ".ini") == 0 || strcmp(suffix, ".conf") == 0);
}

/* Stores the word that starts the argument as a program, or returns false if there is none. */
static bool find_program(const char *argument, char program[static PATH_MAX])
{
    const char *directory = executable_check(argument, NULL) == 0 ? "" : "./";

    (void)snprintf(program, PATH_MAX, "%s%s", directory, argument);
    return executable_check(program, NULL) == 0;
}

static struct error advise(enum cli_verb_id verb, const char *argument)
{
    const char *name = cli_verbs[verb].name;
    struct error advice = {.text = "a program must be executable, and needs -- before it"};
    char program[PATH_MAX];
    char quoted[PATH_MAX];

    if (is_settings_file(argument) && cli_verb_takes(verb, CLI_CONFIG)) {
        (void)error_set(&advice, 0, "to read settings from it, put -c before it: weft %s -c %s",
                name, format_shell_word(argument, quoted, sizeof(quoted)));
    } else if (is_settings_file(argument)) {
        (void)error_set(&advice, 0, "weft %s writes its own settings, so use weft run -c %s", name,
                format_shell_word(argument, quoted, sizeof(quoted)));
    } else if (find_program(argument, program)) {
        (void)error_set(&advice, 0, "to run it as a program, put -- before it: weft %s -- %s", name,
                format_shell_word(program, quoted, sizeof(quoted)));
    }
    return advice;
}

int stray_argument_fail(const struct cli *cli, const char *message)
{
    const struct cli_verb *verb = &cli_verbs[cli->verb];
    struct error advice = advise(cli->verb, cli->arguments[0]);

    return cmd_fail(CMD_EXIT_USAGE, "%s; %s; usage: weft %s%s %s", message, advice.text, verb->name,
            cli_verb_takes(cli->verb, CLI_CONFIG) ? " -c FILE" : "", verb->arguments);
}
