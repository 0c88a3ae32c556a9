/* Tells the node that a source is running, and later that it has stopped or failed, so that
 * `weft stages` can tell a crash from a clean stop. See `source_status` in
 * docs/internals/local.md.
 *
 * Each report has its own connection, because the node does not read the socket of a paused source.
 * A report never waits, and it is not an error if there is no node. */
#pragma once

#include "api/socket_path_posix.h"
#include "shuffle/wire/wire.h"

struct source_status {
    char socket[SOCKET_PATH_BYTES]; /* Empty for the default path. */
    char stage[SHUFFLE_STAGE_MAX + 1];
    char name[SHUFFLE_STAGE_MAX + 1]; /* Empty if the source has no name. */
    bool is_enabled; /* The socket is known, and the end has not been reported yet. */
    uint64_t run; /* 0 until the source has reported that it is running. */
};

/* `stage` and `name` may be NULL. */
void source_status_init(struct source_status *status, const char *stage, const char *name);

/* Enables the reports. `socket` is the node's path, or NULL for the default. */
void source_status_enable(struct source_status *status, const char *socket);

/* Reports, at most once, that a named source has been granted its name. */
void source_status_running(struct source_status *status);

/* Reports that a running source has lost input, or else that it cannot read its input now. */
void source_status_trouble(const struct source_status *status, bool is_loss, const char *text);

/* Reports that the source has failed, or that it has stopped if `error` is NULL. Call this before
 * closing the source's connection. Only the first call has an effect. */
void source_status_end(struct source_status *status, const char *error);
