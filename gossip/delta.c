#include "gossip/delta.h"

#include <assert.h>
#include <stdlib.h>

#include "base/sort.h"
#include "base/xmalloc.h"

/* The classes of candidates, in the order in which they are sent. */
enum {
    CLASS_SMALL, /* In an Ack: members known to the peer, those with fewest new entries first. */
    /* Members unknown to the peer, in ascending order of max_version. */
    CLASS_UNKNOWN,
    CLASS_KNOWN, /* In a SynAck: members known to the peer, those with most new entries first. */
    CLASS_LAST,
};

void gossip_ranking_init(struct gossip_ranking *r, size_t capacity)
{
    *r = (struct gossip_ranking){.list = xcalloc(capacity, sizeof(*r->list)), .capacity = capacity};
}

void gossip_ranking_close(struct gossip_ranking *r)
{
    free(r->list);
    *r = (struct gossip_ranking){0};
}

/* Sorts in reverse order of sending, so that candidates can be popped from the end. */
static int compare_candidates(const void *a, const void *b)
{
    const struct gossip_candidate *x = a;
    const struct gossip_candidate *y = b;
    int order = sort_compare_id(&y->class, &x->class);

    if (order == 0) {
        order = sort_compare_id(&y->rank, &x->rank);
    }
    return order != 0 ? order : sort_compare_id(&y->tie, &x->tie);
}

/* Returns the next candidate to send, or NULL. To remove it, decrement `count`. */
static struct gossip_candidate *first_candidate(struct gossip_ranking *r)
{
    return r->count > 0 ? &r->list[r->count - 1] : NULL;
}

/* --- ranking ----------------------------------------------------------- */

/* Adds a member as a candidate if it has entries above version `floor`. If `is_last` is set and
 * `floor` is 0, the candidate gets the lowest priority. */
static void offer(struct gossip_ranking *r, const struct gossip_member *member, uint64_t floor,
        uint64_t last_gc, bool is_last, struct prng *prng)
{
    struct gossip_candidate candidate = {.member = member, .floor = floor, .last_gc = last_gc};
    size_t count;

    if (member->state.max_version <= floor) {
        return;
    }
    if (floor == 0) {
        candidate.class = is_last ? CLASS_LAST : CLASS_UNKNOWN;
        candidate.rank = member->state.max_version;
    } else {
        count = kv_state_count_newer(&member->state, floor);
        candidate.class = r->prefers_fewest_entries ? CLASS_SMALL : CLASS_KNOWN;
        candidate.rank = r->prefers_fewest_entries ? count : UINT64_MAX - count;
    }
    candidate.tie = prng_u64(prng);
    assert(r->count < r->capacity);
    r->list[r->count++] = candidate;
}

/* True if the peer has missed tombstones that this node has already collected. */
static bool needs_reset(const struct gossip_digest_entry *entry, const struct kv_state *state)
{
    return entry->last_gc < state->last_gc_version && entry->max_version < state->last_gc_version;
}

/* True if this node has not yet seen all the tombstones that the peer has garbage-collected. This
 * node's copy may then contain deleted entries, and must not be sent to the peer. */
static bool may_hold_deleted(const struct gossip_digest_entry *entry, const struct kv_state *state)
{
    return entry->last_gc > state->last_gc_version && entry->last_gc > state->max_version;
}

/* Returns the last_gc_version to send in the delta. While a peer catches up after a reset, it
 * rejects partial deltas whose last_gc_version is below its own. For such a peer, the higher of the
 * two values is therefore sent. This is safe because the caller has ruled out may_hold_deleted. */
static uint64_t last_gc_for(const struct gossip_digest_entry *entry, const struct kv_state *state)
{
    bool is_catching_up = entry->max_version < entry->last_gc;

    return is_catching_up && entry->last_gc > state->last_gc_version ? entry->last_gc
                                                                     : state->last_gc_version;
}

static void compare_one(struct gossip_ranking *r, const struct gossip_member *member,
        const struct gossip_digest_entry *entry, struct prng *prng)
{
    const struct kv_state *state = &member->state;

    if (entry == NULL) {
        offer(r, member, 0, state->last_gc_version, member->is_dead, prng);
    } else if (state->max_version > entry->max_version && !may_hold_deleted(entry, state)) {
        offer(r, member, needs_reset(entry, state) ? 0 : entry->max_version,
                last_gc_for(entry, state), false, prng);
    }
}

/* Sets `first` and `end` to the range of members that the message's digest covers. A message
 * without a trailer (gossip/wire/message.h) or with an empty digest covers all members. */
static void find_range(struct gossip_ranking *r, const struct gossip_members *members,
        const struct gossip_message *m)
{
    const struct gossip_trailer *t = &m->trailer;

    r->first = 0;
    r->end = members->count;
    if (!m->has_trailer || m->digest_count == 0) {
        return;
    }
    if (!t->reaches_start) {
        r->first = gossip_members_index_after(members, &m->digest[0].id);
    }
    if (!t->reaches_end) {
        r->end = gossip_members_index_after(members, &m->digest[m->digest_count - 1].id);
    }
}

static bool is_new_to_peer(
        const struct gossip_member *member, const struct gossip_digest_entry *entry)
{
    return entry == NULL || member->heartbeat > entry->heartbeat ||
           member->state.max_version != entry->max_version ||
           member->state.last_gc_version != entry->last_gc;
}

/* Compares only the members that the digest lists. This suffices for a SynAck from a Weft node,
 * which omits the members on which the two nodes already agree (gossip/send.h). */
static void compare_listed(struct gossip_ranking *r, const struct gossip_members *members,
        const struct gossip_message *m, struct prng *prng)
{
    size_t index = 0;

    for (size_t i = 0; i < m->digest_count; i++) {
        const struct gossip_member *member =
                gossip_members_find_next(members, &m->digest[i].id, &index);

        if (member != NULL && gossip_member_is_advertised(members, member)) {
            compare_one(r, member, &m->digest[i], prng);
        }
    }
}

/* Compares every member in the range, in a single merge of the sorted table and digest. */
static void compare_all(struct gossip_ranking *r, const struct gossip_members *members,
        const struct gossip_message *m, struct prng *prng)
{
    size_t at = 0;

    for (size_t i = r->first; i < r->end; i++) {
        struct gossip_member *member = members->list[i];
        const struct gossip_digest_entry *entry = NULL;
        int order = -1;

        while (at < m->digest_count &&
                (order = gossip_id_compare(&m->digest[at].id, &member->id)) < 0) {
            at++;
        }
        if (at < m->digest_count && order == 0) {
            entry = &m->digest[at];
        }
        member->is_selected =
                gossip_member_is_advertised(members, member) && is_new_to_peer(member, entry);
        if (member->is_selected) {
            compare_one(r, member, entry, prng);
        }
    }
}

void gossip_ranking_compare(struct gossip_ranking *r, enum gossip_type type,
        const struct gossip_members *members, const struct gossip_message *m, struct prng *prng)
{
    r->prefers_fewest_entries = type == GOSSIP_ACK;
    r->count = 0;
    if (m->has_trailer && m->type == GOSSIP_SYN_ACK) {
        r->first = 0;
        r->end = 0;
        compare_listed(r, members, m, prng);
    } else {
        find_range(r, members, m);
        compare_all(r, members, m, prng);
    }
    qsort(r->list, r->count, sizeof(r->list[0]), compare_candidates);
}

/* --- writing ----------------------------------------------------------- */

#define KEY_PREFIX "weft:key:"

static bool starts_with_non_ascii(struct bytes key)
{
    return key.size > 0 && key.data[0] >= 0x80;
}

struct bytes gossip_delta_original_key(struct bytes key)
{
    struct bytes prefix = bytes_text(KEY_PREFIX);

    return bytes_starts_with(key, prefix) && starts_with_non_ascii(bytes_skip(key, prefix.size))
                   ? bytes_skip(key, prefix.size)
                   : key;
}

enum outcome {
    OUTCOME_SENT, /* All entries were written. */
    OUTCOME_FULL, /* The next entry does not fit into the remaining space. */
    OUTCOME_TOO_LARGE, /* The next entry would not fit even into an empty delta. */
};

static enum outcome outcome_of_refusal(const struct gossip_encoder *e, const struct gossip_id *id,
        const struct gossip_entry *entry)
{
    return gossip_encode_is_too_large(e, id, entry) ? OUTCOME_TOO_LARGE : OUTCOME_FULL;
}

/* Writes up to `count_max` of a candidate's entries, and advances `candidate->floor` to the version
 * of the last entry written. */
static enum outcome write_candidate(const struct gossip_ranking *r, struct gossip_encoder *e,
        struct gossip_candidate *candidate, size_t count_max)
{
    const struct gossip_member *member = candidate->member;
    const struct kv_state *state = &member->state;
    const struct kv_entry *entry = kv_state_first_newer(state, candidate->floor);

    if (!gossip_encode_node(e, &member->id, candidate->last_gc, candidate->floor)) {
        return outcome_of_refusal(e, &member->id, NULL);
    }
    if (entry == NULL) {
        return gossip_encode_max_version(e, state->max_version) || !r->keeps_unsent ? OUTCOME_SENT
                                                                                    : OUTCOME_FULL;
    }
    for (size_t count = 0; entry != NULL; entry = entry->after) {
        struct gossip_entry sent = {.key = entry->node.key,
                .value = entry->value,
                .version = entry->version,
                .status = entry->status};

        if (r->prefixes_keys && starts_with_non_ascii(sent.key)) {
            sent.key_prefix = bytes_text(KEY_PREFIX);
        }
        if (count++ == count_max) {
            return OUTCOME_FULL;
        }
        if (!gossip_encode_entry(e, &sent)) {
            return outcome_of_refusal(e, &member->id, &sent);
        }
        candidate->floor = entry->version;
    }
    return OUTCOME_SENT;
}

/* Writes candidates in order of priority, until the delta is full. An entry may be too large even
 * for an empty delta. If `keeps_unsent` is set, writing then stops, so that the caller can send the
 * entry separately. Otherwise that member's remaining entries are skipped. */
bool gossip_delta_write(struct gossip_ranking *r, struct gossip_encoder *e)
{
    enum outcome outcome = OUTCOME_SENT;
    struct gossip_candidate *candidate;
    bool any = false;

    while (outcome != OUTCOME_FULL && (candidate = first_candidate(r)) != NULL) {
        uint64_t floor = candidate->floor;

        outcome = write_candidate(r, e, candidate, SIZE_MAX);
        any |= outcome == OUTCOME_SENT || candidate->floor > floor;
        if (outcome != OUTCOME_SENT && r->keeps_unsent) {
            return any; /* The next datagram resumes with this candidate. */
        }
        r->count--;
    }
    return any;
}

void gossip_delta_write_one(struct gossip_ranking *r, struct gossip_encoder *e)
{
    struct gossip_candidate *candidate = first_candidate(r);

    if (candidate != NULL && write_candidate(r, e, candidate, 1) != OUTCOME_FULL) {
        r->count--;
    }
}
