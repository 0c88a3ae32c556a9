/* Validates the output of a run by parsing it as the sender will.
 *
 * Once an output is complete its input is gone, so a line that the sender refuses can only make the
 * run fail before that. The sender takes the CSV columns from its first file, and requires them of
 * all later files. This check therefore remembers the row that has defined the columns, and parses
 * it before each output. */
#pragma once

#include "cli/formats/rows.h"
#include "cli/send/spool/spool_posix.h"

struct output_check {
    struct rows_options options;
    /* The row that has defined the columns, or NULL. It is the header if there is one. */
    uint8_t *columns;
    size_t columns_bytes;
};

/* Takes the columns from the output that is waiting in the spool, if there is any. */
void output_check_init(
        struct output_check *c, const struct rows_options *options, const struct spool *out);
void output_check_close(struct output_check *c);

/* Returns FILTER_DONE, FILTER_FAILED if the sender would refuse the file, or ERR_IO. `name` is used
 * in the message. */
int output_check_file(const struct output_check *c, int fd, const char *name, struct error *err);

/* Reports that the file will be sent, so that it defines the columns if none are known yet. */
void output_check_accept(struct output_check *c, int fd);
