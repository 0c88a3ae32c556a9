#include "commit/tables/log.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/sort.h"

uint64_t commit_cut_id(uint64_t leader, uint64_t generation, uint64_t attempt)
{
    const uint64_t parts[] = {leader, generation, attempt};
    uint64_t number = hash_words(parts, 3);

    return number == 0 ? 1 : number;
}

uint64_t commit_log_head(const struct commit_log *log)
{
    return log->count == 0 ? 0 : log->ranges[log->count - 1].last;
}

/* Inserts the range in order of `last`. */
static void insert(struct commit_log *log, const struct commit_range *range)
{
    size_t at;

    if (log->count == COMMIT_RANGES_MAX) {
        array_remove(log->ranges, &log->count, 0, 1, sizeof(*log->ranges));
    }
    at = log->count;
    while (at > 0 && log->ranges[at - 1].last > range->last) {
        at--;
    }
    array_insert(log->ranges, &log->count, at, sizeof(*log->ranges));
    log->ranges[at] = *range;
}

void commit_log_add(struct commit_log *log, uint64_t epoch, uint64_t leader, uint64_t generation,
        uint64_t attempt)
{
    struct commit_range *last = log->count == 0 ? NULL : &log->ranges[log->count - 1];

    assert(epoch > commit_log_head(log));
    if (last != NULL && epoch == last->last + 1 && leader == last->leader &&
            generation == last->generation && attempt == last->attempt + (epoch - last->first)) {
        last->last = epoch;
        return;
    }
    insert(log, &(struct commit_range){epoch, epoch, leader, generation, attempt});
}

static uint64_t cut_id_of(const struct commit_range *r, uint64_t epoch)
{
    return commit_cut_id(r->leader, r->generation, r->attempt + (epoch - r->first));
}

enum shuffle_outcome_code commit_log_find(
        const struct commit_log *log, uint64_t epoch, uint64_t cut_id)
{
    bool is_known = false;

    for (size_t i = 0; i < log->count; i++) {
        const struct commit_range *r = &log->ranges[i];

        if (epoch < r->first || epoch > r->last) {
            continue;
        }
        is_known = true;
        if (cut_id_of(r, epoch) == cut_id) {
            return SHUFFLE_OUTCOME_COMMITTED;
        }
    }
    return is_known ? SHUFFLE_OUTCOME_ABORTED : SHUFFLE_OUTCOME_UNKNOWN;
}

bool commit_log_extends(const struct commit_log *log, const struct commit_log *prefix)
{
    uint64_t head = commit_log_head(prefix);

    return head == 0 || (head <= commit_log_head(log) &&
                                commit_log_find(log, head,
                                        cut_id_of(&prefix->ranges[prefix->count - 1], head)) !=
                                        SHUFFLE_OUTCOME_ABORTED);
}

bool commit_log_shares(const struct commit_log *a, const struct commit_log *b, uint64_t epoch)
{
    for (size_t i = 0; i < a->count; i++) {
        const struct commit_range *r = &a->ranges[i];

        if (epoch >= r->first && epoch <= r->last) {
            return commit_log_find(b, epoch, cut_id_of(r, epoch)) == SHUFFLE_OUTCOME_COMMITTED;
        }
    }
    return false;
}

/* --- text --- */

void commit_log_write(const struct commit_log *log, size_t first, struct writer *w)
{
    for (size_t i = first; i < log->count; i++) {
        const struct commit_range *r = &log->ranges[i];
        char line[COMMIT_RANGE_BYTES + 1];

        (void)snprintf(line, sizeof(line),
                "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", r->first, r->last,
                r->leader, r->generation, r->attempt);
        writer_put(w, bytes_text(line));
    }
}

static bool take_range(struct bytes *text, struct commit_range *r)
{
    return bytes_to_u64(bytes_cut(text, ' '), &r->first) &&
           bytes_to_u64(bytes_cut(text, ' '), &r->last) &&
           bytes_to_u64(bytes_cut(text, ' '), &r->leader) &&
           bytes_to_u64(bytes_cut(text, ' '), &r->generation) &&
           bytes_to_u64(bytes_cut(text, '\n'), &r->attempt) && r->first > 0 && r->first <= r->last;
}

static bool has_same_cuts(const struct commit_range *a, const struct commit_range *b)
{
    return a->leader == b->leader && a->generation == b->generation &&
           a->attempt - a->first == b->attempt - b->first;
}

static int compare_to_last(const void *epoch, const void *range)
{
    return sort_compare_id(epoch, &((const struct commit_range *)range)->last);
}

/* Returns the index of the first range that ends at or after the epoch. */
static size_t find_range_from(const struct commit_log *log, uint64_t epoch)
{
    return sort_position(&epoch, log->ranges, log->count, sizeof(*log->ranges), compare_to_last);
}

/* Adds the range, and removes the ranges that it contains. */
static void merge_range(struct commit_log *log, const struct commit_range *r)
{
    size_t i = find_range_from(log, r->first);

    while (i < log->count) {
        const struct commit_range *known = &log->ranges[i];

        if (has_same_cuts(known, r) && known->first <= r->first && known->last >= r->last) {
            return;
        }
        if (has_same_cuts(known, r) && known->first >= r->first && known->last <= r->last) {
            array_remove(log->ranges, &log->count, i, 1, sizeof(*log->ranges));
        } else {
            i++;
        }
    }
    insert(log, r);
}

bool commit_log_merge(struct commit_log *log, struct bytes text)
{
    struct commit_range range;
    struct bytes rest = text;

    while (rest.size > 0) {
        if (!take_range(&rest, &range)) {
            return false;
        }
    }
    while (text.size > 0 && take_range(&text, &range)) {
        merge_range(log, &range);
    }
    return true;
}
