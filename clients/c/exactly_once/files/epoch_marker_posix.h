/* High-water marks of a sink's directory, stored in the names of empty files.
 *
 *     .STAGE-EPOCH-NODE.CUT.latest     the latest commit that added a file to the directory
 *     .STAGE-EPOCH-NODE.0.removed      the latest batch that was processed and removed
 *
 * A marker is advanced by renaming it, which is atomic, needs no room on a full disk, and becomes
 * durable with the directory sync that the caller performs anyway. A marker is only a lower
 * bound, so a failure to advance it is not an error: the next commit tries again.
 *
 * Several processes may advance a marker at once. That can leave two files, of which the higher
 * one is valid; the next advance merges them. */
#pragma once

#include <sys/types.h>

#include "clients/c/exactly_once/files/commit_files.h"

#define EPOCH_MARKER_LATEST ".latest"
#define EPOCH_MARKER_REMOVED ".removed"

enum {
    EPOCH_MARKER_NAME_BYTES = COMMIT_NAME_BYTES + sizeof(EPOCH_MARKER_REMOVED),
};

/* In all functions, `suffix` is one of the two above, and `fd` is the directory of the marker. */
void epoch_marker_name(const struct commit_file *file, const char *suffix,
        char name[static EPOCH_MARKER_NAME_BYTES]);

/* Finds the stage's marker; its epoch is 0 if there is none. Returns false and sets errno if the
 * directory cannot be listed. */
bool epoch_marker_read(int fd, struct bytes stage, const char *suffix, struct commit_file *marker);

/* Advances the marker to `file`, unless it is already at that epoch or a later one. `known` is
 * NULL, or where the marker probably is. If it is there, the directory is not listed, and other
 * markers of the same kind are not merged. A new marker gets the permissions `mode`. */
void epoch_marker_advance(int fd, mode_t mode, const char *suffix, const struct commit_file *known,
        const struct commit_file *file);
