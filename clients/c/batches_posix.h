/* Batch functions that `weft pipe` uses and that libweft does not export. */
#pragma once

#include <stdbool.h>

#include "clients/c/weft.h"

/* Keeps the run marker (run_file_posix.h) at the end of the input. The caller then removes it. */
void batches_keep_run(struct weft_batches *b);

/* True after the last batch, even if a source was lost. */
bool batches_are_over(const struct weft_batches *b);

/* Returns WEFT_OK once the directory has passed the partition check, or if its job is complete and
 * no sink attaches. Otherwise returns WEFT_AGAIN or WEFT_ERROR with the reason. Does not wait. */
int batches_check_partition(struct weft_batches *b);
