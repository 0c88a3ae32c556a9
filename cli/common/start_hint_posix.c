#include "cli/common/start_hint_posix.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/text/format.h"

static const char machine_socket[] = "/run/weft/weft.sock";

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

bool start_hint_has_service(void)
{
    static const char *const units[] = {
            "/etc/systemd/system/weft.service",
            "/usr/local/lib/systemd/system/weft.service",
            "/usr/lib/systemd/system/weft.service",
            "/lib/systemd/system/weft.service",
    };
    size_t i = 0;

    while (i < COUNT_OF(units) && !exists(units[i])) {
        i++;
    }
    return i < COUNT_OF(units) && exists("/run/systemd/system");
}

/* Appends a flag to the suggested `weft run`, so that the node starts where this command looks
 * for it. */
static void add_flag(char hint[static START_HINT_BYTES], const char *flag, const char *value)
{
    char word[START_HINT_BYTES / 2];

    format_append(
            hint, START_HINT_BYTES, " %s %s", flag, format_shell_word(value, word, sizeof(word)));
}

static void add_run(const struct cli *cli, char hint[static START_HINT_BYTES])
{
    const struct cli_value *config = &cli->flag[CLI_CONFIG];
    bool is_usual = !config->given && !cli->flag[CLI_SOCKET].given && cli->sets_count == 0;

    (void)snprintf(hint, START_HINT_BYTES, "; start %s with `weft run",
            is_usual ? "a local cluster with `weft dev` or a single node" : "one");
    if (config->given) {
        add_flag(hint, "-c", config->text);
    }
    for (size_t i = 0; i < cli->sets_count; i++) {
        add_flag(hint, "-s", cli->sets[i]);
    }
    if (cli->flag[CLI_SOCKET].given) {
        add_flag(hint, "-S", cli->flag[CLI_SOCKET].text);
    }
    format_append(hint, START_HINT_BYTES, "`%s%s",
            is_usual ? "" : " or a local cluster with `weft dev`",
            config->given
                    ? ""
                    : ", or select a running node's configuration file with -c or $WEFT_CONFIG");
}

void start_hint(const struct cli *cli, const char *path, char hint[static START_HINT_BYTES])
{
    bool is_machines = strcmp(path, machine_socket) == 0;

    if (is_machines && start_hint_has_service()) {
        (void)strcpy(hint, "; start it with `systemctl start weft`, and check `journalctl -u "
                           "weft` if it fails to start");
    } else if (!is_machines && !cli->flag[CLI_CONFIG].given && !cli->flag[CLI_SOCKET].given &&
               exists(machine_socket)) {
        (void)snprintf(hint, START_HINT_BYTES,
                "; this machine has a node at %s, which is open to root and to members of its "
                "node.socket_group; to use it, add -S %s",
                machine_socket, machine_socket);
    } else {
        add_run(cli, hint);
    }
}
