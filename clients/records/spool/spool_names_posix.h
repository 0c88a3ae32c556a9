/* Selection of a spool's files by name: hidden files, temporary names and --include. */
#pragma once

#include "base/files/directory.h"

/* True if `name` matches the shell pattern `include`. NULL matches every name. */
bool spool_names_match(const char *name, const char *include);

/* True if `name` is one that uploaders, browsers and editors give to unfinished files, such as
 * a.part, a~ or ~$a, in upper or lower case. A suffix or prefix that `include` spells out is not
 * treated as temporary: '*.tmp' selects orders.tmp, but 'orders*' and '*.t*' do not. */
bool spool_names_is_temporary(const char *name, const char *include);
