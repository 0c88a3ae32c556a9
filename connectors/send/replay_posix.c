#include "connectors/send/replay_posix.h"

#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "connectors/common/cmd.h"

static bool has_marker(const char *directory, const char *marker)
{
    char path[PATH_MAX + sizeof("/../" REPLAY_HAS_HEADER)];

    (void)snprintf(path, sizeof(path), "%s/../%s", directory, marker);
    return access(path, F_OK) == 0;
}

static int check_path(const struct record_key_options *keys, const char *path, bool is_directory)
{
    char resolved[PATH_MAX];
    const char *directory;
    const char *name;

    if (realpath(path, resolved) == NULL) {
        return CMD_EXIT_DONE; /* The command reports this when it opens the path. */
    }
    directory = is_directory ? resolved : dirname(resolved);
    name = strrchr(directory, '/');
    if (name == NULL || strcmp(name + 1, REPLAY_DIRECTORY) != 0) {
        return CMD_EXIT_DONE;
    }
    if (!record_key_has_header(keys) && has_marker(directory, REPLAY_HAS_HEADER)) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "%s holds input that a pipe has set aside, and its CSV header would be sent as a "
                "record; repeat the flags of the first send, such as --csv --key-field NAME, or "
                "move it elsewhere to send it as it is",
                path);
    }
    if (record_key_is_whole(keys) && has_marker(directory, REPLAY_HAS_KEYS)) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "%s holds input that a pipe has set aside, and its records would lose their keys "
                "and reach other partitions; repeat the flags of the first send, such as "
                "--key-field or --json, or move it elsewhere to send it as it is",
                path);
    }
    return CMD_EXIT_DONE;
}

int replay_check(const struct send_input_options *options, const char *spool_path)
{
    const struct record_key_options *keys = &options->rows.keys;
    int code = spool_path != NULL ? check_path(keys, spool_path, true) : CMD_EXIT_DONE;

    for (size_t i = 0; code == CMD_EXIT_DONE && i < options->paths_count; i++) {
        if (!send_input_is_stdin(options->paths[i])) {
            code = check_path(keys, options->paths[i], false);
        }
    }
    return code;
}
