/* Decides whether the next file continues a line that its predecessor leaves unfinished.
 *
 * A program such as supervisord rotates between two blocks of output, and so cuts lines in two. A
 * writer that crashes leaves an unfinished line too, but then the next file begins with a new line.
 * JSON shows which of the two has happened. For other lines, the user has to say it. */
#pragma once

#include "connectors/follow/follow.h"

/* The follower must be LEAVING a file whose last line has no end. */
bool follow_join_is_due(const struct follow *f);
