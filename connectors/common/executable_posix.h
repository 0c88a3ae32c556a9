/* Search for a program in $PATH, so that a command can reject a wrong name before it does any work. */
#pragma once

#include "base/error.h"

/* Returns ERR_NOT_FOUND if there is no such program, and ERR_DENIED if it cannot be executed. */
int executable_check(const char *name, struct error *err);

/* Describes why starting the program has failed with the errno `reason`, and returns `code`. The
 * kernel also reports ENOENT if only the program's loader or interpreter is missing. */
int executable_explain(const char *name, int reason, int code, struct error *err);
