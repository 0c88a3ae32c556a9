/* The ages of waiting batches, measured on the monotonic clock.
 *
 * The timestamps of files follow the wall clock, which may be set to another time. A sink therefore
 * notes when it commits each batch. It relies on a timestamp only for an inherited batch, which was
 * already in the directory, and only for the age that this batch had when the sink took over.
 *
 * The table holds BATCH_AGES_MAX notes. When it is full, the two neighbours that cover the shortest
 * time are merged. An age may then be too high by about 2% of the time that the table covers, but
 * it is never too low.
 *
 * This is a core without allocation. Times are monotonic milliseconds, unless they say `unix`. */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum {
    BATCH_AGES_MAX = 128,
};

/* A note covers the epochs from the end of the previous note up to `last_epoch`. */
struct batch_ages_note {
    uint64_t last_epoch;
    uint64_t first_ms; /* When the first of these batches was committed. */
};

struct batch_ages {
    uint64_t start_ms; /* When the sink took over the directory. */
    uint64_t start_unix_ms; /* The same moment on the wall clock. */
    uint64_t inherited_epoch; /* The highest epoch of an inherited batch, or 0. */
    uint64_t latest_epoch; /* The highest epoch that was inherited or noted. */
    struct batch_ages_note notes[BATCH_AGES_MAX]; /* The oldest note is the first. */
    size_t count;
};

void batch_ages_init(
        struct batch_ages *a, uint64_t now_ms, uint64_t now_unix_ms, uint64_t inherited_epoch);

/* Notes that the batches up to `epoch` are committed. Ignores an epoch that is already known. */
void batch_ages_note(struct batch_ages *a, uint64_t now_ms, uint64_t epoch);

/* Drops the notes of the batches up to `epoch`, which the program has removed. */
void batch_ages_forget(struct batch_ages *a, uint64_t epoch);

/* Returns the age of a batch whose file has the timestamp `file_unix_ms`. A batch that has not been
 * noted yet has the age 0. */
uint64_t batch_ages_age_ms(
        const struct batch_ages *a, uint64_t now_ms, uint64_t epoch, uint64_t file_unix_ms);
