/* Which files `weft send` reads, and how. */
#pragma once

#include <string.h>

#include "clients/c/weft.h"
#include "connectors/formats/rows.h"
#include "connectors/spool/spool_posix.h"
#include "shuffle/wire/wire.h"

/* The calls through which a pipe supervises the sending of its output. The first two return 0, or
 * an error that ends the command. */
struct send_input_hooks {
    /* The source has its name, under which `committed` records are committed. The spool has not
     * been changed yet. */
    int (*on_named)(void *context, uint64_t committed, struct error *err);
    /* The spool has tried to take its next file. An error overrides the result, so that a pipe does
     * not mistake the loss of its files for the end of its output. */
    int (*on_take)(void *context, struct error *err);
    /* The source is running, and is about to send records of the file at `path`. */
    void (*on_send)(void *context, struct weft_source *source, const char *path);
    /* The source has sent all records, and is about to announce the end of its input. */
    void (*on_finish)(void *context, struct weft_source *source);
    void *context;
};

struct send_input_options {
    const char *stage;
    char *const *paths; /* `-` is standard input */
    size_t paths_count; /* This is 0 only for a spool or a listener. */
    struct rows_options rows;
    bool accepts_binary; /* Files are decompressed, but their content may be anything. */
    uint64_t to; /* The node that receives all records, or 0. */
    const char *name; /* the name of the source, or NULL */
    bool is_followed; /* The only path is a log that keeps growing. */
    /* These four fields apply only to such a log. */
    const char *rotated; /* A pattern that matches its rotated files, or NULL. */
    bool skips_bad;
    bool accepts_gap;
    bool joins_lines;
    struct spool *spool; /* a spool directory that replaces `paths`, or NULL */
    const struct send_input_hooks *hooks; /* NULL unless the spool holds the output of a pipe */
};

static inline bool send_input_is_stdin(const char *path)
{
    return strcmp(path, "-") == 0;
}

/* Returns the name by which messages refer to a file. */
static inline const char *send_input_shown_name(const char *path)
{
    return send_input_is_stdin(path) ? "standard input" : path;
}

/* Returns the format in which the records are sent to the node. */
static inline enum weft_format send_input_format(const struct send_input_options *options)
{
    const struct rows_options *rows = &options->rows;

    return rows->is_raw                           ? WEFT_LAMINAR
           : record_key_is_whole(&rows->keys)     ? WEFT_WHOLE
           : record_key_is_substring(&rows->keys) ? WEFT_KEYED
                                                  : WEFT_HASHED;
}

static inline bool send_input_are_decompressed(const struct send_input_options *options)
{
    return !options->rows.is_raw && !options->rows.ends_with_nul && !options->rows.is_unchecked;
}

/* True if the content of each file is examined for binary data and foreign formats. */
static inline bool send_input_are_checked(const struct send_input_options *options)
{
    return send_input_are_decompressed(options) && !options->accepts_binary;
}

/* Returns the byte at which the input is split. */
static inline enum weft_separator send_input_separator(const struct send_input_options *options)
{
    return options->rows.ends_with_nul ? WEFT_SEPARATOR_NUL : WEFT_SEPARATOR_LINE;
}
