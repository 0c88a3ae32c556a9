/* The sources that are open in this process. At exit, each awaits its records, as a file would be
 * flushed. If records may have been lost without the program's knowledge, then or earlier, the
 * process prints the reason and exits with 1. */
#pragma once

#include "base/error.h"

struct unfinished {
    struct unfinished *next;
    void (*await_at_exit)(void *source); /* NULL unless the source is in the list. */
    void *source;
};

void unfinished_add(struct unfinished *u, void (*await_at_exit)(void *source), void *source);

/* Does nothing unless the source was added. A forked child must not remove an inherited source. */
void unfinished_remove(struct unfinished *u);

/* Remembers the first loss for the exit. */
void unfinished_note_loss(const char *stage, const char *cause);
