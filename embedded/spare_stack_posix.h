/* A stack for callers whose own is too small. The node may need a few hundred KiB, which a
 * coroutine often lacks. Switching stacks takes system calls, so a thread with room uses its
 * own. */
#pragma once

#include <stdbool.h>

/* A zeroed struct has no stack yet. */
struct spare_stack {
    char *memory;
};

/* Returns false if there is no memory. */
bool spare_stack_init(struct spare_stack *stack);
void spare_stack_close(struct spare_stack *stack);

/* Calls the function on a stack that is large enough. One thread at a time may use the struct. */
void spare_stack_call(struct spare_stack *stack, void (*function)(void *), void *context);
