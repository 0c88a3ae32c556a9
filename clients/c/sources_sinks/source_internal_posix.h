/* What the files of a source have in common. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "clients/c/packer.h"
#include "clients/c/sharing_posix.h"
#include "clients/c/sources_sinks/rejections.h"
#include "clients/c/sources_sinks/source_status_posix.h"
#include "clients/c/sources_sinks/source_state.h"
#include "clients/c/stream_posix.h"

/* The thread that sends the records that a program has left in a source after LINGER_MS, because
 * the program may be busy elsewhere by then. It starts with the first record that is left unsent.
 * The source's functions hold the lock, so the thread runs only between their calls.
 *
 * After a fork, the child has a copy without the thread, and must not use it. */
struct linger {
    pthread_mutex_t mutex; /* recursive */
    pthread_cond_t changed;
    pthread_t thread;
    /* There are records to send. This is also read without the lock. */
    atomic_bool is_due;
    bool is_closing;
};

struct weft_source {
    struct stream stream;
    struct linger linger;
    pthread_mutex_t *lock; /* The mutex of `linger`, or NULL until its thread has started. */
    struct sharing sharing;
    struct source_status status;
    bool is_listed; /* The exit awaits the records of this source. */
    struct weft_source *next; /* The next of those sources. */
    pthread_t opener;
    unsigned calls; /* The program's calls that are in progress. */
    int latest_result; /* The result of the latest call. */
    unsigned options; /* A set of enum weft_source_option. */
    enum weft_format format;
    struct packer packer;
    struct source_state state;
    bool has_described_commits; /* The reason for the failure says how much is committed. */
    uint32_t own_separator; /* The program has split its input at this separator. */
    bool is_direct; /* All records go to one node. */
    bool is_hurried;
    bool is_abandoned; /* See weft_source_abandon. */
    uint64_t abandoned_records;
    bool has_lingered; /* WEFT_SOURCE_BACKGROUND: the thread has sent since source_advance. */
    bool wants_own_marks; /* The event function ignores epochs that commit nothing of the source. */
    struct rejections rejections;
};

static inline void source_lock(const struct weft_source *s)
{
    if (s->lock != NULL) {
        (void)pthread_mutex_lock(s->lock);
    }
}

static inline void source_unlock(const struct weft_source *s)
{
    if (s->lock != NULL) {
        (void)pthread_mutex_unlock(s->lock);
    }
}

/* Starts the thread, which must not be running. Returns true with the lock held, or false. */
bool source_start_thread(struct weft_source *s);

/* --- functions that need the lock --- */

/* Schedules a delayed flush, or flushes at once if no thread can be started. */
void source_schedule_flush(struct weft_source *s);

/* Handles the frames that have arrived. There must be no open frame. */
void source_receive(struct weft_source *s);

/* Queues the open frame, followed by the control frames that are due. */
void source_close_frame(struct weft_source *s);

/* Sends and receives as much as possible without blocking. Returns the same as stream_result. */
int source_advance(struct weft_source *s);

int source_wait_for_commit(struct weft_source *s);
