/* Durable storage: the state that a node keeps in `[node] data_dir`.
 *
 * Each file is replaced atomically: it is written under a temporary name, synced and renamed, and
 * then the directory is synced. After a crash the file has either the old or the new content. The
 * directory is locked while the node runs, since two nodes with the same data would have the same
 * identity.
 *
 * The file `commits` changes with each epoch, which can be hundreds of times a second, so its
 * changes are appended to it (commit/tables/journal.h).
 *
 * The files are given to the directory's owner, so that this user's node can still start after
 * root has run a node in the directory.
 *
 *   identity     ID GENERATION FIRST-GENERATION
 *   lock         INODE CHANGE-TIME of the file `identity`, which reveals a copied directory
 *   decisions    LEADER GENERATION EPOCH committed|aborted     newest last
 *   promise      EPOCH
 *   keys         the cluster keys, once they have been changed
 *   commits      decided epochs of committing stages (commit/commit.h)
 *   values       KV entries that the node restores (node/core/requests/kv.h)
 *
 * Files are synced again at the start, before their content is used: the previous
 * process may have died between rename and sync, and a decision that is announced
 * but lost later could be contradicted. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "commit/tables/journal.h"
#include "base/error.h"
#include "base/keyring.h"
#include "shuffle/checkpoint/checkpoint.h"

enum {
    STORE_DECISIONS_MAX = 64, /* Older decisions are dropped. */
    STORE_TEXT_MAX = 80 << 20, /* The size limit of STORE_COMMITS and STORE_VALUES. */
};

#define STORE_COMMITS "commits"
#define STORE_VALUES "values"

struct store {
    int dir_fd; /* -1 if there is no data directory, in which case nothing is stored. */
    int lock_fd;
    uint64_t id; /* 0 if no id is stored yet. */
    uint64_t generation; /* 0 if no generation is stored yet. */
    uint64_t first_generation; /* The first generation that used `id` with this directory. */
    /* The directory is known not to be a copy, so its lock proves that the node with the stored
     * generation has exited. Only a copy of the whole file system goes unnoticed. */
    bool is_original;
    /* The stored checkpoint decisions, oldest first. */
    struct checkpoint_decision decisions[STORE_DECISIONS_MAX];
    size_t decisions_count;
    uint64_t reserved_epoch; /* 0 if no reservation is stored yet. */
    bool in_doubt; /* A decision may or may not be on disk (see store_write_decision). */
    int journal_fd; /* The file STORE_COMMITS, or -1 if the next write must begin a new file. */
};

/* Opens `dir`, creates it with mode 0700 if it is missing, and reads its files. If `dir` is empty,
 * nothing is stored. Returns ERR_IO after a system error or if another node holds the lock, and
 * ERR_INVALID if a file is damaged.
 *
 * With `shares_process`, the lock also excludes other nodes of this process. In return, it does not
 * reveal the id of the process, by which `weft dev` finds its nodes. */
int store_open(struct store *s, const char *dir, bool shares_process, struct error *err);

/* Writes the identity to disk. After ERR_IO the old content is valid. */
int store_write_identity(struct store *s, uint64_t id, uint64_t generation, struct error *err);

/* Writes a decision to disk, even if it is already stored. Returns ERR_INVALID if the attempt
 * was decided the other way, or ERR_IO for a system error. After an error the old contents
 * remain valid, unless `in_doubt` is set. In that case the new file is in place but the
 * directory could not be synced, so either version may survive a crash, and the node must exit
 * without announcing the decision.
 *
 * This function and store_write_reservation may run on another thread, one call at a time. They
 * share no state with the other functions except the directory, which the store must have. */
int store_write_decision(
        struct store *s, const struct checkpoint_decision *decision, struct error *err);

/* Writes an epoch reservation to disk. `epoch` must be higher than the stored reservation. After
 * ERR_IO the new value may survive a crash, which does no harm. */
int store_write_reservation(struct store *s, uint64_t epoch, struct error *err);

/* Returns the contents of the file STORE_COMMITS or STORE_VALUES, followed by a NUL that `size`
 * does not count. The caller frees them. Returns NULL if the file does not exist or cannot be read.
 * `err` has a message only in the latter case. */
char *store_read_file(const struct store *s, const char *name, size_t *size, struct error *err);

/* These two change the files STORE_COMMITS and STORE_VALUES. After ERR_IO, the change may or may
 * not survive a crash. That is harmless, because no reply has relied on it. */
int store_write_commits(struct store *s, const struct commit_write *write, struct error *err);
int store_write_values(const struct store *s, const char *text, struct error *err);

/* Adds the stored cluster keys to the ring. Returns ERR_NOT_FOUND if there are none. */
int store_read_keys(const struct store *s, struct keyring *ring, struct error *err);

/* Writes the cluster keys to disk. After ERR_IO, the old keys remain valid. */
int store_write_keys(const struct store *s, const struct keyring *ring, struct error *err);

void store_close(struct store *s);
