/* Replayable input. Each .csv file of a directory is a partition, which is ordered by time and
 * never changes. Of N copies, each reads every Nth partition, and merges them by time. */
#pragma once

#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>

struct position {
    uint64_t bytes;
    uint64_t lines;
};

struct partition {
    char *path;
    FILE *file;
    struct stat status; /* The size and age of the file when it was opened. */
    struct row *row; /* The first row that has not been sent. */
    uint64_t time; /* The time of that row, or TIME_END if there is none. */
    struct position start; /* Where that row begins, which is what a snapshot stores. */
    struct position end;
};

struct input {
    struct partition *partitions;
    size_t count;
    uint64_t checksum; /* Covers the names and contents of all partitions. */
    struct partition **heap; /* This copy's partitions, as a binary min-heap by time. */
    size_t heap_size;
    char *line;
    size_t line_capacity;
};

void input_open(struct input *input, const char *directory);
void input_close(struct input *input);

/* These exit with a message if any line is invalid, or if a file has changed since input_open. */
void input_require_valid(struct input *input);
void input_require_unchanged(const struct input *input);

/* Selects this copy's partitions, and continues to read each from its `start`. */
void input_assign(struct input *input, size_t rank, size_t copies);

/* Returns the time of this copy's oldest row, or TIME_END. Unless it is TIME_END, input_peek
 * returns that row, and input_advance consumes it. */
uint64_t input_time(const struct input *input);
const struct row *input_peek(const struct input *input);
void input_advance(struct input *input);
