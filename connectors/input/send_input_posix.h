/* The input of `weft send`: reads files and standard input, and sends their rows
 * (connectors/formats/rows.h). */
#pragma once

#include "base/error.h"
#include "connectors/formats/text.h"
#include "connectors/input/input_file_posix.h"
#include "connectors/input/resume.h"
#include "connectors/input/send_input_options_posix.h"

struct send_input {
    const struct send_input_options *options;
    struct weft_source *source; /* set before send_input_begin */
    /* Prints a message at once, because a service never reaches the end of its input. The owner
     * sets this after send_input_init. `is_problem` is false for a mere notice. */
    void (*print)(void *context, bool is_problem, const char *text);
    void *context;
    enum weft_format format;
    struct rows rows;
    uint64_t records; /* the number of records sent */
    uint64_t bytes; /* the size of those records */
    char *sinks; /* The node's list of one vnode per sink, as decimal numbers. */
    char *header; /* A CSV header that has yet to be sent to some sinks, or NULL. */
    size_t header_bytes;
    const char *sinks_at; /* The entry in `sinks` that receives the header next. */
    uint64_t headers; /* the number of headers that were sent as records, one per sink */
    /* The number of records at the beginning of the input that are already committed. */
    uint64_t committed;
    /* How many of the committed records have been read and skipped. */
    uint64_t committed_skipped;
    /* How many of those have been verified by a position. */
    uint64_t committed_verified;
    /* Positions are computed for every named source, unless a pipe supplies its own. */
    bool has_positions;
    struct resume resume;
    bool needs_cover; /* The next record must be preceded by a position that covers it. */
    /* Bytes after the end of the row buffer that wait for the verification. */
    size_t withheld_bytes;
    /* The latest byte of the current file is not the end of a line. */
    bool is_inside_line;
    /* The first file of a named source whose last line has no line feed, or NULL. */
    const char *unterminated;
    uint64_t records_before_file; /* records that were read before the current file */
    /* The path of a spool file that is kept because it contains an error, or NULL. */
    const char *kept_path;
    size_t next; /* the index of the next file to open */
    int fd; /* The current file, or -1 if none is open. */
    struct input_file file; /* reads and decompresses `fd` */
    struct text text; /* Finds out whether the current file is text. */
    /* The spool's current file is being read only to check it. It is then read again and sent. */
    bool is_inspecting;
    bool has_content; /* The current file is not empty, and its end has not been handled yet. */
    bool needs_input; /* Everything that was read has been sent. */
    bool is_announcement_due; /* The hook `on_send` has yet to be called for this file. */
    bool is_idle; /* The spool has no file ready. */
};

void send_input_init(struct send_input *f, const struct send_input_options *options);
void send_input_close(struct send_input *f);

/* Opens the first file. `sinks` is the text of the node's STATE frame, which lists the sinks. */
int send_input_begin(struct send_input *f, const char *sinks, struct error *err);

/* Skips the records that are already committed under the source's name. Call this before
 * send_input_begin. Returns 1 if the input has no other records, 0 if it may have, or an error. */
int send_input_skip_committed(struct send_input *f, uint64_t committed, struct error *err);

/* True until all committed records have been verified and skipped. */
static inline bool send_input_is_skipping(const struct send_input *f)
{
    return f->committed_skipped < f->committed || f->resume.is_verifying;
}

/* Reports that the source's first `records` records are committed. */
int send_input_committed(struct send_input *f, uint64_t records, struct error *err);

/* Reads more input. Call this when `needs_input` is set and poll reports that `fd` is readable. */
int send_input_read(struct send_input *f, struct error *err);

/* Sends the buffered records for as long as the source is ready. Returns 1 after the last record of
 * the last file, 0 until then, or an error. */
int send_input_send(struct send_input *f, struct error *err);

/* A follower reads the rows itself, and passes them to these functions while the source is ready.
 * send_input_put_lines takes as many whole lines from the row buffer as it can. */
int send_input_put_row(struct send_input *f, const struct row *row, struct error *err);
void send_input_put_header(struct send_input *f, struct bytes header);
void send_input_put_lines(struct send_input *f);
