#include "clients/c/thread_posix.h"

#include "base/clock_posix.h"

enum {
    MS_PER_S = 1000,
    US_PER_S = 1000000,
};

void thread_init_mutex(pthread_mutex_t *mutex, int type)
{
    pthread_mutexattr_t attributes;

    (void)pthread_mutexattr_init(&attributes);
    (void)pthread_mutexattr_settype(&attributes, type);
    (void)pthread_mutex_init(mutex, &attributes);
    (void)pthread_mutexattr_destroy(&attributes);
}

static struct timespec deadline_on(clockid_t clock, int timeout_ms)
{
    uint64_t until_us = clock_now_us(clock) + (uint64_t)timeout_ms * 1000;

    return (struct timespec){(time_t)(until_us / US_PER_S), (long)(until_us % US_PER_S) * 1000};
}

bool thread_lock_within(pthread_mutex_t *mutex, int timeout_ms)
{
    const struct timespec until = deadline_on(CLOCK_REALTIME, timeout_ms);

    return pthread_mutex_timedlock(mutex, &until) == 0;
}

bool thread_lock_briefly(pthread_mutex_t *mutex)
{
    return thread_lock_within(mutex, MS_PER_S);
}

void thread_init_condition(pthread_cond_t *condition)
{
    pthread_condattr_t monotonic;

    (void)pthread_condattr_init(&monotonic);
    (void)pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    (void)pthread_cond_init(condition, &monotonic);
    (void)pthread_condattr_destroy(&monotonic);
}

struct timespec thread_deadline(int timeout_ms)
{
    return deadline_on(CLOCK_MONOTONIC, timeout_ms);
}

bool thread_wait(pthread_cond_t *condition, pthread_mutex_t *mutex, int timeout_ms)
{
    struct timespec until;

    if (timeout_ms < 0) {
        return pthread_cond_wait(condition, mutex) == 0;
    }
    until = thread_deadline(timeout_ms);
    return pthread_cond_timedwait(condition, mutex, &until) == 0;
}
