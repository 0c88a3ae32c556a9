/* Threads that the library starts in a program. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

/* Starts a thread with all signals blocked, because signals are meant for the program's own
 * threads. */
bool thread_start(pthread_t *thread, void *(*run)(void *), void *context);
