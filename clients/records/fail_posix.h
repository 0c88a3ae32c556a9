/* A source that fails before it begins, since its input cannot be read.
 *
 * Sinks that wait for it must not take the records of the next job instead. So they get a
 * source that fails without a record, and end. */
#pragma once

#include <stdint.h>

#include "clients/c/weft.h"

struct cli;

/* `sinks`: how many the source would have waited for. Takes half a second at most. Prints
 * nothing. */
void fail_at_sinks(
        const struct cli *cli, const char *stage, uint32_t sinks, enum weft_format format);
