/* Duplicate detection for a named source whose program sends its input again without skipping.
 *
 * The cluster stores the *beginning* of each name, which is a hash of its first
 * SOURCE_BEGINNING_RECORDS records. Its lowest byte is the number of records that it covers.
 *
 * Rule: a source that has not asked what is committed must not repeat the beginning. The source is
 * checked whenever it closes a frame, and no record waits for that check, so a slow program may
 * have sent some repeated records before it is refused.
 *
 * A service may use its name only as a lock, so weak evidence is ignored. A run of identical
 * records, such as heartbeats, is never a repetition. A shorter beginning may be a mere greeting,
 * so it is repeated only by a source that ends there and has sent none of it yet. */
#pragma once

#include "base/bytes.h"

enum {
    SOURCE_BEGINNING_RECORDS = 16,
};

/* A zeroed struct belongs to a source without a name, and ignores all records. */
struct source_beginning {
    bool is_active; /* The source's next records belong to `own`. */
    bool is_resuming; /* The program has asked what is committed. */
    uint64_t committed; /* The name's committed records. */
    uint64_t stored; /* The name's beginning, or 0. */
    uint64_t own; /* The beginning of this source's input so far, or 0. */
    uint64_t reported; /* The latest beginning that the node has been sent, or 0. */
    uint64_t first_hash; /* The hash of this source's first record. */
    bool is_varied; /* Another record differs from the first. */
};

/* Starts to follow the records of a source that has been granted its name. */
void source_beginning_start(struct source_beginning *b, uint64_t committed, uint64_t stored);

/* Adds the source's next record. `is_active` must be set. */
void source_beginning_add(struct source_beginning *b, struct bytes record);

/* Returns whether the records so far break the rule. `is_whole_and_unsent` means that the input has
 * ended, and that the source has sent no record yet. */
bool source_beginning_is_repeated(const struct source_beginning *b, bool is_whole_and_unsent);

/* Returns whether the next records can still break the rule. */
static inline bool source_beginning_may_repeat(const struct source_beginning *b)
{
    return b->is_active && !b->is_resuming && b->stored != 0;
}

/* Returns a beginning that the node should store, or 0 if there is no new one. */
uint64_t source_beginning_take_report(struct source_beginning *b);
