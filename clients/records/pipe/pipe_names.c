#include "clients/records/pipe/pipe_names.h"

#include <stdlib.h>
#include <string.h>

#include "clients/c/files/commit_files.h"

enum {
    EPOCH_DIGITS = 20,
};

/* How the name of a file begins once the spool has taken it (spool_taken_posix.h). */
static const char TAKEN[] = ".sent-";

/* Removes the last dash, and the text after it. The result is empty if there is no dash. */
static struct bytes without_last_part(struct bytes text)
{
    while (text.size > 0 && text.data[--text.size] != '-') {
    }
    return text;
}

/* An unfinished file of the stage "a" has the form of a batch of the stage ".a". */
bool pipe_names_is_foreign_batch(struct bytes stage, const char *name)
{
    struct bytes named = without_last_part(without_last_part(bytes_text(name)));
    struct commit_file file;

    return !bytes_equal(named, stage) && !commit_files_parse(&file, stage, name) &&
           shuffle_wire_is_stage(named) && commit_files_parse_final(&file, named, name);
}

bool pipe_names_is_set_aside(struct bytes stage, const char *name)
{
    return name[0] != '.' || bytes_equal(without_last_part(bytes_text(name)), stage);
}

/* --- what a directory has yet to pass on --- */

/* Parses `prefix`, followed by an epoch of EPOCH_DIGITS digits. */
static uint64_t epoch_after(const char *prefix, const char *name)
{
    size_t size = strlen(prefix);

    return strncmp(name, prefix, size) == 0 && strlen(name + size) == EPOCH_DIGITS &&
                           strspn(name + size, "0123456789") == EPOCH_DIGITS
                   ? strtoull(name + size, NULL, 10)
                   : PIPE_NO_EPOCH;
}

/* The name is .sent-RECORDS-SERIAL-EPOCH, and all three numbers have the same length. */
uint64_t pipe_names_taken_epoch(const char *name)
{
    size_t at = strlen(TAKEN) + (size_t)2 * EPOCH_DIGITS + 1;

    return bytes_starts_with(bytes_text(name), bytes_text(TAKEN)) && strlen(name) > at
                   ? epoch_after("-", name + at)
                   : PIPE_NO_EPOCH;
}

static uint64_t batch_epoch(struct bytes stage, const char *name)
{
    struct commit_file file;
    bool is_batch = commit_files_parse_final(&file, stage, name) ||
                    (commit_files_parse(&file, stage, name) && file.epoch != 0);

    return is_batch ? file.epoch : PIPE_NO_EPOCH;
}

static uint64_t lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

void pipe_names_add_to_backlog(
        struct pipe_backlog *backlog, struct bytes stage, enum pipe_place place, const char *name)
{
    switch (place) {
    case PIPE_TOP:
        backlog->input = lower(backlog->input, epoch_after(PIPE_UNCHECKED, name));
        break;
    case PIPE_IN:
        backlog->input = lower(backlog->input, batch_epoch(stage, name));
        break;
    case PIPE_OUT:
        backlog->output = lower(backlog->output, epoch_after("", name));
        backlog->taken = lower(backlog->taken, pipe_names_taken_epoch(name));
        break;
    }
}

uint64_t pipe_names_first_unsent(const struct pipe_backlog *backlog, bool is_name_known)
{
    return lower(
            lower(backlog->input, backlog->output), is_name_known ? PIPE_NO_EPOCH : backlog->taken);
}
