/* Merges several feeds of text into one output, without splicing their lines.
 *
 *   a feed ──► its incomplete line ──► complete lines ──┬──────────┬──► queue ──► output
 *                                                       └─► held ──┘
 *
 * A line that stays incomplete is probably a prompt or a progress bar, and is shown after
 * MERGER_SHOW_MS. Its feed then owns the output, and the lines of all others are held until that
 * line ends. Only a full queue makes these functions wait for the reader of the output.
 *
 * This code runs in a relay (relay_posix.h), and exits the process if it cannot write. */
#pragma once

#include "cli/run/spill_posix.h"

enum {
    MERGER_SHOW_MS = 500,
    MERGER_QUEUE_BYTES = 16 << 20,
};

struct merger_feed {
    struct spill line; /* The incomplete line, unless it is being shown. */
    uint64_t show_ms; /* When that line is due. */
};

struct merger {
    int fd;
    size_t write_bytes; /* A write of this size does not block after poll has reported room. */
    struct merger_feed *feeds;
    size_t feeds_count;
    struct merger_feed *owner; /* This is NULL while no incomplete line is being shown. */
    struct spill held;
    uint8_t *queue; /* A ring buffer. */
    size_t queue_start;
    size_t queue_size;
};

void merger_init(struct merger *m, int fd, size_t feeds_count);

void merger_add(struct merger *m, size_t feed, struct bytes data, uint64_t now_ms);

/* The feed has ended. An incomplete line that has not been shown waits for merger_finish. */
void merger_end(struct merger *m, size_t feed);

/* Shows the oldest incomplete line if it is due. Returns the time until it is due, or else -1. */
int merger_show_due(struct merger *m, uint64_t now_ms);

/* Writes a part of the queue. Call this when the queue is not empty and the output has room. */
void merger_write(struct merger *m);

/* Writes everything. Incomplete lines come last, so that they spoil no complete line. */
void merger_finish(struct merger *m);
