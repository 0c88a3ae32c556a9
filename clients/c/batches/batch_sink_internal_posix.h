/* Functions that the three parts of batch_sink_posix.h share. Calls go in one direction:
 *
 *     batch_sink_posix.c ──► batch_sink_owner_posix.c ──► batch_sink_progress_posix.c */
#pragma once

#include "clients/c/batches/batch_sink_posix.h"

#define READING "reading the batch directory"

enum {
    PAUSE_MS = 100, /* The pause between two checks of the directory's lock or free space. */
};

/* A function of the thread returns 0, this value, or a negative code with a message in `error`. */
enum {
    CLOSED = WEFT_END, /* The program has closed the sink. */
};

/* --- progress and waiting --- */

void batch_sink_set_reason(struct batch_sink *s, const char *reason);
void batch_sink_set_state(struct batch_sink *s, enum batch_sink_state state);
void batch_sink_add_event(struct batch_sink *s, enum weft_event_type type, const char *text);
void batch_sink_add_loss(struct batch_sink *s, const char *text);

/* Publishes the highest epoch that the program may read, which precedes the first unsettled
 * file. */
void batch_sink_update_ready(struct batch_sink *s);

/* Implements `wait` of struct weft_storage_functions. It returns early if the program needs the
 * thread, and returns CLOSED if the program has closed the sink. */
int batch_sink_wait(void *context, struct weft_poll what, int timeout_ms);

/* Does the same without a descriptor, and returns true for CLOSED. */
bool batch_sink_pause(struct batch_sink *s, uint64_t until_ms);

/* True once the program has removed half of the batches, which it removes in order. */
bool batch_sink_has_made_room(const struct batch_sink *s);

/* --- owning the directory and the partition --- */

/* Opens and locks the directory, waits for `after`, and removes the batches up to it. */
int batch_sink_prepare(struct batch_sink *s);

/* Implements `prepare` of struct weft_storage_functions. The worker of a partition gives up its
 * directory while its node is gone, and locks it again when the node is back. */
int batch_sink_check_owner(void *context);

/* Tells the program that its directory is accepted, and that it may ask for the lease again. */
void batch_sink_announce_lease(struct batch_sink *s);

/* Advances the probe if the program is waiting for the lease. */
enum lease_verdict batch_sink_renew_lease(struct batch_sink *s);

/* Returns the time of the probe's next step if that is earlier than `until_ms`. */
uint64_t batch_sink_probe_due_ms(struct batch_sink *s, uint64_t until_ms);

/* Hands out the batches that may still be delivered, and then publishes `error`. */
void batch_sink_report_failure(struct batch_sink *s);

/* Programs that store no batch number start at 0 every time, and pass no function. */
static inline bool batch_sink_is_number_stored(const struct batch_sink *s)
{
    return s->is_after_stored || (s->dir.partition.count == 0 && s->after != 0);
}
