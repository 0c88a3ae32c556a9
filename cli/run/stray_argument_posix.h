/* The usage error for an argument of `weft run` or `weft dev` that does not follow `--`. */
#pragma once

#include "cli/common/cli.h"

/* Prints the parser's `message` with advice and the usage, and returns the exit code. The advice
 * offers to run the argument only if it is a program that can be executed. */
int stray_argument_fail(const struct cli *cli, const char *message);
