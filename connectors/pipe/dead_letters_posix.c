#include "connectors/pipe/dead_letters_posix.h"

#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/files/directory_posix.h"
#include "base/hash.h"
#include "base/macros.h"
#include "connectors/common/cmd.h"
#include "connectors/pipe/pipe_files.h"

enum {
    READ_BYTES = 32 << 10,
};

/* --- counting --- */

/* Each CSV file begins with a header, and its quoted fields may contain line ends. An edited file
 * may lack the terminator of its last row. */
static uint64_t count_records(
        const struct dead_letters *d, const struct pipe_failed_file *file, bool is_csv)
{
    int fd = openat(d->fd, file->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    uint64_t headers = is_csv ? 1 : 0;
    uint8_t data[READ_BYTES];
    bool is_quoted = false;
    bool is_in_row = false;
    uint64_t rows = 0;
    ssize_t size;

    while (fd >= 0 && (size = read(fd, data, sizeof(data))) > 0) {
        for (ssize_t i = 0; i < size; i++) {
            rows += !is_in_row;
            is_quoted ^= is_csv && data[i] == '"';
            is_in_row = is_quoted || data[i] != d->terminator;
        }
    }
    descriptor_close(&fd);
    return rows > headers ? rows - headers : file->status.size > 0;
}

uint64_t dead_letters_count(struct dead_letters *d)
{
    struct directory directory = directory_posix(d->fd, "");
    struct pipe_failed failed = pipe_files_list_failed(&directory, d->stage);
    uint64_t hash = 0;

    for (size_t i = 0; i < failed.count; i++) {
        const struct pipe_failed_file *file = &failed.files[i];
        const uint64_t parts[] = {
                hash_xxh3(bytes_text(file->path)), file->status.size, file->status.changed_ns};

        hash += hash_words(parts, COUNT_OF(parts));
    }
    if (hash != d->listing_hash) {
        bool is_csv = faccessat(d->fd, DEAD_LETTERS_HAS_HEADER, F_OK, 0) == 0;

        d->listing_hash = hash;
        d->records = 0;
        for (size_t i = 0; i < failed.count; i++) {
            d->records += count_records(d, &failed.files[i], is_csv);
        }
    }
    free(failed.files);
    return d->records;
}

/* --- replaying --- */

static bool has_marker(const char *directory, const char *marker)
{
    char path[PATH_MAX + sizeof("/../" DEAD_LETTERS_HAS_HEADER)];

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
    if (name == NULL || strcmp(name + 1, PIPE_FAILED) != 0) {
        return CMD_EXIT_DONE;
    }
    if (!record_key_has_header(keys) && has_marker(directory, DEAD_LETTERS_HAS_HEADER)) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "%s holds input that a pipe has set aside, and its CSV header would be sent as a "
                "record; repeat the flags of the first send, such as --csv --key-field NAME, or "
                "move it elsewhere to send it as it is",
                path);
    }
    if (record_key_is_whole(keys) && has_marker(directory, DEAD_LETTERS_HAS_KEYS)) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "%s holds input that a pipe has set aside, and its records would lose their keys "
                "and reach other partitions; repeat the flags of the first send, such as "
                "--key-field or --json, or move it elsewhere to send it as it is",
                path);
    }
    return CMD_EXIT_DONE;
}

int dead_letters_check_replay(const struct send_input_options *options, const char *spool_path)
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
