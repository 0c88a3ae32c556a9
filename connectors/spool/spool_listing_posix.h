/* A sorted snapshot of a spool directory, which records why each entry cannot be sent yet.
 *
 * One listing serves all the files in it. A refresh carries over what is known about each name:
 * how long the file has been unchanged, and what has been reported about it.
 *
 * A file is complete when no program has it open for writing, which a read lease reveals. Leases
 * are available only to the file's owner and to root, and say nothing about other hosts, so they
 * are trusted only if the file itself, not a link to it, is on a local file system. Otherwise,
 * a file is complete once its size and modification time have stayed the same for
 * SPOOL_SETTLE_MS. That time is measured on our monotonic clock, so the clock of a file server
 * does not matter, and it runs for all files of a listing at once. An empty file is the exception:
 * `job > file` may write nothing for a long time, so the file must be a day old.
 *
 * A file that ends inside a record may be a stalled upload, so it must stay the same for
 * SPOOL_UNTERMINATED_MS, unless it has arrived by a rename. inotify reports local renames. For
 * other files, a rename is assumed if the ctime is later than the mtime when the file is first
 * seen, and the directory was modified at that ctime or later. */
#pragma once

#include "base/files/directory.h"

enum {
    SPOOL_SETTLE_MS = 5000,
    SPOOL_UNTERMINATED_MS = 60000,
};

enum spool_state {
    SPOOL_READY, /* no obstacle is known */
    SPOOL_GONE, /* it was taken, or has disappeared */
    /* Files that probably become ready soon. */
    SPOOL_JUST_CREATED, /* it is empty, and its writer may be about to open it */
    SPOOL_SETTLING, /* it has not been observed for SPOOL_SETTLE_MS yet */
    SPOOL_UNTERMINATED, /* It ends inside a record, and may be incomplete. */
    /* Files that should be sent, but cannot be. */
    SPOOL_BEING_WRITTEN,
    SPOOL_UNREADABLE,
    SPOOL_UNMOVABLE,
    /* Entries that are ignored. */
    SPOOL_EMPTY, /* it may have a writer that cannot be detected */
    SPOOL_HIDDEN,
    SPOOL_TEMPORARY,
    SPOOL_NOT_INCLUDED,
    SPOOL_SUBDIRECTORY,
    SPOOL_NOT_REGULAR,
};

enum {
    SPOOL_STATES = SPOOL_NOT_REGULAR + 1
};

/* What a file lease reveals about the writers of a file. */
enum spool_leases {
    SPOOL_LEASES_COMPLETE, /* The file system is known to be local, so it reveals all writers. */
    SPOOL_LEASES_PARTIAL, /* Any other may be shared, and a lease misses remote writers. */
    SPOOL_LEASES_USELESS, /* NFS and SMB refuse a lease even if there is no writer. */
};

/* How a file got its name. */
enum spool_arrival {
    SPOOL_ARRIVAL_UNKNOWN,
    SPOOL_ARRIVAL_RENAMED, /* It was renamed, and has not been modified since. */
    SPOOL_ARRIVAL_IN_PLACE, /* It was created or modified under this name. */
};

struct spool_entry {
    char *name;
    enum spool_state state;
    enum spool_arrival arrival;
    int error; /* the errno of SPOOL_UNREADABLE and SPOOL_UNMOVABLE */
    struct file_status status;
    uint64_t appeared_ms; /* when the name was first listed */
    uint64_t stable_ms; /* When this size and modification time were first seen, or 0. */
    uint16_t reported; /* one bit for each state that has been reported */
    bool has_changed; /* The file has been modified since it was first seen. */
    bool is_initial; /* it was in the first listing */
};

struct spool_listing {
    /* The caller sets these five. */
    const char *include; /* A shell pattern that selects files, or NULL for all files. */
    uint8_t terminator; /* The byte that ends a record. */
    bool is_trusted; /* every file is known to be complete */
    bool is_followed; /* the command keeps running, so waiting is cheap */
    /* The directory's mtime. Before the first refresh, it must predate the spool's own changes. */
    uint64_t directory_modified_ns;

    struct spool_entry *entries; /* sorted by name */
    size_t count;
    uint64_t listed_ms; /* When the latest refresh began, or 0 before the first. */
};

/* Returns an inotify descriptor that reports how files arrive in the directory, or -1 if the system
 * does not provide one. The caller closes it. */
int spool_listing_watch(const char *path);

/* Lists the directory again, leaving out the spool's own files. `watch` is the result of
 * spool_listing_watch, or -1. Returns false and sets errno on failure. */
bool spool_listing_refresh(struct spool_listing *l, int directory, int watch);

/* Checks that a SPOOL_READY entry is readable and complete. Returns the open file, or -1 after
 * changing the entry's state to the obstacle. */
int spool_listing_open(const struct spool_listing *l, int directory, struct spool_entry *entry);

/* These two classify a file system by its magic number, and by a file or directory in it. */
enum spool_leases spool_listing_leases_of(uint32_t type);
enum spool_leases spool_listing_leases(int fd);

enum spool_writers {
    SPOOL_HAS_WRITER,
    SPOOL_NO_WRITER,
    SPOOL_WRITERS_UNKNOWN,
};

/* Finds out by a lease whether a program has the file open for writing. */
enum spool_writers spool_listing_writers(int directory, const char *name);

/* True if the file is sent soon, unless it changes. */
bool spool_listing_is_settling(const struct spool_entry *entry);

/* True if later files must wait for this one, because it may be complete, and complete files are
 * sent in the order of their names. */
bool spool_listing_delays_later_files(const struct spool_entry *entry);

/* True if the file should be sent, but cannot be. */
bool spool_listing_is_blocked(const struct spool_entry *entry);

/* Frees all entries. The next refresh counts as the first. */
void spool_listing_clear(struct spool_listing *l);

/* Rate-limited messages about the entries that a spool ignores or waits for.
 *
 * Each entry is reported once for each reason. For each reason, the first few entries get a line
 * of their own, and the rest are counted in a summary line. When a reason has used up its lines,
 * further entries are reported after the next ten-minute period has begun. */
struct spool_report {
    /* Prints one message. `is_problem` is false for a mere notice. If this function is NULL,
     * nothing is printed. */
    void (*print)(void *context, bool is_problem, const char *text);
    void *context;
    uint64_t period_ms; /* when the current period began */
    uint8_t lines[SPOOL_STATES]; /* The number of lines printed for each state in this period. */
};

void spool_report_line(const struct spool_report *r, bool is_problem, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Reports the entries of the directory `path` that have not been reported yet. */
void spool_report_listing(struct spool_report *r, struct spool_listing *l, const char *path);

/* Describes the entry and its obstacle in one sentence. */
void spool_report_describe(const struct spool_entry *entry, const char *path, struct error *text);
