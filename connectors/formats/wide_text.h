/* Encoding detection for UTF-16 and UTF-32 without a byte-order mark, by their line ends.
 *
 * Text in Chinese or Japanese has few NULs in UTF-16, so it looks like text in a legacy encoding,
 * except that each line feed is a whole code unit at an aligned offset. In an encoding that extends
 * ASCII, a line feed rarely has a NUL beside it, and such a pair is misaligned half of the time.
 *
 * Input is taken to be in a wide encoding if it has aligned line feeds, none that are misaligned,
 * and no code unit that is zero or invalid. The byte 0x0A is also a part of other characters, such
 * as U+4E0A, so only one in eight of these bytes has to be a line feed. Valid UTF-8 is taken for
 * UTF-16 only if it also has a wide carriage return before a line feed.
 *
 * Only the first 64 KiB are examined. No I/O and no allocation. */
#pragma once

#include "base/bytes.h"

enum {
    WIDE_TEXT_ENCODINGS = 4,
};

/* What speaks for and against one encoding. */
struct wide_text_evidence {
    uint32_t line_feeds;
    bool has_crlf;
    bool is_refuted;
};

/* A zeroed struct is ready for the first bytes of a file. */
struct wide_text {
    uint32_t size;
    uint64_t window; /* The latest eight bytes, with the last one in the lowest bits. */
    uint32_t line_feed_bytes;
    uint8_t continuations; /* The number of bytes that the current UTF-8 character still needs. */
    bool is_unlike_utf8;
    struct wide_text_evidence evidence[WIDE_TEXT_ENCODINGS];
};

/* Examines the next bytes of the file. */
void wide_text_examine(struct wide_text *w, struct bytes next);

/* If the bytes so far are in a wide encoding, returns a message that continues the file's name, and
 * says how to convert it. Otherwise returns NULL. */
const char *wide_text_problem(const struct wide_text *w);

/* True if wide_text_problem returns a message, and there is no need to wait for more bytes. */
bool wide_text_is_certain(const struct wide_text *w);
