/* A spool directory, whose files are sent exactly once and then removed: `weft send --from DIR`.
 *
 * This adaptor decides which file is ready, and hands it to the core in spool_queue.h, which
 * renames and removes the files and recovers after a crash.
 *
 * The directory is polled, and the regular files of each listing are taken in the order of their
 * names. A producer should write a file under a hidden or temporary name and then rename it. As a
 * safeguard, a file that is still being written is passed over until it is complete, and a file
 * that changes after it was taken is renamed to .kept-… instead of being removed. A file whose
 * writers cannot be detected is removed only after a day.
 *
 * If the path stops leading to the open directory, that directory is listed one last time. A
 * follower then moves to the directory at the path, but only after every taken file is committed,
 * so that the files in flight are never spread over two directories.
 *
 * Functions return 0, or a negative code with a message, unless they say otherwise. */
#pragma once

#include <stdatomic.h>

#include "connectors/spool/spool_listing_posix.h"
#include "connectors/spool/spool_queue.h"

/* Decides when the directory is listed again. A zeroed schedule is due at once. Times are
 * monotonic. */
struct spool_schedule {
    struct file_status status; /* The directory's status at the latest listing. */
    uint64_t earliest_ms; /* No listing is due before this time. */
    /* A listing is due at this time, even without a change. */
    uint64_t latest_ms;
    uint64_t pause_ms;
};

struct spool {
    const char *path; /* borrowed */
    int fd; /* the directory, which is locked */
    struct directory directory; /* The operations on `fd`. The owner may wrap them. */
    int lock_fd; /* A lock file, or -1 if none is needed. */
    int watch_fd; /* The result of spool_listing_watch, or -1. */
    int wake_fd; /* an eventfd, readable after spool_wake */
    char source[SHUFFLE_STAGE_MAX + 1]; /* the source's name */
    bool has_own_name; /* the directory stores the source's name */
    bool was_created; /* spool_open created the directory */
    struct error lock_failure; /* why the directory is not locked, or "" */

    /* The owner sets these after spool_open, and also `include` and `terminator` of `listing`. */
    /* A pipe writes the files, so they are complete and announced by spool_wake. */
    bool is_pipe_output;
    struct spool_report report;

    /* These are shared between threads. */
    atomic_bool is_followed; /* more files may arrive */
    atomic_bool has_failed; /* the writer has failed, and has reported why */
    atomic_bool is_interrupted; /* the command has received a signal */

    /* Files that are waiting. */
    struct spool_listing listing;
    size_t cursor; /* the next entry of the listing to try */
    struct spool_schedule schedule;
    bool is_detached; /* `path` no longer leads to `fd` */
    struct error obstacle; /* why the new directory cannot be used, or "" */
    bool is_exhausted; /* no file is left to take, and none will arrive */

    /* Files that are taken. The owner tells the queue what it has read and what is committed. */
    struct spool_queue queue;
    uint64_t held_due_ms; /* When the held files are checked next. */
    int opened_fd; /* The file that spool_next is about to return. */
};

/* The value of a spool that is not open. spool_close accepts it. */
#define SPOOL_CLOSED ((struct spool){.fd = -1, .lock_fd = -1, .watch_fd = -1, .wake_fd = -1})

/* Creates the directory if it is missing. `name` is the source's name; if it is NULL, the
 * directory stores a random one. An open spool must not be moved in memory. */
int spool_open(struct spool *s, const char *path, const char *name, struct error *err);
void spool_close(struct spool *s);

/* Makes the spool wait for the files that other programs will deliver. */
void spool_follow(struct spool *s);

/* Switches to the name that the directory stores, and stores a random one if there is none. */
int spool_load_source(struct spool *s, struct error *err);

/* Resumes after `committed` records. The caller must skip the first `*skip` records it reads. */
int spool_begin(struct spool *s, uint64_t committed, uint64_t *skip, struct error *err);

/* Takes the next file. Returns 1 and a descriptor that the caller closes, or 0 if no file is
 * ready. In that case the input has ended if `is_exhausted` is set. Otherwise, call again after
 * spool_wait_ms or when `wake_fd` is readable. */
int spool_next(struct spool *s, int *fd, struct error *err);

/* Shortens a poll timeout (-1 = none) to the time until spool_next should be called again. */
int spool_wait_ms(const struct spool *s, int timeout_ms);

/* The source has ended. If the directory stores the source's name, this removes it, so that the
 * next command counts as another source. */
void spool_end_source(struct spool *s);

/* Call this after the end of the input. Fails if a file that should have been sent was not. */
int spool_check_all_sent(const struct spool *s, struct error *err);

/* Returns the total size of the files. Another thread may call this for the spool of a pipe. */
uint64_t spool_bytes(const struct spool *s);

/* Reports that no more files will arrive. `is_success` is false if their writer has failed. Another
 * thread may call this. */
void spool_finish(struct spool *s, bool is_success);

/* Tells the sender at once that a file has been added. Another thread may call this. */
void spool_wake(const struct spool *s);

/* Makes `wake_fd` unreadable again. */
void spool_clear_wake(const struct spool *s);
