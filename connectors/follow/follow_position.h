/* The position of a follower, which is its only state. The cluster commits it with the records.
 *
 *   "wf", version 1, settings u32, line limit u32, head u64, offset u64, window u32, lines u64,
 *   modification time u64, previous head u64, previous size u64                (little-endian)
 *
 * A file is identified by its *head*, which is the hash of its content through its first record.
 * Files with the same head are told apart by the *window*, which is the hash of the last
 * FOLLOW_WINDOW_BYTES before the offset. The window also shows that the offset still means the same
 * place, without reading the whole file. */
#pragma once

#include "connectors/formats/rows.h"

enum {
    FOLLOW_POSITION_BYTES = 63,
    FOLLOW_WINDOW_BYTES = 256,
};

/* A place in a file. */
struct follow_place {
    uint64_t head; /* 0 if there is no such file. */
    uint64_t offset;
    uint32_t window;
    uint64_t modified_ns; /* The file's modification time when this place was reached. */
};

struct follow_position {
    uint32_t settings;
    uint32_t line_max; /* Longer lines after this position were skipped, and are not records. */
    struct follow_place place;
    uint64_t lines; /* The number of lines before the place. */
    /* The file before this one, and its size when the follower left it. */
    uint64_t previous_head;
    uint64_t previous_size;
    /* The program had left the file, and the place was its end. This replaces `previous_head`. */
    bool is_finished;
};

/* The last bytes before some offset. */
struct follow_window {
    uint8_t data[FOLLOW_WINDOW_BYTES];
    size_t size;
};

void follow_window_add(struct follow_window *w, struct bytes next);
void follow_window_limit(struct follow_window *w, uint64_t size_max);
uint32_t follow_window_hash(const struct follow_window *w);

/* Returns a hash of the options that decide which records a file contains. The keys are included,
 * because a line without a usable key may be skipped. */
uint32_t follow_position_settings(const struct rows_options *options);

struct bytes follow_position_encode(
        const struct follow_position *p, uint8_t memory[static FOLLOW_POSITION_BYTES]);

/* Returns false if the bytes were not stored by a follower. */
bool follow_position_decode(struct follow_position *p, struct bytes encoded);
