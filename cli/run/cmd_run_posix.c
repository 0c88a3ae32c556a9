/* `weft run`: checks the settings, and runs a node in this process. */
#include "cli/run/run.h"

#include <stdio.h>

#include "cli/common/settings_posix.h"
#include "node/daemon/process_uv.h"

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
        code = process_run(&s->conf, &err);
    }
    if (err.text[0] != '\0' && code != CLI_EXIT_DONE) {
        (void)cmd_fail(code, "%s", err.text);
    }
    settings_close(s);
    return code;
}
