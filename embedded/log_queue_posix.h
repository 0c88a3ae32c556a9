/* The queue through which an embedded node passes its log to the program.
 *
 * The queue has a thread of its own, so a log function that blocks delays neither the node nor a
 * thread of the program. While LOG_QUEUE_MAX messages wait, further ones are dropped, and the next
 * message reports their number.
 *
 *     log_queue_init, log_queue_start, log_queue_end, log_queue_close */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "embedded/weft_embedded.h"
#include "node/daemon/log_posix.h"

enum {
    LOG_QUEUE_MAX = 1024,
};

struct log_queue {
    pthread_t thread;
    bool has_thread;

    /* The function runs under this mutex, so that log_queue_silence can wait for its call. */
    pthread_mutex_t function_mutex;
    atomic_bool is_silenced; /* It is set without that mutex, which a busy thread rarely yields. */
    weft_log_function *function;
    void *context;
    struct log standard_error; /* Receives the messages if there is no function. */

    pthread_mutex_t mutex; /* Protects the remaining fields. */
    pthread_cond_t changed;
    struct log_queue_entry *entries;
    size_t count;
    uint64_t pushed;
    uint64_t passed;
    bool is_ending;
};

/* `function` may be NULL. */
void log_queue_init(struct log_queue *q, weft_log_function *function, void *context);
void log_queue_close(struct log_queue *q);

/* Starts the thread, and diverts the log to the queue. Returns false if the system refuses a
 * thread. */
bool log_queue_start(struct log_queue *q, struct log *log);

/* Waits until the messages so far have been passed on. */
void log_queue_flush(struct log_queue *q);

/* Waits for a call of the function that is in progress, and prevents further calls. */
void log_queue_silence(struct log_queue *q);

/* Passes on the remaining messages, and ends the thread if it has been started. */
void log_queue_end(struct log_queue *q);
