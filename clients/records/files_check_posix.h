/* Checks the input files of `weft send` before it waits for sinks or sends anything. */
#pragma once

#include "clients/records/files_options_posix.h"

/* Checks that the files can be read, that they are text, and that their first rows have keys.
 * Returns 0, or prints a message and returns the exit code. */
int files_check(const struct files_options *options);
