/* The one constructor of a sink. The constructors of weft.h are wrappers around it.
 *
 * It is not part of weft.h, so that an option can be added without changing the library's ABI. */
#pragma once

#include "clients/c/exactly_once/committer_posix.h"

struct sink_options {
    uint8_t role; /* enum shuffle_role */
    const char *stage;
    /* The input ends after this many sources have ended, or never if this is 0. */
    uint32_t sources;
    /* The names of those sources, or NULL. The list must outlive the sink. */
    struct job_list *list;
    enum weft_format format;
    /* SHUFFLE_GRANT_LINES or SHUFFLE_GRANT_NULS if the program ends records with that byte. */
    uint32_t separators;
    uint32_t interval_ms; /* The commit interval that a worker wants, or 0 for the default. */
    /* The options of the role, except for the list. A `since` of WEFT_NO_EPOCH is left out. */
    struct shuffle_sink_options attach;
};

/* Attaches a sink on the connected socket `fd`, which the sink then owns. If `fd` is -1, the sink
 * connects to `path` instead. Returns NULL only if there is no memory. */
struct weft_sink *sink_open(const char *path, int fd, struct sink_options options);

/* Attaches the sink of a committer, which determines the role and the list, and whose run and
 * number the sink resumes. */
struct weft_sink *sink_open_worker(struct committer *c, int fd, struct sink_options options);

/* Changes the commit interval of a worker. The node learns of it with the next flush. */
void sink_set_interval(struct weft_sink *s, uint32_t interval_ms);

/* Waits until the last frames have been sent. Returns WEFT_END, or WEFT_AGAIN after the timeout. */
int sink_await_sent(struct weft_sink *s, int timeout_ms);

/* True if the latest event WEFT_WAITING reports a wait for this reason. */
bool sink_waits_for(const struct weft_sink *s, enum shuffle_reason_code code);

/* True if that event reports a wait that does not end by itself: the stage belongs to PostgreSQL
 * workers, or the job lacks a source. */
bool sink_needs_operator(const struct weft_sink *s);

/* Returns why a committing sink has failed. */
enum lifecycle_loss sink_loss(const struct weft_sink *s);
