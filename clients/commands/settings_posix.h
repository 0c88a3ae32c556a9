/* The settings of this process: defaults, file, environment and flags, in this order.
 */
#pragma once

#include "clients/commands/cli.h"
#include "conf/conf.h"

struct settings {
    struct conf conf;
    struct conf_report report; /* every mistake */
};

/* Reads all sources. `file` is the settings file; if it is NULL, the file is that of
 * --config, $WEFT_CONFIG, or /etc/weft/weft.ini if it exists. Close it with
 * settings_close. */
struct settings *settings_open(const struct cli *cli, const char *file);
void settings_close(struct settings *settings);

/* Adds a mistake to the report if the key file cannot be used. Only the node's own user
 * may read it. */
void settings_check_key_file(struct settings *settings);

/* Prints the mistakes on standard error; CLI_EXIT_CONFIG if there are any. */
int settings_check(const struct settings *settings);

/* The value of checkpoint.align_timeout; the default if it has a mistake. */
uint64_t settings_align_timeout_ms(const struct cli *cli);

/* If the command would connect to a node of `weft dev`, waits until that cluster has
 * started (see socket_path_await). */
void settings_await_node(const struct cli *cli);

/* The path of the node's local socket: --socket, $WEFT_NODE_SOCKET, or the settings'.
 * 0, or the exit code after an error message. */
int settings_socket(const struct cli *cli, char path[static CONF_SOCKET_BYTES]);
