#include "gossip/digest.h"

#include <assert.h>

#include "gossip/wire/encode.h"

enum {
    ENTRY_MAX_BYTES = GOSSIP_DATAGRAM_BYTES / 16,
};

static_assert((size_t)ENTRY_MAX_BYTES <= GOSSIP_COMPACT_ID_MAX_BYTES,
        "every listed identity can be hashed");

bool gossip_digest_lists(const struct gossip_members *t, const struct gossip_member *m)
{
    return gossip_member_is_advertised(t, m) &&
           gossip_digest_entry_bytes(&m->id) <= ENTRY_MAX_BYTES;
}

struct gossip_digest_entry gossip_digest_entry_of(const struct gossip_member *m)
{
    return (struct gossip_digest_entry){.id = m->id,
            .heartbeat = m->heartbeat,
            .last_gc = m->state.last_gc_version,
            .max_version = m->state.max_version};
}

/* Returns the index of the first member at or after `index` that appears in digests, or the size of
 * the table if there is none. */
static size_t next_listed(const struct gossip_members *t, size_t index)
{
    while (index < t->count && !gossip_digest_lists(t, t->list[index])) {
        index++;
    }
    return index;
}

/* Converts between a table index and the number of preceding members that appear in digests. Pass
 * the known value as `index` or `listed`, and SIZE_MAX as the other argument. The result contains
 * both values. It is cached in `t->cursor`, because counting from the start for each digest would
 * take quadratic time. A stale cursor is harmless: it causes a hash mismatch, after which a full
 * digest is sent. */
static struct gossip_cursor seek(struct gossip_members *t, size_t index, size_t listed)
{
    struct gossip_cursor c = t->cursor;

    if (c.now_ms != t->now_ms || c.count != t->count || index == 0 || listed == 0) {
        c = (struct gossip_cursor){.now_ms = t->now_ms, .count = t->count};
    }
    while (c.index > 0 && c.listed > 0 && (c.index > index || c.listed > listed)) {
        c.listed -= gossip_digest_lists(t, t->list[--c.index]) ? 1 : 0;
    }
    while (c.index < t->count && c.index < index && c.listed < listed) {
        c.listed += gossip_digest_lists(t, t->list[c.index++]) ? 1 : 0;
    }
    t->cursor = c;
    return c;
}

size_t gossip_digest_compact(struct gossip_members *t, enum gossip_type type, size_t first,
        size_t end, size_t room_bytes, struct gossip_compact *c)
{
    *c = (struct gossip_compact){.first = (uint32_t)seek(t, first, SIZE_MAX).listed};
    for (size_t i = next_listed(t, first); i < end; i = next_listed(t, i + 1)) {
        const struct gossip_member *m = t->list[i];
        const struct gossip_digest_entry entry = gossip_digest_entry_of(m);

        if (!gossip_compact_add(c, &entry, type == GOSSIP_SYN || m->is_selected, room_bytes)) {
            return i;
        }
    }
    return end;
}

void gossip_digest_expand(struct gossip_members *t, const struct gossip_compact *c,
        struct gossip_digest_entry entries[static GOSSIP_COMPACT_MEMBERS_MAX],
        struct gossip_message *m)
{
    struct reader counters = reader_of(bytes_of(c->counters, c->counters_bytes));
    struct gossip_digest_entry entry = {.heartbeat = 0};
    size_t index = next_listed(t, seek(t, SIZE_MAX, c->first).index);
    size_t count = 0;
    uint64_t hash = 0;

    m->digest_form = GOSSIP_DIGEST_MISMATCHED;
    for (size_t i = 0; i < c->count; i++) {
        if (index == t->count) {
            return;
        }
        entry.id = t->list[index]->id;
        hash = gossip_compact_hash(hash, &entry.id);
        if (gossip_compact_has_entry(c, i)) {
            gossip_compact_read_entry(&counters, &entry);
            entries[count++] = entry;
        }
        index = next_listed(t, index + 1);
    }
    if (c->count == 0 || hash != c->hash) {
        return;
    }
    /* The sender has no members after this span, but this node does, so the two tables differ. The
     * hash cannot reveal this, because it covers only the span. */
    if (m->type == GOSSIP_SYN && m->trailer.reaches_end && index < t->count) {
        return;
    }
    m->digest_form = GOSSIP_DIGEST_COMPACT;
    m->digest = entries;
    m->digest_count = count;
}
