/* Suggests a command for input that `weft send` has rejected: the same files and flags, with a
 * program that converts each rejected file to lines. */
#pragma once

#include "cli/formats/decompress.h"
#include "cli/formats/magic.h"
#include "cli/send/input/send_input_options_posix.h"

/* Returns a message that continues the name of file number `index`, such as "is UTF-16; try
 * iconv … | weft send words". `compression` is that of the file, and `magic` describes its
 * decompressed content. The command is left out if there is none, or if the message would be
 * longer than `bytes_max`. The caller frees the message. */
char *suggestion(const struct send_input_options *options, size_t index,
        enum compression compression, const struct magic *magic, size_t bytes_max);
