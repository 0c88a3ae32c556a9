/* JSON diagnostics: explains why a line of JSON Lines input was rejected, with the position of
 * the first error, the common mistake that it resembles, and what to do about it. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

/* `line` is not one valid JSON object. Returns ERR_INVALID, with a message that continues
 * "line 7 of FILE". Columns are counted in characters, from 1. */
int json_error_explain(struct bytes line, struct error *err);
