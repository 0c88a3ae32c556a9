/* Reports to the sinks that `weft send` has failed before it began, because its input cannot be
 * read.
 *
 * Sinks that are waiting for this source must not receive the records of the next job instead. They
 * are therefore given a source that fails without sending a record, which ends their input. */
#pragma once

#include <stdint.h>

#include "clients/c/weft.h"

struct cli;

/* `sinks` is the number of sinks for which the source would have waited. This function takes at
 * most half a second and prints nothing. */
void fail_at_sinks(
        const struct cli *cli, const char *stage, uint32_t sinks, enum weft_format format);
