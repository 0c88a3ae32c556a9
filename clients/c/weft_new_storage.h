/* --- storage: exactly-once sinks that keep their batches in a database --- */

/* weft_batches_open keeps batches in a directory. A program can keep them in its database instead,
 * as the PostgreSQL workers of the Python library do, by supplying the functions below. The library
 * then checks the cluster's history, attaches the sink, attaches it again whenever that is needed,
 * and reports to the node. The input never ends. All workers of a stage share one database.
 *
 *     ┌─► prepare ─► read_latest ─► begin ─► settle ─► write, on_event and settle ─┐
 *     └──────────────────────────────── attach again ──────────────────────────────┘ */
struct weft_storage;

/* The latest commit that has added a batch. All fields are 0 if there is none. */
struct weft_latest {
    uint64_t epoch;
    uint64_t checkpoint;
    uint64_t highest_epoch; /* The epoch of a later batch whose checkpoint is unknown, or 0. */
};

/* Identifies a database to the cluster (docs/internals/commits.md#destinations). */
struct weft_destination {
    uint64_t id; /* A random number from 1 to 2^52 - 1 that is stored in the database. */
    uint64_t location; /* A hash of the database's address. */
};

/* Each function that returns int returns WEFT_OK to continue. WEFT_END and WEFT_ERROR detach the
 * sink without confirming a mark, and become the result of weft_storage_run. */
struct weft_storage_functions {
    /* Begins an attempt to attach. The sources send uncommitted records again, so the storage must
     * discard those that it has not marked, and treat those that it has marked as unsettled. */
    int (*prepare)(void *context);
    int (*read_latest)(void *context, struct weft_latest *latest);
    /* The cluster has the latest commit, so the sink is about to attach. */
    int (*begin)(void *context, struct weft_destination *destination);
    /* Turns the unsettled records of all workers into batches or deletes them, according to
     * weft_storage_ask. It is called often, so it should do so only after `begin` and at intervals.
     * It may set the time in which it must be called again. */
    int (*settle)(void *context, int *timeout_ms);
    /* Adds records in the format WEFT_WHOLE, or returns WEFT_AGAIN if the storage is full. */
    int (*write)(void *context, const void *records, size_t size);
    /* At WEFT_MARK, the storage must durably store its records with the mark's epoch and
     * checkpoint. They become a batch at WEFT_COMMITTED, and belong to the next mark after
     * WEFT_ABORTED. For WEFT_WAITING, `records` is 1 if only an operator can end the wait. */
    weft_event_function *on_event;
    /* Returns why the storage is full, or NULL if it has room again. After WEFT_AGAIN, the sink
     * stays detached until then, and the node shows the reason. */
    const char *(*explain_full)(void *context);
    /* Waits as poll() does. `what.fd` may be -1, and the function may return early. The library
     * waits nowhere else, so this is where a program stops the sink or lets other tasks run. */
    int (*wait)(void *context, struct weft_poll what, int timeout_ms);
};

/* `interval_ms` is the commit interval, or 0 for one second. The functions are copied. */
struct weft_storage *weft_storage_open(const char *path, const char *stage, uint32_t interval_ms,
        const struct weft_storage_functions *functions, void *context);

/* Frees the storage, which must not be running except in the parent of a forked child. */
void weft_storage_close(struct weft_storage *storage);
const char *weft_storage_error(const struct weft_storage *storage);

/* Runs the sink on the caller's thread until a function stops it or the cluster refuses it. errno
 * is ESTALE if the cluster lacks the latest commit. Calling it again begins with `prepare`. */
int weft_storage_run(struct weft_storage *storage);

struct weft_verdict {
    enum weft_event_type outcome; /* WEFT_COMMITTED, WEFT_ABORTED or WEFT_UNKNOWN */
    int is_forgotten; /* The outcome is unknown because it is too old for the node's log. */
    int can_commit; /* The node has a data directory. Otherwise `decided` is 0. */
    uint64_t decided; /* The latest epoch whose outcome the node knows. */
    uint64_t history; /* The id of the cluster's history, or 0 if it has none yet. */
};

/* Asks the node for the outcome of a checkpoint. Only the functions above, except `wait`, may call
 * it. Returns WEFT_AGAIN if no node has answered in time. Asking for the epoch after `decided`
 * makes the cluster decide that epoch. Never ask for a later one. */
int weft_storage_ask(struct weft_storage *storage, uint64_t epoch, uint64_t checkpoint,
        int timeout_ms, struct weft_verdict *verdict);

/* A thread of the library reports to the node once the sink has attached, or the program has failed
 * or finished a batch (docs/internals/local.md#reports). Any thread may call the following
 * functions, even while the sink is running. */

#define WEFT_NO_BACKLOG ((uint64_t)-1)

struct weft_report {
    const char *name; /* The name of the database, without a password. */
    uint64_t worker; /* A random number below 2^52 that identifies this process. */
    uint64_t destination; /* The database's id, or 0 if it is not known yet. */
    uint64_t batches; /* The unprocessed batches, or WEFT_NO_BACKLOG if they cannot be counted. */
    uint64_t bytes;
    uint64_t oldest_ms;
    const char *fields; /* A JSON object of less than 4 KiB with further fields, or NULL. */
};

/* Sets the contents of the following reports. Call this at least once before weft_storage_run. */
void weft_storage_report(struct weft_storage *storage, const struct weft_report *report);

/* Returns the number of records that this sink has committed. */
uint64_t weft_storage_records(struct weft_storage *storage);

/* A worker that finds a backlog repeats its predecessor's error until it has called this. */
void weft_storage_finish_batch(struct weft_storage *storage);

enum {
    WEFT_FATAL = 0, /* The activity of the error that ends the program. Only the first counts. */
    WEFT_ACTIVITIES = 19
};

/* Counts a failure of one of the program's activities, which it numbers from 1. Unless `message` is
 * NULL, it is reported until `delay_ms` after weft_storage_end_failures. `fault` may be NULL. */
void weft_storage_add_failure(
        struct weft_storage *storage, unsigned activity, const char *message, const char *fault);
void weft_storage_end_failures(struct weft_storage *storage, unsigned activity, uint32_t delay_ms);

/* Returns WEFT_OK if the node knows of all failures. Otherwise it hastens the next report, and
 * returns WEFT_AGAIN. */
int weft_storage_flush_failures(struct weft_storage *storage);

/* Sends the last report, for which it waits at most half a second. `is_final` means that the
 * program is stopping on purpose. */
void weft_storage_stop_reports(struct weft_storage *storage, int is_final);
