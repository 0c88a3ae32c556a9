/* Sharing a terminal with a status line.
 *
 * A command that draws a status line leaves the cursor at its beginning, so that the output of any
 * other process starts in the first column. Weft's messages and text logs also erase whatever
 * follows the cursor. That removes a status line, but no prompt or unfinished line of a program. */
#pragma once

#include <stdbool.h>

/* Returns true for a terminal that understands escape sequences. */
bool terminal_supports_ansi(int fd);

/* Returns true for a terminal that delivers whole lines. While it delivers single keys, a shell, a
 * pager or an editor owns the screen, and no status line is drawn. */
bool terminal_is_canonical(int fd);

/* Returns the escape sequence to write before a line if another process may have drawn a status
 * line, and otherwise "". The leader of the foreground job is assumed to be alone.
 * Preserves errno. */
const char *terminal_line_prefix(int fd);
