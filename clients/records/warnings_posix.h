/* The warnings about its input that `weft send` prints when it exits. */
#pragma once

#include "clients/records/send_input_posix.h"

/* Reports how many lines --skip-long has left out. */
void warnings_print_skipped(const struct send_input *f);

/* Reports the records that were sent although they, or their keys, may be wrong. */
void warnings_print(const struct send_input *f);
