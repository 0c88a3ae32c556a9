/* Membership and barrier alignment. This is the only part of the program that uses Weft.
 *
 * The copies work in attempts, during which the members are fixed. When a copy joins or leaves, or
 * a message may have been lost, the attempt is abandoned: sends do nothing and alignments fail
 * until the next greeting. Barriers carry an epoch, which grows with each attempt, so a copy that
 * greets makes all others abandon their attempt too. */
#pragma once

#include <signal.h>
#include <stdbool.h>

#include <weft.h>

#include "table.h"

#define MEMBERS_MAX 256

struct group {
    struct weft_peers *peers;
    const volatile sig_atomic_t *is_stopping;
    uint64_t self;
    uint64_t members[MEMBERS_MAX]; /* Node ids in ascending order. An index is called a rank. */
    size_t size;

    uint64_t epoch;
    uint64_t highest_epoch;
    uint64_t view; /* A hash of the members and the snapshot, which all barriers must carry. */
    char failure[256]; /* Why the attempt was abandoned, or empty while it lasts. */
    struct weft_message invitation; /* A greeting of a later epoch, unless its `from` is 0. */

    bool has_arrived[MEMBERS_MAX]; /* The members that are paused at the current barrier. */
    uint64_t minimum; /* The smallest value in their barriers. */
    struct table outboxes[MEMBERS_MAX]; /* Rows are sent in batches, which is much cheaper. */
    struct table inbox; /* The rows that have arrived. The caller clears it. */
    uint64_t report_at_ms;
};

/* Waits for the local node, and joins the job. All later waits end once `*is_stopping` is set. */
void group_open(struct group *group, uint64_t job_id, const volatile sig_atomic_t *is_stopping);
void group_close(struct group *group);

/* Begins an attempt. Succeeds if all members have the same list of members and the same snapshot,
 * and gives them the same random `attempt`. */
bool group_greet(struct group *group, uint64_t snapshot_hash, uint64_t *attempt);
void group_abandon(struct group *group, const char *format, ...);

/* These return the rank of this copy, and of the member that owns a row's key. */
size_t group_rank(const struct group *group);
size_t group_owner(const struct group *group, const struct row *row);

/* Sends a row to the member that owns its key. */
void group_send(struct group *group, const struct row *row);

/* Waits until all members have made this call. The inbox then has all rows that they sent earlier,
 * and no later ones, and `value` is the minimum of their values. */
bool group_align(struct group *group, uint64_t *value);
