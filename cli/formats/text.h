/* Binary file detection: decides whether a file is text, in any encoding that extends ASCII.
 *
 * Text may contain control characters: logs have NUL bytes after a crash, and exports use some
 * controls as delimiters. But text uses only a few different ones, or has them in few of its lines.
 * A *stray* byte is DEL, a run of NULs, or a control character that is neither white space, nor a
 * usual delimiter or terminal code. A file is binary if one of these holds:
 *
 *   - It has five marks of binary data, and a third of its bytes are in lines with a stray byte. In
 *     a file below 256 bytes, one such line is enough. Each different control character is a mark,
 *     except for white space, ESC and the delimiters ^A to ^C. So are bytes above 127, the lack of a
 *     final line feed, and the lack of any line feed.
 *   - Its first 256 bytes contain five different stray bytes, as the header of a container does.
 *   - Two in five of its bytes are stray, or one in 16 stands alone between NULs, as in UTF-16,
 *     UTF-32 and arrays of small numbers. In plain ASCII, it takes one lone byte in four.
 *   - It consists of NUL bytes only.
 *
 * The sample is the first TEXT_SAMPLE_BYTES bytes other than NUL, so zeroed blocks hide nothing.
 * No I/O and no allocation. */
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

/* A zeroed struct is ready for the first bytes of a file. Sizes exclude NUL bytes. */
struct text {
    enum text_verdict verdict;
    uint64_t size;
    uint64_t line_begin; /* The size before the current line. */
    uint64_t stray_lines_size; /* The size of the complete lines that have a stray byte. */
    uint64_t stray_controls; /* The number of stray bytes other than NUL. */
    uint64_t head_strays; /* One bit for each stray byte that was seen near the beginning. */
    uint64_t lone_bytes; /* The number of single bytes between two NULs. */
    uint64_t nul_runs;
    uint64_t nul_run_at; /* The size before the latest run of NULs. */
    uint64_t marks; /* One bit for each control character that was seen, and for bytes above 127. */
    bool is_line_stray; /* The current line has a stray byte. */
};

/* Examines the next bytes of the file. `is_last` means that no more follow. The verdict is reached
 * when the sample is complete, and further bytes are then ignored. */
enum text_verdict text_examine(struct text *t, struct bytes next, bool is_last);

/* True if there is no verdict yet, but the file would be binary if it ended here. */
bool text_may_be_binary(const struct text *t);
