/* Binary file detection: decides whether a file is text, in any encoding that extends ASCII.
 *
 * Text may contain control characters: logs have NUL bytes after a crash, and exports use some
 * controls as delimiters. A *stray* byte is DEL, or a control character that is neither white
 * space, nor a usual delimiter or terminal code. A run of NULs counts as one byte, so that zeroed
 * blocks hide nothing.
 *
 * A file is binary if its first 256 bytes contain four different stray bytes, as the header of a
 * container does. It is also binary if stray bytes make up a quarter of its first
 * TEXT_SAMPLE_BYTES, or a fiftieth if there are four different ones. No I/O and no allocation. */
#pragma once

#include "base/bytes.h"

/* The parts of the message that refuses an input, after its name. */
#define TEXT_REFUSAL "is not text, but binary data or a damaged file"
#define TEXT_REMEDY "add --binary to send it as it is"

enum {
    TEXT_SAMPLE_BYTES = 1 << 20,
};

enum text_verdict {
    TEXT_UNDECIDED,
    TEXT_IS_TEXT,
    TEXT_IS_BINARY,
};

/* A zeroed struct is ready for the first bytes of a file. */
struct text {
    enum text_verdict verdict;
    uint64_t size;
    uint64_t strays;
    uint64_t kinds; /* One bit for each stray byte that was seen. */
    bool is_after_nul;
};

/* Examines the next bytes of the file. `is_last` means that no more follow. Once there is a
 * verdict, further bytes are ignored. */
enum text_verdict text_examine(struct text *t, struct bytes next, bool is_last);

/* True if there is no verdict yet, but the file would be binary if it ended here. */
bool text_may_be_binary(const struct text *t);
