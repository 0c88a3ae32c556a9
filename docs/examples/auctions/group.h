/* Agreed membership and barrier alignment for peers that come and go. You may copy this module into
 * your own program. It needs only Weft and util.c.
 *
 * The copies of a program work in attempts, during which the members are fixed. An attempt begins
 * with a greeting, in which the members confirm that they have the same list of members and the
 * same snapshot. Barriers carry an epoch, which grows with each attempt.
 *
 *     group_greet --> group_send_to, group_align, ... --> the caller ends the attempt
 *          ^                        |                                 |
 *          +------- abandoned <-----+                                 |
 *          +----------------------------------------------------------+
 *
 * A newcomer waits in its greeting, and a copy that is asked to stop keeps working. Both only make
 * group_wants_change return true. The caller then lets the members agree to end the attempt, once
 * their work is safe. If instead a member disappears, greets again, or may have lost a message, the
 * attempt is abandoned: sends do nothing and alignments fail until the next greeting. */
#pragma once

#include <signal.h>
#include <stdbool.h>

#include <weft.h>

#define MEMBERS_MAX 256

struct node_list {
    uint64_t ids[MEMBERS_MAX]; /* In ascending order. An index is called a rank. */
    size_t count;
};

struct buffer {
    char *data;
    size_t size;
    size_t capacity;
};

struct group {
    struct weft_peers *peers;
    const volatile sig_atomic_t *stop_requests;
    bool has_lost_node; /* The local node is stopping or has stopped. */
    uint64_t self;
    struct node_list present; /* The members and the newcomers. */
    struct node_list members;

    bool is_greeting;
    uint64_t epoch;
    uint64_t next_epoch; /* Not below an invitation, and above every greeting that was dropped. */
    uint64_t view; /* A hash of the members and the snapshot, which all barriers must carry. */
    char failure[256]; /* Why the attempt was abandoned, or empty. */
    struct weft_message invitation; /* A greeting of a later epoch, unless its `from` is 0. */

    bool has_arrived[MEMBERS_MAX]; /* The members that are paused at the current barrier. */
    uint64_t minimum; /* The smallest value in their barriers. */
    struct buffer outboxes[MEMBERS_MAX]; /* Data is sent in batches, which is much cheaper. */
    struct buffer inbox; /* The data that has arrived. The caller resets its size. */
    uint64_t report_at_ms;
};

/* Waits until the local node has started. */
void group_await_node(void);

/* Opens the stage. A signal handler counts the requests to stop in `*stop_requests`. The first ends
 * a greeting, and the second ends every wait. */
void group_open(struct group *group, const char *stage, const volatile sig_atomic_t *stop_requests);
void group_close(struct group *group);

/* Returns whether this copy should close the group instead of beginning another attempt. */
bool group_is_leaving(const struct group *group);

/* Returns whether a newcomer is waiting, or this copy wants to leave. */
bool group_wants_change(const struct group *group);

/* Begins an attempt with all copies that are present. Succeeds if they have the same list of
 * members and the same snapshot, and gives them the same random `attempt`. */
bool group_greet(struct group *group, uint64_t snapshot_hash, uint64_t *attempt);
void group_abandon(struct group *group, const char *format, ...);

/* These return the rank of this copy, and of the member that owns a key. Nearly all keys change
 * their owner when the number of members changes. */
size_t group_rank(const struct group *group);
size_t group_owner(const struct group *group, uint64_t key);

/* Sends data to a member, in whose inbox it arrives in one piece, but without its size. */
void group_send_to(struct group *group, size_t rank, const void *data, size_t size);

/* Waits until all members have made this call. The inbox then has all data that they sent earlier,
 * and none that they sent later, and `value` is the minimum of their values. */
bool group_align(struct group *group, uint64_t *value);
