/* Batch functions that `weft pipe` uses and that libweft does not export. */
#pragma once

#include <stdbool.h>

#include "clients/c/exactly_once/job_list_posix.h"
#include "clients/c/exactly_once/status_posix.h"
#include "clients/c/weft.h"

/* Opens the batches of a pipe, whose strings must outlive them. At the end of the input, these
 * batches keep their run marker (run_file_posix.h) and their remembered sources, which the caller
 * removes, and keep reporting. Returns NULL if there is no memory. */
struct weft_batches *batches_open_for_pipe(const struct status_subject *subject, uint32_t sources,
        struct job_list list, uint32_t interval_ms);

/* Returns NULL if the batches could not be opened. */
struct status_reporter *batches_reporter(const struct weft_batches *b);

/* True during a wait that does not end by itself. The next result WEFT_AGAIN explains that wait. */
bool batches_need_operator(const struct weft_batches *b);

/* True after the last batch, even if a source was lost. */
bool batches_are_over(const struct weft_batches *b);

/* Returns WEFT_OK once the directory has passed the partition check, or if its job is complete and
 * no sink attaches. Otherwise returns WEFT_AGAIN or WEFT_ERROR with the reason. Does not wait. */
int batches_check_partition(struct weft_batches *b);
