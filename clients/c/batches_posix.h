/* What `weft pipe` needs of batches besides weft.h. */
#pragma once

#include <stdbool.h>

#include "clients/c/weft.h"

/* The end of the input leaves the file of the run (run_file_posix.h) to the caller. */
void batches_keep_run(struct weft_batches *b);

/* True after the last batch, also if a source was lost. */
bool batches_are_over(const struct weft_batches *b);
