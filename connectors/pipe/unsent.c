#include "connectors/pipe/unsent.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "clients/c/exactly_once/files/commit_files.h"
#include "connectors/pipe/pipe_files.h"
#include "connectors/spool/spool_format.h"

#define UNCHECKED_PREFIX ".unchecked-"

/* Parses `prefix`, followed by an epoch and perhaps by a pipe's token. */
static uint64_t epoch_after(const char *prefix, const char *name)
{
    size_t size = strlen(prefix);

    return strncmp(name, prefix, size) == 0 &&
                           fence_strip_token(name).size == size + PIPE_EPOCH_DIGITS &&
                           strspn(name + size, "0123456789") == PIPE_EPOCH_DIGITS
                   ? strtoull(name + size, NULL, 10)
                   : UNSENT_NONE;
}

/* The name is .sent-RECORDS-SERIAL-EPOCH, and all three numbers have the same length. */
uint64_t unsent_taken_epoch(const char *name)
{
    size_t at = strlen(SPOOL_TAKEN_PREFIX) + (size_t)2 * PIPE_EPOCH_DIGITS + 1;

    return bytes_starts_with(bytes_text(name), bytes_text(SPOOL_TAKEN_PREFIX)) && strlen(name) > at
                   ? epoch_after("-", name + at)
                   : UNSENT_NONE;
}

static void add_marker(void *context, const char *name)
{
    struct unsent *u = context;

    u->input = MIN(u->input, epoch_after(UNCHECKED_PREFIX, name));
}

static void add_batch(void *context, const char *name)
{
    struct unsent *u = context;
    struct bytes stage = bytes_text(u->stage);
    struct commit_file file;

    if (commit_files_parse_final(&file, stage, name) ||
            (commit_files_parse(&file, stage, name) && file.epoch != 0)) {
        u->input = MIN(u->input, file.epoch);
    }
}

static void add_output(void *context, const char *name)
{
    struct unsent *u = context;

    u->output = MIN(u->output, epoch_after("", name));
    u->taken = MIN(u->taken, unsent_taken_epoch(name));
}

static int survey(struct unsent *u, const char *place, void (*add)(void *context, const char *name),
        struct error *err)
{
    struct directory *d = &u->directory;

    return d->ops->list(d, place, add, u) == 0 ? 0 : directory_fail(d, "list", place, err);
}

int unsent_survey(struct unsent *u, struct error *err)
{
    int rc;

    u->input = u->output = u->taken = UNSENT_NONE;
    rc = survey(u, ".", add_marker, err);
    rc = rc == 0 ? survey(u, PIPE_IN, add_batch, err) : rc;
    return rc == 0 ? survey(u, PIPE_OUT, add_output, err) : rc;
}

uint64_t unsent_first(const struct unsent *u, bool is_name_known)
{
    uint64_t first = MIN(u->input, u->output);

    return is_name_known ? first : MIN(first, u->taken);
}

static const char *marker_name(const struct unsent *u, char name[static PIPE_NAME_BYTES])
{
    (void)snprintf(name, PIPE_NAME_BYTES, UNCHECKED_PREFIX "%020" PRIu64, u->input);
    return name;
}

int unsent_mark_unchecked(struct unsent *u, struct error *err)
{
    struct directory *d = &u->directory;
    char name[PIPE_NAME_BYTES];

    return u->input == UNSENT_NONE || d->ops->create(d, marker_name(u, name)) == 0
                   ? 0
                   : directory_fail(d, "create", name, err);
}

int unsent_mark_checked(struct unsent *u, struct error *err)
{
    struct directory *d = &u->directory;
    char name[PIPE_NAME_BYTES];
    int rc = d->ops->remove(d, marker_name(u, name));

    return rc == ERR_NOT_FOUND || (rc == 0 && d->ops->sync(d, ".") == 0)
                   ? 0
                   : directory_fail(d, "remove", name, err);
}
