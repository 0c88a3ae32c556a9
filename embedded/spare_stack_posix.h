/* The stack on which a program's threads run an embedded node.
 *
 * The node may need a few hundred KiB, and no library can tell how much room its caller has: a
 * coroutine's stack is ordinary memory. So the node never runs on the caller's stack. On x86-64 and
 * aarch64, the switch is an ordinary call with another stack pointer, through which debuggers can
 * unwind. Other processors use `ucontext`, which costs system calls. */
#pragma once

#include <stdbool.h>

/* A zeroed struct has no stack yet. */
struct spare_stack {
    char *memory;
    bool is_in_use;
};

/* Returns false if there is no memory. */
bool spare_stack_init(struct spare_stack *stack);
void spare_stack_close(struct spare_stack *stack);

/* Calls the function on the stack, which must not be in use. */
void spare_stack_call(struct spare_stack *stack, void (*function)(void *), void *context);
