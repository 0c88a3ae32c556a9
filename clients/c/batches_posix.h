/* Batch functions that `weft pipe` uses and that libweft does not export. */
#pragma once

#include <stdbool.h>

#include "clients/c/weft.h"

/* Keeps the run marker (run_file_posix.h) at the end of the input. The caller then removes it. */
void batches_keep_run(struct weft_batches *b);

/* True after the last batch, even if a source was lost. */
bool batches_are_over(const struct weft_batches *b);
