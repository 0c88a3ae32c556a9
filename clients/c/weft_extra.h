/* The functions of the C library that few programs need. Many of them serve `weft send` and
 * `weft recv`. This file is a part of weft.h, whose conventions apply. */
#ifndef WEFT_H
#error "include weft.h, which includes weft_extra.h"
#endif
#ifndef WEFT_EXTRA_H
#define WEFT_EXTRA_H

/* --- other ways to open batches --- */

/* Stores the number of the last batch that the program has processed, or 0, in `after`. Returns 0,
 * or another value if it cannot, which makes the call of weft_batches_next fail. That call also
 * fails if a later batch has already been removed, even if the number is 0. */
typedef int weft_after_function(void *context, uint64_t *after);

/* Like weft_batches_open, but the program always receives the same keys, on whichever node it runs:
 * those whose XXH3-64 modulo `partitions` is `partition`. A stage has 1 to 256 partitions, and
 * waits while one of them has no program. Each partition has its own directory, which must move
 * with the program. weft_batches_next fails if the directory lacks the partition's latest commit.
 *
 * A second program for the partition waits, and takes over when the first one stops. It cannot know
 * `after` until then, so weft_batches_next calls `read_after` once the directory is locked, on the
 * caller's thread, and only then attaches the sink. If `read_after` is NULL, `after` is 0, and the
 * batch that a program was processing when it stopped is delivered again.
 *
 * `read_after` is called again after each batch, and whenever another program may have had the
 * partition. weft_batches_next fails and keeps the previous batch if its number is not stored.
 * While the node is gone, no batch is delivered, and the directory is unlocked. */
struct weft_batches *weft_batches_open_partition(const char *path, const char *stage,
        uint32_t sources, const char *directory, uint32_t partition, uint32_t partitions,
        weft_after_function *read_after, void *context);

/* Like weft_batches_open and weft_batches_open_partition, but with a commit interval of up to one
 * hour. An interval of 0 selects their default of 7 ms. A stage uses the longest interval of its
 * sinks. Batches come sooner when a source ends or its node is short of memory, and up to a second
 * apart while a program of the stage has two or more batches waiting. */
struct weft_batches *weft_batches_open_every(const char *path, const char *stage, uint32_t sources,
        const char *directory, uint64_t after, uint32_t interval_ms);
struct weft_batches *weft_batches_open_partition_every(const char *path, const char *stage,
        uint32_t sources, const char *directory, uint32_t partition, uint32_t partitions,
        weft_after_function *read_after, void *context, uint32_t interval_ms);

/* These fields have the meanings of the arguments above. Set those that you do not need to 0. */
struct weft_job_options {
    uint64_t after; /* Used only without partitions. */
    uint32_t partition;
    uint32_t partitions; /* 0 if the stage has no partitions. */
    weft_after_function *read_after; /* Used only with partitions. */
    void *context;
    uint32_t interval_ms;
    /* The library never calls this function. */
    void (*warn)(void *context, const char *message);
};

/* Opens the batches of a job that names its sources. `sources` lists up to 256 names of
 * weft_source_open_named, separated by commas, such as "east-0412,west-0412". The input ends when
 * all of them have finished, even if that was before this call, so every job needs new names. Other
 * sources neither count nor delay the end, and those with a name wait until the job has ended.
 * weft_batches_next fails if the list is invalid or, after the last batch, if a listed source has
 * ended incomplete. `options` may be NULL. */
struct weft_batches *weft_batches_open_job(const char *path, const char *stage, const char *sources,
        const char *directory, const struct weft_job_options *options);

/* --- sinks that store their pending records themselves --- */

/* Opens a sink for a program that implements exactly-once delivery itself, as weft_batches_open
 * does. The program must store its records durably before it returns from WEFT_MARK, and may use
 * them after WEFT_COMMITTED. After WEFT_LEFT_OUT it must open a new sink. */
struct weft_sink *weft_sink_open_committing(const char *path, const char *stage, uint32_t sources);

/* Opens a committing sink for a program that was restarted before its sources had ended. `since` is
 * the latest epoch that was decided before the program's first start, as reported by `decided` in
 * the answer to the request "outcome" (docs/internals/requests.md). Named sources that have ended
 * since that epoch count towards `sources`. */
struct weft_sink *weft_sink_open_since(
        const char *path, const char *stage, uint32_t sources, uint64_t since);

/* Pass this as `since` if the program has no earlier run to resume. Only sources that end after the
 * sink is opened then count towards `sources`. */
#define WEFT_NO_EPOCH ((uint64_t)-1)

/* --- requests in JSON --- */

/* Returns the path of the node's socket, or NULL if the configuration cannot be read. A handle that
 * was opened without a path finds it now, and no longer reads the environment for each request. */
const char *weft_node_path(struct weft_node *node);

/* Like weft_node_begin for a request with one answer, but faster for simple requests, which share a
 * connection. The descriptor may change, so call weft_node_poll after each WEFT_AGAIN. */
int weft_node_ask(struct weft_node *node, const char *request);

/* These two work like weft_node_list_members and weft_node_take_checkpoint, but return the answer
 * as weft_node_call does. The outcome of an aborted checkpoint is an answer too, and not an
 * error. */
const char *weft_node_members(struct weft_node *node, uint32_t wait);
const char *weft_node_checkpoint(struct weft_node *node);

/* --- further functions, which `weft send` and `weft recv` need --- */

/* How records are encoded (docs/internals/local.md). weft_source_open uses WEFT_KEYED, and
 * weft_sink_open WEFT_WHOLE. */
enum weft_format {
    WEFT_WHOLE = 1, /* the record is its key */
    WEFT_KEYED = 2, /* the key is a part of the record */
    WEFT_LAMINAR = 3, /* LaminarDB's records, in the stage `laminar` */
    WEFT_HASHED = 4 /* the record carries the XXH3-64 of a separate key */
};

/* Like the other open functions, but with a choice of format. */
struct weft_source *weft_source_open_as(
        const char *path, const char *stage, uint32_t sinks, enum weft_format format);
struct weft_sink *weft_sink_open_as(const char *path, const char *stage, uint32_t sources,
        enum weft_format format, int is_committing);

/* Like the open functions, but on a connected socket, which the source or sink then owns. */
struct weft_source *weft_source_attach(
        int fd, const char *stage, uint32_t sinks, enum weft_format format);
struct weft_sink *weft_sink_attach(
        int fd, const char *stage, uint32_t sources, enum weft_format format, int is_committing);
struct weft_sink *weft_sink_attach_workers(
        int fd, const char *stage, uint32_t sources, uint32_t workers);
struct weft_sink *weft_sink_attach_since(
        int fd, const char *stage, uint32_t sources, enum weft_format format, uint64_t since);

/* Attaches a committing sink with the format WEFT_WHOLE that shares the node's keys with other such
 * sinks. `number` is the sink's number before it was left out, or 0. `ended` is the number of its
 * sources that had ended when it detached, as reported by the request `status`. */
struct weft_sink *weft_sink_attach_shared(int fd, const char *stage, uint32_t sources,
        uint32_t number, uint64_t since, uint32_t ended);

/* Like weft_source_attach, for a source with a name. `name` may be NULL. */
struct weft_source *weft_source_attach_named(
        int fd, const char *stage, uint32_t sinks, enum weft_format format, const char *name);

/* Sets the CSV header, which sinks receive as the event WEFT_HEADER and not as a record. Call this
 * when the source is ready, before the first record. A header above 64 KiB fails the source. */
void weft_source_set_header(struct weft_source *source, const void *header, size_t size);

/* Returns the hash by which nodes assign a key to a sink or partition, which is its XXH3-64. */
uint64_t weft_hash(const void *key, size_t size);

/* These two send a record in the format WEFT_HASHED or WEFT_LAMINAR. */
int weft_source_send_hashed(
        struct weft_source *source, const void *record, size_t size, uint64_t hash);
int weft_source_send_laminar(
        struct weft_source *source, const void *record, size_t size, uint64_t peer, uint32_t vnode);

/* Returns the maximum size of a record: 16 MiB, unless a node of the stage accepts less. The value
 * is final once the source has started. */
size_t weft_source_record_max(const struct weft_source *source);

/* True if a record can be sent without waiting. */
int weft_source_is_ready(const struct weft_source *source);

/* Fails the source, for a reason that its sinks report. weft_source_advance returns WEFT_ERROR when
 * the node has answered with WEFT_CONFIRMED, or has exited. */
void weft_source_fail(struct weft_source *source, const char *reason);

/* An alternative to weft_sink_next that returns many encoded records at once, without validating
 * them. They are valid until the next call of this function. */
int weft_sink_take(struct weft_sink *sink, const void **records, size_t *size);

/* Acknowledges records from weft_sink_take. `records` and `size` are the number and the encoded
 * size of all records since the beginning. The node is told after at most 256 KiB, or by
 * weft_sink_flush, which a program must call before it sleeps. */
void weft_sink_acknowledge(struct weft_sink *sink, uint64_t records, uint64_t size);
void weft_sink_flush(struct weft_sink *sink);

#include "weft_new_batches.h"
#include "weft_new_group.h"
#include "weft_new_peers.h"
#include "weft_new_sink.h"
#include "weft_new_source.h"
#include "weft_new_storage.h"

#endif
