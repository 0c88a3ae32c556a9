/* The one constructor of a sink. The constructors of weft.h are wrappers around it.
 *
 * It is not part of weft.h, so that an option can be added without changing the library's ABI. */
#pragma once

#include <stdbool.h>

#include "clients/c/exactly_once/files/commit_files.h"
#include "clients/c/exactly_once/lifecycle/lifecycle.h"
#include "clients/c/weft.h"

struct job_list;

enum sink_kind {
    SINK_AT_MOST_ONCE,
    SINK_FIXED_WORKER, /* At-most-once, as one of a fixed number of sinks on its node. */
    SINK_COMMITTING, /* The only committing sink of the stage on its node. */
    SINK_SHARED, /* A committing sink that shares its node's keys with other sinks. */
};

struct sink_options {
    enum sink_kind kind;
    const char *stage;
    /* The input ends after this many sources have ended, or never if this is 0. */
    uint32_t sources;
    /* SINK_SHARED: the names of those sources, or NULL. The list must outlive the sink. */
    struct job_list *list;
    enum weft_format format;
    /* SHUFFLE_GRANT_LINES or SHUFFLE_GRANT_NULS if the program ends records with that byte. */
    uint32_t separators;
    /* SINK_FIXED_WORKER: the number of sinks that must attach. */
    uint32_t workers;
    /* SINK_COMMITTING and SINK_SHARED must set this. Named sources that have ended after this
     * epoch count towards `sources`. With WEFT_NO_EPOCH, only sources that end from now on do. */
    uint64_t since;
    /* SINK_SHARED: the sink's number before it was left out, or 0. */
    uint32_t number;
    /* SINK_SHARED: the number of unnamed sources that had ended when the sink detached. */
    uint32_t ended;
    /* SINK_SHARED: the partition that the sink claims, if any. */
    struct commit_partition partition;
    /* SINK_SHARED: the commit interval that the sink wants, or 0 for the default. */
    uint32_t interval_ms;
    /* SINK_SHARED: the id and the location of the sink's database, or 0. */
    uint64_t destination;
    uint64_t location;
};

/* Attaches a sink on the connected socket `fd`, which the sink then owns. If `fd` is -1, the sink
 * connects to `path` instead. Returns NULL only if there is no memory. */
struct weft_sink *sink_open(const char *path, int fd, const struct sink_options *options);

/* Changes the commit interval of a SINK_SHARED. The node learns of it with the next flush. */
void sink_set_interval(struct weft_sink *s, uint32_t interval_ms);

/* True if the latest event WEFT_WAITING means that another worker holds the sink's partition. */
bool sink_is_standby(const struct weft_sink *s);

/* True if the latest reason for waiting is that the sources have begun without this sink. */
bool sink_is_late(const struct weft_sink *s);

/* True if that event reports a wait that does not end by itself: the stage belongs to PostgreSQL
 * workers, or the job lacks a source. */
bool sink_needs_operator(const struct weft_sink *s);

/* Returns why a committing sink has failed. */
enum lifecycle_loss sink_loss(const struct weft_sink *s);
