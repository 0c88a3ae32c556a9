/* The input of `weft send`: reads files and standard input, and sends their rows
 * (clients/formats/rows.h). */
#pragma once

#include "base/error.h"
#include "clients/formats/resume.h"
#include "clients/records/files_options_posix.h"
#include "clients/records/input_file_posix.h"

struct files {
    const struct files_options *options;
    struct weft_source *source; /* set before files_begin */
    enum weft_format format;
    struct rows rows;
    uint64_t records; /* the number of records sent */
    uint64_t bytes; /* the size of those records */
    char *sinks; /* The node's list of one vnode per sink, as decimal numbers. */
    char *header; /* A CSV header that is still due to the sinks from `sinks_at` on, or NULL. */
    size_t header_bytes;
    const char *sinks_at;
    uint64_t headers; /* the number of headers that were sent as records, one per sink */
    /* The number of records at the beginning of the input that are already committed. */
    uint64_t committed;
    /* How many of the committed records have been read and skipped. */
    uint64_t passed;
    /* Positions are computed for a named source that reads files, not a spool. */
    bool has_positions;
    struct resume resume;
    /* Bytes after the end of the row buffer that wait for the verification. */
    size_t withheld_bytes;
    /* The latest byte of the current file is not the end of a line. */
    bool is_inside_line;
    /* The first file of a named source whose last line has no line feed, or NULL. */
    const char *unterminated;
    uint64_t before; /* records that were read before this file of the spool */
    /* The path of a spool file that is kept because it contains an error, or NULL. */
    const char *kept;
    size_t next; /* the index of the next file to open */
    int fd; /* -1 = none */
    struct input_file file; /* reads and decompresses `fd` */
    bool has_long_header; /* The header is too long to be sent to committing sinks. */
    bool needs_input; /* all bytes that were read are sent */
    bool is_idle; /* waits for another file of the spool */
};

void files_init(struct files *f, const struct files_options *options);
void files_close(struct files *f);

/* Opens the first file. `sinks` is the text of the node's STATE. */
int files_begin(struct files *f, struct bytes sinks, struct error *err);

/* Before files_begin, for a named source: skips the records that are committed under the name.
 * Returns 1 if the input has no other records, and otherwise 0 or an error as files_send does. */
int files_pass(struct files *f, uint64_t committed, struct error *err);

/* True until all committed records have been verified and skipped. */
static inline bool files_is_passing(const struct files *f)
{
    return f->passed < f->committed || f->resume.is_verifying;
}

/* The first `records` of the source are committed. */
int files_committed(struct files *f, uint64_t records, struct error *err);

/* Called when poll reports input at `fd`, if `needs_input` is set. */
int files_read(struct files *f, struct error *err);

/* Sends what has been read while the source is ready. 1 after the last record of the last
 * file, 0 before, or an error. */
int files_send(struct files *f, struct error *err);
