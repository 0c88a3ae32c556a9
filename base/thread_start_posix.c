#include "base/thread_start_posix.h"

#include <signal.h>

enum {
    STACK_MIN_BYTES = 1 << 20,
};

bool thread_start(pthread_t *thread, void *(*run)(void *), void *context)
{
    pthread_attr_t attributes;
    size_t stack_bytes = 0;
    sigset_t all;
    sigset_t before;
    bool is_started;

    (void)pthread_attr_init(&attributes);
    (void)pthread_attr_getstacksize(&attributes, &stack_bytes);
    if (stack_bytes < STACK_MIN_BYTES) {
        (void)pthread_attr_setstacksize(&attributes, STACK_MIN_BYTES);
    }
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    is_started = pthread_create(thread, &attributes, run, context) == 0;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)pthread_attr_destroy(&attributes);
    return is_started;
}
