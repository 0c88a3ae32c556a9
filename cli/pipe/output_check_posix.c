#include "cli/pipe/output_check_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/xmalloc.h"
#include "cli/pipe/filter_posix.h"
#include "shuffle/wire/record.h"

/* Returns the file's next row as rows_next does, but ROWS_MORE only at the end of the file.
 * `offset` is the number of bytes that have been read, or -1 after the end. */
static int next_row(struct rows *rows, int fd, off_t *offset, struct row *row, struct error *err)
{
    int rc;

    while ((rc = rows_next(rows, row, err)) == ROWS_MORE && *offset >= 0) {
        size_t room;
        uint8_t *to = input_room(&rows->input, &room);
        ssize_t size = pread(fd, to, room, *offset);

        if (size < 0) {
            return error_set(err, ERR_IO, "cannot read %s: %s", rows->name, strerror(errno));
        }
        if (size == 0) {
            rows_end(rows);
        }
        rows_filled(rows, (size_t)size);
        *offset = size == 0 ? -1 : *offset + size;
    }
    return rc;
}

/* Parses the row that has defined the columns, as a file of its own. */
static void define_columns(const struct output_check *c, struct rows *rows)
{
    struct bytes rest = bytes_of(c->columns, c->columns_bytes);
    struct row row;

    rows_begin(rows, "an earlier output");
    while (rest.size > 0) {
        size_t size;
        uint8_t *to = input_room(&rows->input, &size);

        size = size < rest.size ? size : rest.size;
        memcpy(to, rest.data, size);
        rows_filled(rows, size);
        rest = bytes_skip(rest, size);
        (void)rows_next(rows, &row, NULL);
    }
}

int output_check_file(const struct output_check *c, int fd, const char *name, struct error *err)
{
    struct rows rows;
    struct row row;
    off_t offset = 0;
    int rc;

    rows_init(&rows, &c->options, SHUFFLE_BODY_MAX);
    if (c->columns != NULL) {
        define_columns(c, &rows);
    }
    rows_begin(&rows, name);
    while ((rc = next_row(&rows, fd, &offset, &row, err)) > ROWS_MORE) {
    }
    rows_close(&rows);
    return rc == ROWS_MORE ? FILTER_DONE : rc == ERR_IO ? ERR_IO : FILTER_FAILED;
}

void output_check_accept(struct output_check *c, int fd)
{
    struct error ignored;
    struct rows rows;
    struct row row;
    off_t offset = 0;

    if (c->columns != NULL || c->options.keys.kind != RECORD_KEY_CSV) {
        return;
    }
    rows_init(&rows, &c->options, SHUFFLE_BODY_MAX);
    rows_begin(&rows, "the output");
    while (c->columns == NULL && next_row(&rows, fd, &offset, &row, &ignored) > ROWS_MORE) {
        if (rows.keys.columns != 0) {
            c->columns_bytes = row.record.body.size + 1;
            c->columns = xmalloc(c->columns_bytes);
            memcpy(c->columns, row.record.body.data, row.record.body.size);
            c->columns[row.record.body.size] = rows.input.terminator;
        }
    }
    rows_close(&rows);
}

static int is_output(const struct dirent *entry)
{
    return entry->d_name[0] != '.' ||
           bytes_starts_with(bytes_text(entry->d_name), bytes_text(SPOOL_TAKEN_PREFIX));
}

/* The files are sent in the order of their names. */
void output_check_init(
        struct output_check *c, const struct rows_options *options, const struct spool *out)
{
    struct dirent **entries = NULL;
    int count = scandir(out->path, &entries, is_output, alphasort);

    *c = (struct output_check){.options = *options};
    for (int i = 0; i < count; i++) {
        int fd = openat(out->fd, entries[i]->d_name, O_RDONLY | O_CLOEXEC);

        if (fd >= 0) {
            output_check_accept(c, fd);
            (void)close(fd);
        }
        free(entries[i]);
    }
    free((void *)entries);
}

void output_check_close(struct output_check *c)
{
    free(c->columns);
    c->columns = NULL;
}
