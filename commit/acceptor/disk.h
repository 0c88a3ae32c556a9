/* Stores the state, holds back the answers that depend on it, and restores it after a restart.
 *
 * Each write appends an entry to the journal (commit/tables/journal.h), or begins a new
 * file with a snapshot. At most one write is running, and changes that are made meanwhile share the
 * next one. A failed write is retried after a second, as a snapshot. Three versions of the state
 * show what is durable, and an answer waits until the version at which it was given is stored:
 *
 *   changed ──a write begins──► writing ──it succeeds──► stored
 *
 * Other nodes may assume the following:
 *
 *   message             what is on the sender's disk
 *   PROMISE             the promised term
 *   ACCEPTED            the accepted value, and the log up to the previous epoch
 *   WRITTEN             the log up to the previous epoch, if the sender has a sink in the cut; but
 *                       a previous epoch that keeps the voters may be there as the accepted value
 *   keeper in gossip    that keeper, unless the sender's disk is failing (keeper.c)
 *
 * No other message promises anything. In particular, a node applies a decided epoch before it
 * has stored it, which is safe because a quorum has stored the accepted value. The decision of a
 * cut that changes neither the voters nor the keeper is even *deferred*: it waits up to 100 ms for
 * the next write, so a busy voter syncs only once for each epoch.
 *
 * WRITTEN needs the disk because a sink that restarts asks its node whether its files were
 * committed. The node must then ask the right voters, instead of relying on former ones or founding
 * a history, and even a forced recovery must not lose the previous epoch, whose files the sink may
 * have published. The accepted value serves both purposes as well as the decision, if it was
 * accepted in the term that decided it. The stored voters are still the current ones. Every
 * election that hears from this node, forced or not, learns of the value and completes it, because
 * any value of a higher term for that epoch is the same value. */
#pragma once

#include "commit/state/state.h"

/* Begins to write the state to disk, if it has changed and no write is running. */
void commit_disk_begin_write(struct commit *c, uint64_t now_ms);

/* Notes that the state has changed, and stores it as soon as possible. */
void commit_disk_mark_dirty(struct commit *c, uint64_t now_ms);

/* Like commit_disk_mark_dirty, for a change that a journal entry cannot express. Entries contain
 * only decided values, the acceptor's state and the keeper. */
void commit_disk_store_snapshot(struct commit *c, uint64_t now_ms);

/* Adds a decision to the next write. Call it before the value is applied, and call
 * commit_disk_begin_write afterwards. */
void commit_disk_add_decision(struct commit *c, uint64_t now_ms, const struct epoch_value *value);

/* Stops deferring decisions if the WRITTEN of the cut that has just begun depends on them. The
 * write then runs while the sinks sync their records. */
void commit_disk_prepare_for_written(struct commit *c, uint64_t now_ms);

/* Sends PROMISE, WRITTEN or ACCEPTED once the current state, which must not be durable yet, is on
 * disk. The answer causes no write of its own, and replaces any answer that is still waiting, which
 * belongs to a lower term or an earlier phase. */
void commit_disk_answer_when_stored(struct commit *c, uint64_t to, enum epoch_kind answer);

/* Completes the running write. Returns the answer that may now be sent, whose `to` is 0 if there is
 * none. */
struct commit_answer commit_disk_end_write(struct commit *c, uint64_t now_ms, const char *error);

/* Begins a deferred write, retries a failed write, and notices a write that is slow or overdue. */
void commit_disk_tick(struct commit *c, uint64_t now_ms);

uint64_t commit_disk_deadline_ms(const struct commit *c);

/* --- a slow disk --- */

/* A slow disk is detected from the duration of the writes of the state, with hysteresis.
 *
 *   fast ──two consecutive writes take COMMIT_DISK_SLOW_MS together──► slow
 *   slow ──all writes have been fast for COMMIT_DISK_RECOVERY_MS─────► fast
 *
 * The running write counts as well, so a disk that hangs is noticed. Only writes can show that a
 * disk has recovered, so an idle node with a slow disk writes its state from time to time. */

enum {
    COMMIT_DISK_SLOW_MS = 2000,
    /* A write that takes less than this is fast. */
    COMMIT_DISK_FAST_MS = 500,
    COMMIT_DISK_RECOVERY_MS = 30000,
};

/* Returns a snapshot of the state, whose `data` the caller frees. It is a STATE, and if any names
 * are archived, a NUL and a listing with all buckets. `data` is NULL if the STATE is too long. */
struct writer commit_disk_encode_snapshot(struct commit *c);

/* Returns the STATE with which a snapshot begins. */
struct bytes commit_disk_state_in(struct bytes snapshot);

/* --- recovery after a restart --- */

/* Recovery rebuilds the state of an earlier run from the snapshot and the entries of its journal
 * (commit/tables/journal.h).
 *
 * If entries are missing, the node may have forgotten a promise or an accepted value, so it takes a
 * new disk id and thereby loses its vote. It keeps the epochs before the damage, like any node that
 * lags. Without a history there are no voters and disk ids protect nothing, so it must not
 * start. */

/* Restores the contents of the file `commits` into a new core, and queues no action. The placements
 * stay unconfirmed, because other nodes may have decided later epochs. Returns false if the node
 * must not start with this file. */
bool commit_disk_restore(struct commit *c, struct bytes file);
