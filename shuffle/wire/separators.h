/* Decides whether a record is read back as one from a sink that separates records by a byte.
 *
 * Sinks announce their separators as flags of SHUFFLE_GRANT_SEPARATORS. A NUL always splits a
 * record. A line feed does too, unless a CSV reader takes it for a part of a field, because it is
 * inside a quoted field or escaped with a backslash. The delimiter is unknown here, so a comma, a
 * semicolon, a tab and a vertical bar all count as one. */
#pragma once

#include "base/bytes.h"

/* Returns the flags among `separators` whose byte would split the record. */
uint32_t separators_splitting(struct bytes record, uint32_t separators);

/* Returns the message that rejects a record, for a nonzero result of separators_splitting. */
const char *separators_explain(uint32_t splitting);
