/* Threads that the library starts in a program. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

/* The thread gets no signals: they are for those of the program. */
bool thread_start(pthread_t *thread, void *(*run)(void *), void *context);
