#include "embedded/log_queue_posix.h"

#include <stdlib.h>

#include "base/thread_start_posix.h"

struct log_queue_entry {
    struct log_repeat message;
    uint64_t dropped; /* The number of messages before this one that found the queue full. */
};

void log_queue_init(struct log_queue *q, weft_log_function *function, void *context)
{
    *q = (struct log_queue){.function = function, .context = context};
    (void)pthread_mutex_init(&q->function_mutex, NULL);
    (void)pthread_mutex_init(&q->mutex, NULL);
    (void)pthread_cond_init(&q->changed, NULL);
}

void log_queue_close(struct log_queue *q)
{
    (void)pthread_mutex_destroy(&q->function_mutex);
    (void)pthread_mutex_destroy(&q->mutex);
    (void)pthread_cond_destroy(&q->changed);
    free(q->entries);
}

static bool push(void *owner, const struct log_repeat *message, uint64_t dropped)
{
    struct log_queue *q = owner;
    struct log_queue_entry *grown = NULL;

    (void)pthread_mutex_lock(&q->mutex);
    if (q->count < LOG_QUEUE_MAX) {
        grown = realloc(q->entries, (q->count + 1) * sizeof(*grown));
    }
    if (grown != NULL) {
        q->entries = grown;
        q->entries[q->count++] = (struct log_queue_entry){*message, dropped};
        q->pushed++;
        (void)pthread_cond_broadcast(&q->changed);
    }
    (void)pthread_mutex_unlock(&q->mutex);
    return grown != NULL;
}

static void pass_on(struct log_queue *q, const struct log_queue_entry *entry)
{
    static const enum weft_log_level levels[] = {
            [LOG_DEBUG] = WEFT_LOG_DEBUG,
            [LOG_INFO] = WEFT_LOG_INFO,
            [LOG_WARN] = WEFT_LOG_WARN,
            [LOG_ERROR] = WEFT_LOG_ERROR,
    };
    char text[LOG_TEXT_BYTES];

    (void)pthread_mutex_lock(&q->function_mutex);
    if (q->function != NULL && !q->is_silenced) {
        q->function(q->context, levels[entry->message.level],
                log_text(&entry->message, entry->dropped, text));
    } else {
        log_write_diverted(&q->standard_error, &entry->message, entry->dropped);
    }
    (void)pthread_mutex_unlock(&q->function_mutex);
}

/* The caller holds the mutex, which is released meanwhile. */
static void pass_on_all(struct log_queue *q)
{
    struct log_queue_entry *entries = q->entries;
    size_t count = q->count;

    q->entries = NULL;
    q->count = 0;
    (void)pthread_mutex_unlock(&q->mutex);
    for (size_t i = 0; i < count; i++) {
        pass_on(q, &entries[i]);
    }
    free(entries);
    (void)pthread_mutex_lock(&q->mutex);
    q->passed += count;
    (void)pthread_cond_broadcast(&q->changed);
}

static void *run_thread(void *context)
{
    struct log_queue *q = context;

    (void)pthread_mutex_lock(&q->mutex);
    while (q->count > 0 || !q->is_ending) {
        if (q->count > 0) {
            pass_on_all(q);
        } else {
            (void)pthread_cond_wait(&q->changed, &q->mutex);
        }
    }
    (void)pthread_mutex_unlock(&q->mutex);
    return NULL;
}

bool log_queue_start(struct log_queue *q, struct log *log)
{
    q->standard_error = *log;
    q->has_thread = thread_start(&q->thread, run_thread, q);
    if (!q->has_thread) {
        return false;
    }
    log->divert = push;
    log->owner = q;
    return true;
}

void log_queue_flush(struct log_queue *q)
{
    uint64_t pushed;

    (void)pthread_mutex_lock(&q->mutex);
    pushed = q->pushed;
    while (q->passed < pushed) {
        (void)pthread_cond_wait(&q->changed, &q->mutex);
    }
    (void)pthread_mutex_unlock(&q->mutex);
}

void log_queue_silence(struct log_queue *q)
{
    q->is_silenced = true;
    (void)pthread_mutex_lock(&q->function_mutex);
    (void)pthread_mutex_unlock(&q->function_mutex);
}

void log_queue_end(struct log_queue *q)
{
    if (!q->has_thread) {
        return;
    }
    (void)pthread_mutex_lock(&q->mutex);
    q->is_ending = true;
    (void)pthread_cond_broadcast(&q->changed);
    (void)pthread_mutex_unlock(&q->mutex);
    (void)pthread_join(q->thread, NULL);
}
