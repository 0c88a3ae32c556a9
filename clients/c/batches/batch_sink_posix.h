/* The background thread of batches: a sink of storage_sink_posix.h whose storage is the batch
 * directory. batch_access_posix.h decides which of the batches the program may read.
 *
 * The thread syncs the files and confirms the marks, so that the sink stays attached while the
 * program is busy. It waits for a node that restarts. After an error from which it cannot recover,
 * it exits with BATCH_SINK_FAILED, and the program reads the existing batches before it sees the
 * error.
 *
 * Disk space. When records arrive that would exceed `max_bytes`, the sink detaches until the
 * program has removed half of the batches. The sink stays attached while the program has no batch
 * to remove, and while it awaits an outcome, which may end a source. It also detaches when the disk
 * is full, and then retries with growing pauses as well. A batch that the program has released is
 * no reason to detach, because the program removes it as soon as the thread asks for that.
 *
 * Commit interval. While two or more batches are waiting for the program, the sink asks for at most
 * one commit a second. It returns to its own interval as soon as the program has
 * caught up. A slow program thus receives larger batches instead of more of them, and a batch that
 * is delivered again after a crash still has the same records and the same number.
 *
 * Memory: one frame of the sink, and the header of CSV records. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/byte_queue.h"
#include "clients/c/batches/lease_posix.h"
#include "clients/c/batches/storage_sink_posix.h"
#include "clients/c/batches/taken_mark_posix.h"
#include "clients/c/exactly_once/files/batch_files_posix.h"

enum {
    BATCH_EVENTS_MAX = 1000, /* If the program leaves more events unread, the oldest is dropped. */
};

enum batch_sink_state {
    BATCH_SINK_RUNNING,
    BATCH_SINK_LOCKED, /* The thread holds the lock, and waits for batch_access_resume. */
    BATCH_SINK_ENDED, /* The input has ended, and all batches are written. */
    BATCH_SINK_FAILED,
};

/* The progress that the thread publishes to the program. */
struct batch_progress {
    enum batch_sink_state state;
    /* The program may read the files up to this epoch. It starts at `after`. */
    uint64_t ready;
    /* The directory has passed the partition check, or holds a lost commit of a free partition. */
    bool is_accepted;
    uint64_t lost; /* The number of lost sources. */
    struct error loss; /* The message for the first lost source. */
    struct error reason; /* Why the thread has failed, or what the sink is waiting for. */
};

struct batch_sink {
    char *socket; /* NULL for the default path */
    char *stage;
    char *path; /* The path of the batch directory. */
    /* The program has already processed the batches up to this epoch. */
    uint64_t after;
    /* The thread waits in BATCH_SINK_LOCKED whenever it has locked the directory. */
    bool asks_after;
    bool is_after_stored; /* `after` is the result of the program's function. */
    char *names; /* The names of the sources that end the input, or NULL. */
    atomic_uint_least64_t max_bytes; /* The limit for the size of the directory. */
    uint32_t interval_ms; /* The commit interval that the program wants. */
    bool is_pipe; /* A pipe keeps its lock even while the node is gone, because it then exits. */
    struct taken_mark taken_mark; /* A pipe has no stored number, and keeps no mark. */
    struct lease lease;
    atomic_bool is_closed; /* The thread must exit. */
    atomic_bool needs_operator; /* `progress.reason` is a wait that does not end by itself. */
    atomic_uint_least64_t taken; /* The number of the latest batch that the program has taken. */
    /* The latest batch that the program has released, as in weft_batches_await_next. */
    atomic_uint_least64_t released;
    /* The thread is waiting for the removal of the batches up to this epoch. */
    atomic_uint_least64_t removal_wanted;

    /* The fields from here to `error` belong to the thread. */
    struct sink_dir dir;
    struct commit_directory files;
    struct committer committer;
    struct storage_sink stored; /* The program may read its field `received`. */
    uint64_t highest_epoch; /* The highest epoch of a file that has its final name. */
    uint64_t previous_ready; /* The value of `progress.ready` before its latest increase. */
    uint8_t *head; /* The bytes that begin the next file. */
    /* The latest measurement of the directory, plus the bytes written since. */
    struct batch_usage usage;
    bool is_at_limit; /* records would have exceeded `max_bytes` */
    bool is_disk_full; /* Writing to the directory has failed for lack of room. */
    bool was_detached; /* The sink has detached for lack of room at least once. */
    /* The length of the latest pause for a full disk. A new batch resets it to 0. */
    uint64_t full_disk_pause_ms;
    uint64_t retry_ms; /* When a sink without room attaches again in any case. */
    struct error full; /* Why the sink has no room. */
    atomic_bool holds_lock; /* The thread has locked the directory. */
    bool holds_partition; /* The attached sink has passed the partition check. */
    bool was_granted; /* The partition was granted since the directory was locked. */
    uint64_t attached_ms; /* When the sink attached, on the clock of the lease. */
    uint64_t marked_ms; /* When the sink returned its latest mark, on the same clock. */
    struct lease_probe probe;
    struct error error;

    struct status_reporter reporter;
    pthread_t thread;
    pthread_mutex_t mutex; /* Protects `lease` and the next two fields. */
    struct batch_progress progress;
    struct byte_queue events; /* Each is a struct batch_event of batch_access_posix.c. */
    int progress_fd; /* An eventfd that becomes readable when `progress` changes. */
    int resume_fd; /* An eventfd that becomes readable when the program needs the thread. */
};

/* Starts the thread, which writes to `subject->batches`. That path, the socket, the stage and
 * `o->names` are copied, and the other strings are borrowed. If `subject->directory` is NULL, the
 * reports name the batch directory. Returns NULL if memory, file descriptors or threads are
 * exhausted. With a partition or with `o->asks_after`, `o->after` must be 0. */
struct batch_sink *batch_sink_open(
        const struct status_subject *subject, const struct weft_batches_options *o);

/* Tells the thread that the program has taken the batches up to this number. */
void batch_sink_note_taken(struct batch_sink *s, uint64_t number);

/* Stops the threads, unlocks the directory and closes all descriptors. It may be called again. */
void batch_sink_stop(struct batch_sink *s);

/* Stops and frees the sink. In a forked child, it only closes the inherited
 * descriptors, because the thread may have left the memory in an inconsistent state. */
void batch_sink_close(struct batch_sink *s, bool is_child);
