/* Decides which batches of batch_sink_posix.h the program may read: takes the directory's lock,
 * keeps the lease of a partition, and publishes the thread's progress to the program.
 *
 * Partitions. The sink of a partition waits for the directory's lock without a limit. The program
 * that held the lock may have processed more batches meanwhile, so the thread then pauses in
 * BATCH_SINK_LOCKED until the program has looked up `after`. The program receives batches only
 * under the lease of lease_posix.h. While the node is gone, the thread unlocks the directory once
 * the program is between two batches, and it waits as a standby when the node is back. */
#pragma once

#include "clients/c/batches/batch_sink_posix.h"

#define BATCH_ACCESS_READING "reading the batch directory"

/* --- for the program --- */

/* Copies the thread's progress, and makes `progress_fd` unreadable until the next change. */
void batch_access_read_progress(struct batch_sink *s, struct batch_progress *progress);

/* Removes the oldest event, and copies its text. Returns its enum weft_event_type, or 0 if there is
 * no event. A new event makes `progress_fd` readable. */
int batch_access_take_event(struct batch_sink *s, struct error *text);

/* Returns whether the program may take a batch of its partition, as lease_admit does. If not, the
 * thread tries to renew the lease, and then makes `progress_fd` readable. */
bool batch_access_admit(struct batch_sink *s, uint64_t gaps);

/* Sets `after` in the state BATCH_SINK_LOCKED, and lets the thread continue. */
void batch_access_resume(struct batch_sink *s, uint64_t after, bool is_stored);

/* --- for the sink's thread --- */

void batch_access_set_reason(struct batch_sink *s, const char *reason);
void batch_access_set_state(struct batch_sink *s, enum batch_sink_state state);
void batch_access_add_event(struct batch_sink *s, enum weft_event_type type, const char *text);
void batch_access_add_loss(struct batch_sink *s, const char *text);

/* Publishes the highest epoch that the program may read, which precedes the first unsettled
 * file. */
void batch_access_update_ready(struct batch_sink *s);

/* Implements `wait` of struct weft_storage_functions. It returns early if the program needs the
 * thread, and returns WEFT_END if the program has closed the sink. */
int batch_access_wait(void *context, struct weft_poll what, int timeout_ms);

/* Asks the program to confirm and remove the readable batches without waiting for another one. */
void batch_access_request_removal(struct batch_sink *s);

/* True once the program has removed half of the batches, which it removes in order. */
bool batch_access_has_made_room(const struct batch_sink *s);

/* Programs that store no batch number start at 0 every time, and pass no function. */
bool batch_access_is_number_stored(const struct batch_sink *s);

/* Opens and locks the directory, waits for `after`, and removes the batches up to it. */
int batch_access_take_directory(struct batch_sink *s);

/* Implements `prepare` of struct weft_storage_functions. The worker of a partition gives up its
 * directory while its node is gone, and locks it again when the node is back. */
int batch_access_check_owner(void *context);

/* Returns a value other than 0 if the sink must disconnect. */
int batch_access_on_granted(struct batch_sink *s, uint64_t epoch);

/* Advances the probe if the program is waiting for the lease. */
enum lease_verdict batch_access_renew_lease(struct batch_sink *s);

/* Returns the time of the probe's next step if that is earlier than `until_ms`. */
uint64_t batch_access_probe_due_ms(struct batch_sink *s, uint64_t until_ms);

/* Hands out the batches that may still be delivered, and then publishes `error`. */
void batch_access_report_failure(struct batch_sink *s);
