/* A thread with a committing sink, which writes the directory of batches.
 *
 *   attach ──► records, marks ──► end of the input ──► ENDED
 *     ▲              │
 *     ├── the node has ended, or has left out the sink
 *     └── wait ◄── detach ◄── no room
 *
 * The thread syncs the files and returns the marks, so that its sink stays while the program
 * is busy. It waits for a node that restarts. What it cannot repair ends it: FAILED. The
 * program reads the batches that are there before it learns of that.
 *
 * Room. When records arrive that would exceed `max_bytes`, the sink detaches until the program
 * has removed half of the batches; without credit its marks would be late. The sources send
 * the uncommitted records again. The sink stays while the program has no batch to remove, and
 * while it waits for an outcome, with which a source may end. On a full disk it detaches too,
 * and also tries again after growing pauses.
 *
 * Memory: one frame of the sink, and the header of CSV records. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "clients/c/committer_posix.h"
#include "clients/c/files/batch_files_posix.h"

enum batch_sink_state {
    BATCH_SINK_RUNNING,
    BATCH_SINK_ENDED, /* no batch follows the last one */
    BATCH_SINK_FAILED,
};

/* What the program may know. */
struct batch_news {
    enum batch_sink_state state;
    /* the epoch up to which the program may read files, or `after` */
    uint64_t ready;
    uint64_t lost; /* sources */
    struct error loss; /* the first of them */
    struct error reason; /* of the failure, or what the sink waits for */
};

struct batch_sink {
    char *socket; /* NULL = the default path */
    char *stage;
    char *path; /* of the directory */
    uint64_t after;
    uint32_t sources; /* after which the input ends; 0 = never */
    atomic_uint_least64_t max_bytes; /* of the directory */

    /* The thread's. */
    uint32_t ended; /* sources without a name, when the sink last detached */
    struct sink_dir dir;
    struct commit_directory files;
    struct committer committer;
    struct weft_sink *sink; /* NULL = none is attached */
    int node_fd; /* its socket */
    uint64_t records; /* that the present sink has written */
    uint64_t bytes;
    uint64_t highest; /* epoch of a file with its final name */
    char *header; /* of CSV records; NULL = none yet */
    uint8_t *head; /* the first bytes of a file with that header */
    uint8_t blank[BATCH_HEAD_BYTES]; /* the same without one */
    bool has_mixed; /* a file has records with different columns */
    /* at the latest look, with the bytes written since */
    struct batch_usage usage;
    bool is_at_limit; /* records would have exceeded `max_bytes` */
    bool was_detached; /* for lack of room, at any time */
    /* the latest pause for a full disk; 0 = none since a batch */
    uint64_t full_ms;
    struct client status; /* why the sink is detached */
    struct error error;

    pthread_t thread;
    pthread_mutex_t mutex; /* for: */
    struct batch_news news;
    int news_fd; /* an eventfd: readable after each change of the news */
    int close_fd; /* the same when the thread has to end */
};

/* The texts are copied; `socket` may be NULL. NULL if there is no memory or no thread. */
struct batch_sink *batch_sink_open(
        const char *socket, const char *stage, uint32_t sources, const char *path, uint64_t after);

/* Ends the thread, and closes its sink. In a child of the process it only closes the copies
 * of files and sockets: the memory is as the thread has left it. */
void batch_sink_close(struct batch_sink *s, bool is_child);

/* The program has counted the last batch: the next one with this directory begins a new run.
 * 0, or an error. */
int batch_sink_end(struct batch_sink *s, struct error *err);

/* Copies the news, and makes `news_fd` unreadable until they change. */
void batch_sink_read(struct batch_sink *s, struct batch_news *news);
