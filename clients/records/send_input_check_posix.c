#include "clients/records/send_input_check_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "clients/commands/cmd.h"
#include "clients/records/input_file_posix.h"
#include "clients/records/suggestion_posix.h"
#include "shuffle/wire/record.h"

enum {
    SUGGESTION_MAX = 4096, /* The size limit of a message that suggests a command. */
};

/* Returns 0 if the file can be read, and otherwise an errno value. */
static int check_readable(const char *path)
{
    int flags = send_input_is_stdin(path) ? fcntl(STDIN_FILENO, F_GETFL) : 0;
    struct stat st;

    if (flags == -1 || (!send_input_is_stdin(path) && access(path, R_OK) != 0) ||
            (send_input_is_stdin(path) ? fstat(STDIN_FILENO, &st) : stat(path, &st)) != 0) {
        return errno;
    }
    return (flags & O_ACCMODE) == O_WRONLY ? EBADF : S_ISDIR(st.st_mode) ? EISDIR : 0;
}

static int refuse_magic(const struct send_input_options *options, size_t index,
        enum compression compression, const struct magic *magic)
{
    char *text = suggestion(options, index, compression, magic, SUGGESTION_MAX);

    cmd_notice("%s %s", send_input_shown_name(send_input_path_at(options, index)), text);
    free(text);
    return ERR_INVALID;
}

/* Reads the first rows as they will be read when they are sent. Prints a message if it fails. */
static int check_rows(const struct send_input_options *options, size_t index, struct rows *rows)
{
    const char *path = send_input_path_at(options, index);
    struct error err;
    size_t room;
    uint8_t *text;
    struct input_file_preview preview;
    const struct magic *magic;
    struct row row;
    int rc;

    rows_begin(rows, send_input_shown_name(path));
    text = input_room(&rows->input, &room);
    preview = input_file_peek(path, send_input_are_decompressed(options), text, room);
    input_filled(&rows->input, preview.size);
    if (preview.is_complete) {
        input_end(&rows->input);
    }
    if (preview.size > 0 && send_input_are_checked(options) &&
            send_input_find_magic(bytes_of(text, preview.size), preview.is_complete, options,
                    &magic) == MAGIC_FOUND) {
        return refuse_magic(options, index, preview.compression, magic);
    }
    while ((rc = rows_next(rows, &row, &err)) > ROWS_MORE) {
    }
    return rc == 0 ? 0 : cmd_fail(rc, "%s", err.text);
}

int send_input_check(const struct send_input_options *options)
{
    struct rows rows;
    int rc = 0;

    if (options->spool != NULL) {
        return CLI_EXIT_DONE;
    }
    rows_init(&rows, &options->rows, SHUFFLE_BODY_MAX);
    for (size_t i = 0; rc == 0 && i < files_count(options); i++) {
        const char *path = send_input_path_at(options, i);
        int reason = check_readable(path);

        rc = reason == 0 ? check_rows(options, i, &rows)
                         : cmd_fail(ERR_IO, "cannot read %s: %s", send_input_shown_name(path),
                                   strerror(reason));
    }
    rows_close(&rows);
    return rc == 0 ? CLI_EXIT_DONE : CLI_EXIT_FAILURE;
}
