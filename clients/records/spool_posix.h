/* A directory whose files are sent and then removed: `weft send --from DIR`.
 *
 *   NAME ──taken──► .sent-RECORDS-N-NAME ──its records are committed──► removed
 *
 * Regular files are taken in the order of their names. A file that appears must be complete: a
 * program writes it elsewhere, or under a name that begins with a dot, and renames it. As a
 * guard, a file is not taken while a program has it open for writing; the system reports that only to
 * its owner and to root.
 *
 * RECORDS is the number of records that the source had sent under its name before the file, and
 * N counts the files, since some may have no records. A long NAME is left out. The directory is
 * synced before the first record of a file is sent. So after a crash the next source knows which
 * of the records that are left it has to skip. */
#pragma once

#include <stdatomic.h>

#include "base/error.h"
#include "shuffle/wire/wire.h"

enum {
    SPOOL_NAME_BYTES = 256,
    SPOOL_BUSY_MS = 100, /* between two looks at a file that is being written */
};

struct spool_file {
    uint64_t begin; /* records under the source's name before it */
    uint64_t end; /* UINT64_MAX = it is not read yet */
    char name[SPOOL_NAME_BYTES];
};

struct spool {
    const char *path; /* borrowed */
    int fd; /* of the directory, which is locked */
    int watch_fd; /* readable when another file may be there */
    atomic_bool is_followed; /* other files will come */
    atomic_bool has_failed; /* the writer, which has said why */
    atomic_bool is_interrupted; /* the command has got a signal */
    bool has_own_name; /* the directory stores the source's name */
    bool is_of_pipe; /* its files are known to be complete */
    bool is_busy; /* the next file is being written */
    char source[SHUFFLE_STAGE_MAX + 1]; /* the source's name */
    struct spool_file *files; /* that are taken, in their order */
    size_t count;
    size_t next; /* of them, to be read */
    uint64_t serial; /* N of the latest one */
    uint64_t committed; /* records under the source's name */
    /* of them, those that files of an earlier source must still have */
    uint64_t missing;
    char file[SPOOL_NAME_BYTES * 2]; /* path of the latest one */
    /* its path before it was taken, for messages */
    char shown[SPOOL_NAME_BYTES * 2];
};

/* The value of a spool that is not open. spool_close accepts it. */
#define SPOOL_CLOSED ((struct spool){.fd = -1, .watch_fd = -1})

/* Creates the directory if it is missing. `name` is that of the source; with NULL the directory
 * keeps a random one. Functions return 0, or a negative code with a message. */
int spool_open(
        struct spool *s, const char *path, const char *name, struct error *err);
void spool_close(struct spool *s);

/* The source has its name: `*skip` records of the first files are committed. */
int spool_begin(
        struct spool *s, uint64_t committed, uint64_t *skip, struct error *err);

/* Takes the next file, whose path is `file`: 1, or 0 if there is none. */
int spool_next(struct spool *s, struct error *err);

/* Gives the latest file its name back. False if some of its records may be committed, or the
 * name is in use or unknown. */
bool spool_return(struct spool *s);

/* All `records` of the latest file are read. */
int spool_end(struct spool *s, uint64_t records, struct error *err);

/* So many records are committed under the source's name: removes files. */
int spool_committed(struct spool *s, uint64_t records, struct error *err);

/* The source has ended. If the directory keeps its name, the next command gets another one, and
 * so counts as another source. */
void spool_end_source(struct spool *s);

/* The size of all files. Another thread may call it. */
uint64_t spool_bytes(const struct spool *s);

/* No other file will come, or their writer has failed. Another thread may call it. */
void spool_finish(struct spool *s, bool is_fine);

/* Tells the sender at once that a file has been added. Another thread may call it. */
void spool_wake(const struct spool *s);

/* Makes `watch_fd` unreadable. */
void spool_woken(const struct spool *s);
