/* The command that sends what `weft send` has rejected: the same files and flags, with a
 * program that makes lines of those that are none. */
#pragma once

#include "clients/records/files_posix.h"
#include "clients/formats/magic.h"

/* "is compressed; try gzip -dc a.gz | weft send words": continues the name of a file,
 * whose index is given. Without the command if there is none, or if it is longer than
 * `bytes_max`. The caller frees it. */
char *suggestion(const struct files_options *options, size_t index,
        const struct magic *magic, size_t bytes_max);
