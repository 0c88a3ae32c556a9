/* The commands that read the settings of a node: run and check-config. */
#include "node/program/program.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/columns.h"
#include "base/text/write_json.h"
#include "clients/commands/settings_posix.h"
#include "clients/commands/start_hint_posix.h"
#include "node/daemon/node_run.h"
#include "node/program/check_machine_posix.h"

enum {
    QUOTED_BYTES = 4096, /* Room for one error message or path, quoted as JSON. */
};

extern char **environ; /* NOLINT(cppcoreguidelines-*): the system's own */

int cmd_run(const struct cli *cli)
{
    struct settings *s = settings_open(cli, NULL);
    struct error err = {.text = ""};
    int code;

    conf_env_warn(environ, stderr);
    conf_check(&s->conf, &s->report);
    settings_check_key_file(s);
    code = settings_check(s);
    if (code == CLI_EXIT_DONE) {
        code = node_run(&s->conf, &err);
    }
    if (err.text[0] != '\0' && code != CLI_EXIT_DONE) {
        (void)cmd_fail(code, "%s", err.text);
    }
    settings_close(s);
    return code;
}

static void print_string(struct bytes text)
{
    char quoted[QUOTED_BYTES];

    columns_put_json(bytes_text(json_quote(text, quoted, sizeof(quoted))), stdout);
}

static void print_check_json(const struct settings *s)
{
    const char *lines = conf_report_text(&s->report);

    (void)fputs("{\"file\":", stdout);
    if (s->conf.file[0] == '\0') {
        (void)fputs("null", stdout);
    } else {
        print_string(bytes_text(s->conf.file));
    }
    (void)fputs(",\"mistakes\":[", stdout);
    for (const char *comma = ""; *lines != '\0'; comma = ",") {
        size_t size = strcspn(lines, "\n");

        (void)fputs(comma, stdout);
        print_string(bytes_of(lines, size));
        lines += size + (lines[size] == '\n');
    }
    (void)puts("]}");
}

/* Errors are normally this command's output. With --show, the output is the settings, and errors
 * go to standard error. */
int cmd_check_config(const struct cli *cli)
{
    bool is_shown = cli->flag[CLI_SHOW].given;
    struct settings *s;
    bool is_valid;

    if (start_hint_has_service()) {
        (void)setenv("CREDENTIALS_DIRECTORY", CHECK_CREDENTIALS, 0);
    }
    s = settings_open(cli, cli->arguments_count > 0 ? cli->arguments[0] : NULL);
    conf_env_warn(environ, stderr);
    conf_check(&s->conf, &s->report);
    check_machine(s);
    is_valid = s->report.mistakes == 0;
    if (cli_is_json(cli)) {
        print_check_json(s);
    } else if (!is_valid) {
        (void)fputs(conf_report_text(&s->report), is_shown ? stderr : stdout);
    } else if (is_shown) {
        conf_show(&s->conf, stdout);
    } else if (s->conf.file[0] == '\0') {
        (void)puts("the configuration is valid (no configuration file is in use)");
    } else {
        columns_put_text(bytes_text(s->conf.file), stdout);
        (void)puts(": the configuration is valid");
    }
    settings_close(s);
    return cmd_finish(is_valid ? CLI_EXIT_DONE : CLI_EXIT_CONFIG);
}
