/* Checks the input files of `weft send` before it waits for sinks or sends anything. */
#pragma once

#include "clients/records/send_input_options_posix.h"

/* Checks that the files can be read, that they are text, and that their first rows have keys.
 * Returns 0, or prints a message and returns the exit code. */
int send_input_check(const struct send_input_options *options);
