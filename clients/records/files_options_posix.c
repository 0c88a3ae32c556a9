#include "clients/records/files_options_posix.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool files_is_stdin(const char *path)
{
    return strcmp(path, "-") == 0;
}

const char *files_shown_name(const char *path)
{
    return files_is_stdin(path) ? "standard input" : path;
}

size_t files_count(const struct files_options *options)
{
    return options->paths_count == 0 ? 1 : options->paths_count;
}

const char *files_path_at(const struct files_options *options, size_t i)
{
    return options->paths_count == 0 ? "-" : options->paths[i];
}

enum weft_format files_format(const struct files_options *options)
{
    const struct rows_options *rows = &options->rows;

    return rows->is_raw                           ? WEFT_LAMINAR
           : record_key_is_whole(&rows->keys)     ? WEFT_WHOLE
           : record_key_is_substring(&rows->keys) ? WEFT_KEYED
                                                  : WEFT_HASHED;
}

bool files_are_decompressed(const struct files_options *options)
{
    return !options->rows.is_raw && !options->rows.ends_with_nul && !options->rows.is_unchecked;
}

bool files_are_checked(const struct files_options *options)
{
    return files_are_decompressed(options) && !options->accepts_binary;
}

enum magic_status files_find_magic(struct bytes begin, bool is_all,
        const struct files_options *options, const struct magic **magic)
{
    const struct record_key_options *keys = &options->rows.keys;
    enum magic_status status = magic_find(begin, is_all, keys->kind == RECORD_KEY_JSON, magic);

    if (status != MAGIC_NONE || keys->kind != RECORD_KEY_CSV) {
        return status;
    }
    *magic = magic_find_in_csv(begin, keys->format.delimiter);
    return *magic == NULL ? MAGIC_NONE : MAGIC_FOUND;
}

static bool is_terminal(const char *path)
{
    struct stat st;
    int fd;
    bool is_tty;

    if (files_is_stdin(path)) {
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

bool files_include_terminal(const struct files_options *options)
{
    for (size_t i = 0; options->spool == NULL && i < files_count(options); i++) {
        if (is_terminal(files_path_at(options, i))) {
            return true;
        }
    }
    return false;
}
