/* Binary file detection: decides whether a file is text, in any encoding that extends ASCII.
 *
 * Text may contain control characters: logs have NUL bytes after a crash, and exports use some
 * controls as delimiters. A *stray* byte is DEL, or a control character that is neither white
 * space, nor a usual delimiter or terminal code. A run of NULs counts as one byte, so that zeroed
 * blocks hide nothing.
 *
 * A file is binary if stray bytes make up a quarter of its first TEXT_SAMPLE_BYTES. A fiftieth is
 * enough if there are four different ones, unless the file consists of complete lines and only one
 * of them has stray bytes, as in a new log whose first client has sent junk. UTF-16 and UTF-32 get
 * a verdict of their own (connectors/formats/wide_text.h). No I/O and no allocation. */
#pragma once

#include "base/bytes.h"
#include "connectors/formats/wide_text.h"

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
    TEXT_IS_WIDE, /* wide_text_problem has the message for the field `wide`. */
};

/* A zeroed struct is ready for the first bytes of a file. */
struct text {
    enum text_verdict verdict;
    uint64_t size;
    uint64_t strays;
    uint64_t kinds; /* One bit for each stray byte that was seen. */
    uint64_t junk_lines; /* The number of lines that contain stray bytes. */
    bool is_in_junk_line;
    bool is_after_line_feed;
    bool is_after_nul;
    struct wide_text wide;
};

/* Examines the next bytes of the file. `is_last` means that no more follow. Once there is a
 * verdict, further bytes are ignored. */
enum text_verdict text_examine(struct text *t, struct bytes next, bool is_last);

/* True if there is no verdict yet, but the file would be refused if it ended here. */
bool text_is_doubtful(const struct text *t);
