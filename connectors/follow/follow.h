/* Follows a log file as `tail -F` does, and yields each of its records exactly once, also across
 * rotations and crashes. This is the core of `weft send --follow`.
 *
 *     follow_init ─► follow_resume ─► follow_next, follow_position, follow_wait_ms … ─► follow_close
 *
 * A source that resumes is given a position (follow_position.h) and a number of records to skip, so
 * reading from a position must always yield the same records. Three rules ensure that:
 *
 *   - One file is read at a time.
 *   - The follower leaves a file only when all of its records are committed.
 *   - The position of the next file is stored before any of that file's records is sent.
 *
 * The records to skip therefore always begin in the file of the position. If the next file continues
 * an unfinished line, its first position is stored right after the joined record.
 *
 * After a rotation by renaming, the program may still write to the old file. The follower leaves
 * it only when a later file contains a record, and the old file has been quiet for FOLLOW_QUIET_MS
 * since then. Whatever is appended to it afterwards is reported, but not sent.
 *
 * After every read, the bytes before it are read again. If they have changed, the file was
 * truncated, even if it has since grown beyond the offset. The follower then discards that read,
 * closes the file, and searches for a file that holds its place (follow_search.h).
 *
 * Files are accessed only through follow_files.h. Times are monotonic milliseconds. */
#pragma once

#include "connectors/follow/follow_search.h"

enum {
    FOLLOW_QUIET_MS = 1000,
    FOLLOW_TROUBLE_MS = 3000, /* A failed or doubtful search is repeated for this long. */
    FOLLOW_COMPRESSION_MS = 60000, /* A compressed file may stay incomplete for this long. */
    FOLLOW_WAIT_MS = 10000, /* A wait is reported when it has lasted this long. */
    FOLLOW_POLL_MS = 40, /* The longest time between two looks at an idle file. */
};

enum follow_status {
    FOLLOW_IDLE, /* Call again after follow_wait_ms, or after a commit. */
    FOLLOW_AGAIN, /* Call again at once, or after handling other events. */
    FOLLOW_RECORD,
    FOLLOW_HEADER, /* The CSV header of the following records. */
    FOLLOW_POSITION, /* The owner must pass follow_position to the node before any other record. */
};

/*                             ┌───────────── the next file begins ─────────────┐
 *                             ▼                                                │
 *   SEEKING ──► PRIMING ──► READING ◄──► FINISHED ──► LEAVING ──► COMMITTING ──┘
 *                             ▲                          ▲
 *                             └──────────────────────────┘
 *
 * New bytes lead back to READING. A follower without a position begins there, without a file. */
enum follow_state {
    FOLLOW_SEEKING, /* It is looking for the file that holds the stored position. */
    FOLLOW_PRIMING, /* It is reading that file's header and first records, to learn the columns. */
    FOLLOW_READING,
    FOLLOW_FINISHED, /* The file is rotated and quiet, but no later file has a record. */
    FOLLOW_LEAVING, /* The next file is known, and the program may still write to this one. */
    FOLLOW_COMMITTING, /* It has ended the last line of the file, and awaits the commit. */
};

/* The file that is being read. All fields are reset when another file begins. */
struct follow_reading {
    /* It is closed before the first file, and after a truncation or a failed read. */
    struct follow_file file;
    uint64_t offset; /* Where the next read begins. */
    uint64_t modified_ns; /* The file's modification time before the latest read. */
    uint64_t begun_ns; /* Its earliest known modification time. */
    struct follow_window before_offset;
    struct follow_window before_buffer; /* The bytes that precede the buffer of `rows`. */
    uint8_t start[FOLLOW_BANNER_BYTES];
    size_t start_size;
    bool has_passed_head; /* The file's first record has been read. */
    bool is_joining; /* The first record begins in an earlier file, and has not been read yet. */
    unsigned samples; /* How many records have shown the number of columns, up to two. */
    bool has_successor; /* A later file has been found. */
    bool is_original; /* See struct follow_end. */
};

/* The searches since the latest read that returned bytes. */
struct follow_searching {
    uint64_t due_ms; /* When the next search is due, even if the live file has not changed. */
    uint64_t fruitless_listing; /* The `sizes_hash` of a listing without a next file, or 0. */
    uint64_t empty_inode; /* The live file of that listing. */
    uint64_t failing_ms; /* Since when searches or reads have failed, or 0. */
    struct error failure;
};

/* Valid in LEAVING and COMMITTING. */
struct follow_leaving {
    struct follow_found next;
    uint64_t found_ms;
};

/* The file before the current one. It stays open, so that late lines can be reported. */
struct follow_previous {
    struct follow_file file;
    struct follow_place place;
    uint64_t size;
    bool is_cut; /* It was rotated before the first start, and ends in the middle of a line. */
};

/* The state of follow_watch.c. */
struct follow_watch {
    uint64_t check_ms;
    uint64_t reported_lines; /* How many bad and overlong lines have been reported. */
    uint64_t progress; /* This changes whenever a line is completed. */
    uint64_t rest_bytes; /* The first size of the incomplete line that was seen since then. */
    uint64_t waiting_ms; /* Since when there has been a reason to report a wait, or 0. */
    uint64_t begun_ns; /* Identifies the file that was being read then. */
    struct follow_listing matches; /* The files that a pattern matched at the latest look. */
    uint64_t matches_due_ms;
};

struct follow_options {
    bool skips_bad;
    bool accepts_gap;
    bool joins_lines;
};

struct follow {
    struct follow_log log;
    struct follow_options options;
    struct rows *rows; /* Borrowed. Its buffer holds the bytes before `offset`. */
    enum follow_state state;
    size_t line_max; /* The limit for new records. */

    struct follow_position stored; /* The position from which the follower has resumed. */
    uint64_t skip; /* The committed records that remain to be skipped. */
    bool is_position_due;

    struct follow_reading reading;
    struct follow_searching searching;
    struct follow_leaving leaving;
    struct follow_previous previous;
    struct follow_history history;
    struct follow_listing backlog; /* The latest search's listing, if it has found a next file. */
    uint64_t backlog_ms; /* When that listing was read. */
    struct follow_watch watch;
    struct follow_stat live; /* The live file at the latest look, or zeros. */
    uint64_t read_ms; /* When a read last returned bytes. */

    uint64_t bad_lines;
    struct error latest_bad;
};

/* Lists the files, to remember which were rotated before the start. Without a position, those are
 * not sent. `files` and `rows` must outlive the follower. Call follow_close even after an error. */
int follow_init(struct follow *f, const struct follow_files *files, struct rows *rows,
        struct follow_options options, struct error *err);
void follow_close(struct follow *f);

/* Passes what the cluster has stored: a position, which may be empty, and the number of committed
 * records after it. `line_max` is the size of the longest record that the sinks accept. */
int follow_resume(
        struct follow *f, struct bytes position, uint64_t skip, size_t line_max, struct error *err);

/* Returns enum follow_status, or an error that ends the follower. `is_committed` means that all
 * records so far are committed. */
int follow_next(
        struct follow *f, uint64_t now_ms, bool is_committed, struct row *row, struct error *err);

/* True if the owner may take the next lines directly from the buffer of `rows`. */
bool follow_is_streaming(const struct follow *f);

/* Returns the position after the records so far, or no bytes if one cannot be stored now. */
struct bytes follow_position(const struct follow *f, uint8_t memory[static FOLLOW_POSITION_BYTES]);

/* Returns how long the owner should wait after FOLLOW_IDLE. A busy file is read more often. */
int follow_wait_ms(const struct follow *f, uint64_t now_ms);

/* True at the end of a file, where the follower should not have to await the commit interval. */
static inline bool follow_wants_commit(const struct follow *f)
{
    return f->state > FOLLOW_READING;
}
