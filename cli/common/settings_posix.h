/* Configuration loading: merges the defaults, the settings file, the environment and the flags.
 * Later sources override earlier ones. */
#pragma once

#include "cli/common/cli.h"
#include "conf/conf.h"

struct settings {
    struct conf conf;
    struct conf_report report; /* all errors that were found */
    /* What the file alone has yielded, before the environment and the flags were applied. */
    char file_socket[CONF_SOCKET_BYTES];
    bool has_bad_file;
};

/* Reads the settings from all sources. If `file` is NULL, the settings file is given by --config or
 * $WEFT_CONFIG, or else is /etc/weft/weft.ini if that exists. Free the result with
 * settings_close. */
struct settings *settings_open(const struct cli *cli, const char *file);
void settings_close(struct settings *settings);

/* Prints the errors on standard error. Returns CMD_EXIT_CONFIG if there are any. */
int settings_check(const struct settings *settings);

/* If the command would connect to a node of `weft dev`, waits until that cluster has
 * started (see socket_path_await). */
void settings_await_node(const struct cli *cli);

/* Stores the settings that a client of a node needs in `cli`. The path of the node's local socket
 * comes from --socket, $WEFT_NODE_SOCKET or the settings. Returns 0, or the exit code after an
 * error message. It is an error if the variable contradicts the file of --config or
 * $WEFT_CONFIG. */
int settings_apply(struct cli *cli);
