/* Verified resumption of `weft send --name` and `weft send --from`.
 *
 * The files of one command form a single input. Its position is the number of bytes before a
 * record boundary, together with their XXH3-64. The node commits that position with the records.
 * A later command with the same name reads those bytes again and compares their hash, so it never
 * skips records of another input.
 *
 *   "ws", version 1, flags u8, offset u64, hash u64, line limit u32     (little-endian)
 *
 * A spool deletes its files, so each of them is an input of its own. Its position has a flag, and
 * is followed by the two numbers in the file's name (connectors/spool/spool_format.h):
 *
 *   records before the file u64, serial number u64
 *
 * Flags such as --skip-lines and --csv decide how bytes are divided into records, so the number
 * of records before the position is compared as well. Long records may or may not have been left
 * out by --skip-long, and both counts are accepted.
 *
 * After a crash, some committed records may follow the position. They are skipped by count. So that
 * they can be verified too, each run of records is preceded by a position that *covers* the bytes
 * which are about to be sent. It has a flag, and ends with their size and their hash:
 *
 *   size u32, hash u64
 *
 * The position also contains the limit for the length of a line, so that --skip-long leaves out the
 * same lines among those records as it did before.
 *
 * The caller ends every file with a line feed, and adds one if it is missing. A last line that
 * later gains only its line feed therefore still matches, and one that has grown does not.
 *
 * The caller keeps its bytes in a buffer (connectors/formats/input.h). They are hashed there after
 * their records have been handled, so the caller must call resume_advance before it moves or
 * drops handled bytes. No I/O. */
#pragma once

#include "base/error.h"
#include "base/hash.h"
#include "connectors/formats/input.h"

enum {
    RESUME_POSITION_BYTES = 24,
    RESUME_FILE_BYTES = 16,
    RESUME_COVER_BYTES = 12,
    RESUME_POSITION_MAX = RESUME_POSITION_BYTES + RESUME_FILE_BYTES + RESUME_COVER_BYTES,
    /* Every sink accepts a record of this size, so --skip-long never leaves one out. */
    RESUME_SHORT_BYTES = 64 << 10,
};

enum resume_result {
    RESUME_MATCHES,
    RESUME_OTHER_BYTES,
    RESUME_OTHER_RECORDS, /* The bytes match, but are divided into records differently. */
};

struct resume_position {
    uint64_t offset;
    uint64_t hash;
    uint32_t line_max;
    uint32_t covered_bytes; /* The bytes after `offset` that have the next hash, or 0. */
    uint64_t covered_hash;
    /* The position follows a line feed that the input did not have. */
    bool follows_added_end;
};

/* Identifies a file of a spool. Both numbers are 0 for any other input. */
struct resume_file {
    uint64_t begin; /* The number of records before the file. */
    uint64_t serial;
};

struct resume {
    struct resume_file file;
    struct hash_stream *hash;
    uint64_t read_bytes; /* bytes put into the buffer */
    uint64_t hashed_bytes; /* bytes that have been hashed */
    /* The value of `read_bytes` after the latest line feed that was added, or 0. */
    uint64_t added_end;
    /* The position that the input has to match. */
    struct resume_position committed;
    /* The number of committed records before that position. */
    uint64_t committed_records;
    /* The numbers of short and long records (see RESUME_SHORT_BYTES) that have been read before the
     * committed position. */
    uint64_t short_records;
    uint64_t long_records;
    /* The committed position has not been reached and compared yet. */
    bool is_verifying;
    /* The bytes that the position covers have not been compared yet. The caller clears this if no
     * committed record follows the position. */
    bool is_cover_due;
};

void resume_init(struct resume *r);
void resume_close(struct resume *r);

/* Forgets the input so far, and begins a file of a spool. */
void resume_begin_file(struct resume *r, struct resume_file file);

/* Returns the file of a spool in which a position lies, or zeros for any other position. */
struct resume_file resume_file_of(struct bytes position);

/* Begins to verify the input against a committed position that follows `records` records of that
 * input. Returns false if the position was not stored by `weft send`. */
bool resume_expect(struct resume *r, struct bytes position, uint64_t records);

/* Counts a record of `size` bytes before the committed position. */
void resume_count(struct resume *r, size_t size);

/* Returns how many of `size` new bytes the caller may parse now. Bytes after the committed position
 * have to wait until the bytes before it are verified. */
size_t resume_limit(const struct resume *r, size_t size);

/* True if all bytes before the committed position have been read, but not yet verified. */
bool resume_is_due(const struct resume *r);

/* Reports that `size` bytes have been put into the buffer. `is_added` means that they are a line
 * feed which the caller has added. */
void resume_filled(struct resume *r, size_t size, bool is_added);

/* Hashes the buffer's bytes up to `end`, unless they are hashed already. */
void resume_advance(struct resume *r, const struct input *in, const uint8_t *end);

/* Encodes the position after the hashed bytes, which must end at a record boundary. If `covers` is
 * set, the position covers the rest of the buffer. */
struct bytes resume_encode(const struct resume *r, const struct input *in, bool covers,
        uint8_t memory[static RESUME_POSITION_MAX]);

/* Compares the input with the committed position, once all complete records up to that position
 * have been handled, or the input has ended before it. `left_out` is the number of long lines
 * that were skipped instead of counted. Unless the input matches, `err` describes the difference,
 * as in "its first 6 bytes differ". */
enum resume_result resume_verify(
        struct resume *r, const struct input *in, uint64_t left_out, struct error *err);

/* Compares the bytes that the verified position covers with the unread bytes, once enough of them
 * have been read or the file has ended. If they differ, returns false and describes that. */
bool resume_verify_cover(struct resume *r, const struct input *in, struct error *err);

/* True if the bytes that have been parsed end within those that the committed position covers. */
bool resume_is_covered(const struct resume *r, const struct input *in);
