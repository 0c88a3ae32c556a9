/* What the names in a pipe's directory mean. These functions perform no I/O.
 *
 * A stage's name may begin with a dot, and may end like an epoch, so a pattern cannot classify the
 * names that contain it. */
#pragma once

#include "base/bytes.h"

/* True if an entry of DIR/in is a batch of a stage other than `stage`. */
bool pipe_names_is_foreign_batch(struct bytes stage, const char *name);

/* True if an entry of DIR/failed counts as input that was set aside. Hidden files, such as those of
 * an editor, do not count unless they are named after the stage. */
bool pipe_names_is_set_aside(struct bytes stage, const char *name);
