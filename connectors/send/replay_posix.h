/* Guards the replay of dead letters: input that a pipe has set aside in DIR/failed.
 *
 * Such a file contains records but not their keys, so it must be sent again with the flags of its
 * first `weft send`. The pipe does not know those flags, but it can tell that some were needed, and
 * leaves an empty file in DIR to say so. `weft send` then refuses the files in DIR/failed unless it
 * has flags of that kind. */
#pragma once

#include "connectors/input/send_input_options_posix.h"

#define REPLAY_DIRECTORY "failed"
/* The files begin with a CSV header. */
#define REPLAY_HAS_HEADER ".failed-header"
/* The files contain records that are not their own keys. */
#define REPLAY_HAS_KEYS ".failed-keys"

/* Checks the files of `options`, or the directory `spool_path` if that is not NULL. Returns 0, or
 * the exit code after a message. */
int replay_check(const struct send_input_options *options, const char *spool_path);
