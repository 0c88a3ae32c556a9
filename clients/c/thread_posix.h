/* Threads that the library starts in a program, and their timed waits. */
#pragma once

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

#include "base/thread_start_posix.h"

enum {
    LINGER_MS = 2, /* A thread sends the records that a program has left unsent for this long. */
};

/* `type` is a type of pthread_mutexattr_settype. */
void thread_init_mutex(pthread_mutex_t *mutex, int type);

/* Returns false if the mutex has stayed locked until the timeout. */
bool thread_lock_within(pthread_mutex_t *mutex, int timeout_ms);

/* Waits for the mutex for at most a second, so that no thread can prevent the process's exit. */
bool thread_lock_briefly(pthread_mutex_t *mutex);

/* Initializes a condition variable whose timed waits use the monotonic clock. */
void thread_init_condition(pthread_cond_t *condition);

/* Returns the deadline for such a wait, if it begins now. */
struct timespec thread_deadline(int timeout_ms);

/* Waits for such a condition, and returns false after the timeout. -1 means no timeout. */
bool thread_wait(pthread_cond_t *condition, pthread_mutex_t *mutex, int timeout_ms);
