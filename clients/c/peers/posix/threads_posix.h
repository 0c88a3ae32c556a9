/* Thread-local storage for the state that each handle keeps about a thread (struct peer_thread).
 *
 * Each thread that sends has an array, which is freed when the thread ends. A handle uses the same
 * index in all of these arrays. Any number of threads can therefore share a handle, and no thread
 * inherits the state of an earlier one, although its pthread_t may be the same. An array is only as
 * long as the largest number of handles that the process has had open at the same time. */
#pragma once

#include "clients/c/peers/posix/siblings_posix.h"

/* Returns the calling thread's entry for the handle, or NULL if there is no memory for it. The
 * entry may move when the thread calls this function for another handle. */
struct peer_thread *threads_entry(const struct sibling *handle);

/* Prepares the process for threads_entry(). Returns false if it lacks a thread-specific key. */
bool threads_init(void);
