/* The launch of a group's member, which keeps apart computations that use the same name at the same
 * time (docs/internals/local.md, "Groups"). */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum {
    LAUNCH_TEXT_BYTES = sizeof("18446744073709551615"),
};

/* Writes a hash of $WEFT_JOB, or else of the program's arguments, in decimal. */
/* `arguments` is the field of struct weft_group_options. */
int launch_identify(struct bytes arguments, char text[static LAUNCH_TEXT_BYTES], struct error *err);
