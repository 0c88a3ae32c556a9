/* Tracks the records that a source has rejected without the program noticing.
 *
 * A rejected record leaves its source usable, so a program that ignores the result of a send would
 * lose the record silently. A program shows that it has noticed by reading the error. Until then,
 * the rejection is unread, and the calls that confirm records must not succeed.
 *
 * A sender is a thread of a shared source. All users of any other source are one sender. A zeroed
 * struct has no rejections. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/error.h"

enum {
    /* If more senders have unread rejections, the oldest sender's are left to rejections_check. */
    REJECTIONS_SENDERS_MAX = 256,
};

struct rejections_sender {
    uint64_t id;
    uint64_t unread;
    /* A wait for a commit has failed because of these rejections. */
    bool is_reported;
    /* The sender's error is about a later timeout, so reading it reveals no rejection. */
    bool is_hidden;
};

struct rejections {
    size_t sender_count;
    /* The unread rejections of the senders that have been evicted. */
    uint64_t evicted;
    struct error latest_reason;
    struct rejections_sender senders[REJECTIONS_SENDERS_MAX];
};

void rejections_add(struct rejections *r, uint64_t sender, const char *reason);

/* A call of the sender has timed out, which has replaced its error. */
void rejections_on_timeout(struct rejections *r, uint64_t sender);

/* The sender has read its error. If that is about a rejection, it covers the earlier ones too. */
void rejections_on_read(struct rejections *r, uint64_t sender);

/* Fails if the sender has an unread rejection that no earlier call of this function has reported,
 * so that the sender's later records can be confirmed. */
int rejections_report(struct rejections *r, uint64_t sender, struct error *err);

/* Fails if any sender has an unread rejection. */
int rejections_check(const struct rejections *r, struct error *err);

/* Returns the number of unread rejections that rejections_report has not reported. */
uint64_t rejections_count_unreported(const struct rejections *r);
