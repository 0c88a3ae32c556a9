/* The descriptions of commands and flags, converted from the man page to plain text.
 *
 * The program embeds cli/commands.mdoc, which the man page includes. There, a command is an item
 * `.It Cm NAME`, and a flag is an item `.It Fl -NAME`. Only the macros that these descriptions use
 * are converted. Every command and flag must have an item. A comment line "The help ends here."
 * leaves the rest of a command's description to the man page. */
#pragma once

#include <stddef.h>

struct cli_manual_text {
    char data[8 << 10];
    size_t size;
    const char *separator; /* This is written before the next word, if there is one. */
};

/* Returns the command's item without its list of flags, followed by the introduction of its
 * subsection. The result is stored in `text`, and has one line for each paragraph. */
const char *cli_manual_command(struct cli_manual_text *text, const char *command);

/* Returns the description of a flag. If the command has no item for the flag, this is the nearest
 * such item before the command, or else the first one. `command` may be NULL. */
const char *cli_manual_flag(struct cli_manual_text *text, const char *command, const char *flag);
