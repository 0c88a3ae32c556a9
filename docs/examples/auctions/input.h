/* Replayable input. Each .csv file of a directory is a partition, which is ordered by time. Of N
 * copies, each reads every Nth partition, and merges them by time.
 *
 * Fixed input never changes, and one checksum covers all of it. Followed input may grow, so each
 * position has a checksum of the lines before it. The set of files is fixed in both cases.
 *
 * A row's time promises that its file has no older rows to come. A row that is wrongly dated in the
 * future breaks that promise, and only a later line reveals it. Fixed input is checked before the
 * job begins. Followed input is checked as far as it has been written, ahead of the rows that are
 * sent, so each of its lines is parsed twice. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>

struct position {
    uint64_t bytes;
    uint64_t lines;
    uint64_t checksum; /* Valid only for followed input. */
    uint64_t time; /* No row after this position is older. TIME_END means that there is none. */
};

struct partition {
    char *path;
    FILE *file;
    struct stat status; /* The inode, size and age of the file when it was opened. */
    struct row *row; /* The first row that has not been sent. */
    struct position start; /* Where that row begins, which is what a snapshot stores. */
    struct position end;
    uint64_t previous_time; /* The oldest time that `row` could have had. */
    bool is_idle; /* The partition is followed, and its next row has not been written yet. */
    uint64_t tail_checksum; /* Covers the last bytes before `end`. Valid only if is_idle is set. */

    /* These fields are valid only for followed input. */
    struct position checked; /* The lines before this position are valid and in order. */
    uint64_t checked_tail_checksum; /* Covers the last bytes before `checked`. */
    uint64_t last_row_bytes; /* Where the last row before `checked` ends. */
};

struct input {
    const char *directory;
    bool is_followed;
    struct partition *partitions;
    size_t count;
    uint64_t names_checksum;
    uint64_t seal; /* A checksum of the names and contents, or 0 if the input is followed. */
    uint64_t committed_watermark; /* The caller sets this. Older rows have missed their results. */
    struct row *checked_row; /* Room for a row that is only checked. */
    struct partition **heap; /* This copy's partitions, as a binary min-heap by time. */
    size_t heap_size;
    char *line;
    size_t line_capacity;
};

void input_open(struct input *input, const char *directory, bool is_followed);
void input_close(struct input *input);

/* Each of these exits with a message if its check fails. They check that all lines are valid, that
 * the lines before each `start` match its checksum, and that the files are still those that
 * input_open has found. */
void input_require_valid(struct input *input);
void input_require_same_past(struct input *input);
void input_require_unchanged(const struct input *input);

/* Checks the lines that have been added to this copy's followed partitions, and exits with a
 * message unless they are valid and in order. Call this before committing a watermark. */
void input_check_ahead(struct input *input);

/* Returns the position of a partition that a snapshot with this watermark must store. */
struct position input_saved_position(const struct input *input, size_t index, uint64_t watermark);

/* Selects this copy's partitions, and continues to read each from its `start`. */
void input_assign(struct input *input, size_t rank, size_t copies);

/* Returns a time that none of this copy's remaining rows precedes, or TIME_END after the last. */
uint64_t input_time(const struct input *input);

/* Returns this copy's oldest row, which input_advance consumes. Returns NULL after the last row,
 * and while the oldest partition is idle. */
const struct row *input_peek(struct input *input);
void input_advance(struct input *input);

/* Returns whether the row from input_peek is the last that its followed partition has so far. */
bool input_is_last_row(struct input *input);

/* Returns the path of the oldest partition if that partition is idle, and otherwise NULL. */
const char *input_awaited_path(const struct input *input);
