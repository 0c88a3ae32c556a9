/* Threads that depend on neither the signals nor the limits of the program that contains them. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

/* Starts a thread with all signals blocked, because signals are meant for the program's own
 * threads. Its stack has at least 1 MiB, which neither musl nor `ulimit -s` guarantees. */
bool thread_start(pthread_t *thread, void *(*run)(void *), void *context);
