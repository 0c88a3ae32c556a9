/* Detects CSV quoting in a line that is split at every delimiter.
 *
 * Without --csv, the third field of `1,"Smith, John",Ulm` is ` John"`, although the user
 * probably means `Ulm`. A field counts as quoted only if it begins with a quote, and the closing
 * quote is followed by a delimiter or the end of the line. Quotes elsewhere, as in `5" pipe`,
 * are ordinary text. */
#pragma once

#include "base/bytes.h"

/* True if a quoted field that begins within the first `prefix_size` bytes of `line` contains
 * the delimiter. */
bool quotes_hide_delimiter(struct bytes line, size_t prefix_size, uint8_t delimiter);
