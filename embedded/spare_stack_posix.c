#define _GNU_SOURCE /* pthread_getattr_np */

#include "embedded/spare_stack_posix.h"

#include <pthread.h>
#include <stdint.h>
#include <sys/mman.h>
#include <ucontext.h>

enum {
    NEEDED_BYTES = 512 << 10,
    GUARD_BYTES = 256 << 10, /* This exceeds the node's largest frame. */
    MAPPED_BYTES = GUARD_BYTES + NEEDED_BYTES,
};

struct thread_state {
    bool is_known;
    uintptr_t lowest; /* The bounds of the thread's own stack, or 0 if they are unknown. */
    size_t bytes;
    void (*function)(void *);
    void *context;
};

static struct thread_state *this_thread(void)
{
    static _Thread_local struct thread_state state;

    return &state;
}

bool spare_stack_init(struct spare_stack *stack)
{
    char *memory = mmap(NULL, MAPPED_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (memory == MAP_FAILED) {
        return false;
    }
    stack->memory = memory;
    return mprotect(memory + GUARD_BYTES, NEEDED_BYTES, PROT_READ | PROT_WRITE) == 0;
}

void spare_stack_close(struct spare_stack *stack)
{
    if (stack->memory != NULL) {
        (void)munmap(stack->memory, MAPPED_BYTES);
        stack->memory = NULL;
    }
}

static void find_bounds(struct thread_state *thread)
{
    pthread_attr_t attributes;
    void *lowest = NULL;

    if (pthread_getattr_np(pthread_self(), &attributes) == 0) {
        (void)pthread_attr_getstack(&attributes, &lowest, &thread->bytes);
        (void)pthread_attr_destroy(&attributes);
    }
    thread->lowest = (uintptr_t)lowest;
    thread->is_known = true;
}

static void call_function(void)
{
    this_thread()->function(this_thread()->context);
}

/* The function may change the signal mask, which the return to the caller's context restores. */
__attribute__((noinline)) static void switch_and_call(const struct spare_stack *stack)
{
    ucontext_t caller;
    ucontext_t callee;

    (void)getcontext(&callee);
    callee.uc_stack = (stack_t){.ss_sp = stack->memory + GUARD_BYTES, .ss_size = NEEDED_BYTES};
    callee.uc_link = &caller;
    makecontext(&callee, call_function, 0);
    (void)swapcontext(&caller, &callee);
}

void spare_stack_call(struct spare_stack *stack, void (*function)(void *), void *context)
{
    struct thread_state *thread = this_thread();
    uintptr_t room;

    if (!thread->is_known) {
        find_bounds(thread);
    }
    room = (uintptr_t)__builtin_frame_address(0) - thread->lowest;
    if (room >= NEEDED_BYTES && room < thread->bytes) {
        function(context);
        return;
    }
    thread->function = function;
    thread->context = context;
    switch_and_call(stack);
}
