#include "connectors/input/send_input_options_posix.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "shuffle/wire/wire.h"

bool send_input_is_stdin(const char *path)
{
    return strcmp(path, "-") == 0;
}

const char *send_input_shown_name(const char *path)
{
    return send_input_is_stdin(path) ? "standard input" : path;
}

enum weft_format send_input_format(const struct send_input_options *options)
{
    const struct rows_options *rows = &options->rows;

    return rows->is_raw                           ? WEFT_LAMINAR
           : record_key_is_whole(&rows->keys)     ? WEFT_WHOLE
           : record_key_is_substring(&rows->keys) ? WEFT_KEYED
                                                  : WEFT_HASHED;
}

uint32_t send_input_separator(const struct send_input_options *options)
{
    return options->rows.ends_with_nul ? SHUFFLE_GRANT_NULS : SHUFFLE_GRANT_LINES;
}

bool send_input_are_decompressed(const struct send_input_options *options)
{
    return !options->rows.is_raw && !options->rows.ends_with_nul && !options->rows.is_unchecked;
}

bool send_input_are_checked(const struct send_input_options *options)
{
    return send_input_are_decompressed(options) && !options->accepts_binary;
}

static bool is_terminal(const char *path)
{
    struct stat st;
    int fd;
    bool is_tty;

    if (send_input_is_stdin(path)) {
        return isatty(STDIN_FILENO) != 0;
    }
    if (stat(path, &st) != 0 || !S_ISCHR(st.st_mode)) {
        return false;
    }
    fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    is_tty = isatty(fd) != 0;
    (void)close(fd);
    return is_tty;
}

bool send_input_include_terminal(const struct send_input_options *options)
{
    for (size_t i = 0; i < options->paths_count; i++) {
        if (is_terminal(options->paths[i])) {
            return true;
        }
    }
    return false;
}
