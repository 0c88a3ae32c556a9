#include "gossip/wire/message.h"

#include <stdlib.h>

static int compare_id(const void *id, const void *entry)
{
    return gossip_id_compare(id, &((const struct gossip_digest_entry *)entry)->id);
}

const struct gossip_digest_entry *gossip_digest_find(
        const struct gossip_message *m, const struct gossip_id *id)
{
    return m->digest_count == 0
                   ? NULL
                   : bsearch(id, m->digest, m->digest_count, sizeof(*m->digest), compare_id);
}

/* --- trailer ------------------------------------------------------------ */

static const uint32_t MARK = 0x74666577; /* "weft" */

enum flag {
    FLAG_FROM_FIRST = 1 << 0,
    FLAG_TO_LAST = 1 << 1,
    FLAG_BACK_TO_LAST = 1 << 2,
    FLAG_MORE = 1 << 3,
    FLAG_MISADDRESSED = 1 << 4,
    FLAG_IN_SYNC = 1 << 5,
};

static unsigned flags_of(const struct gossip_trailer *t)
{
    return (t->reaches_start ? FLAG_FROM_FIRST : 0U) | (t->reaches_end ? FLAG_TO_LAST : 0U) |
           (t->request_reaches_end ? FLAG_BACK_TO_LAST : 0U) | (t->has_more ? FLAG_MORE : 0U) |
           (t->is_misaddressed ? FLAG_MISADDRESSED : 0U) | (t->is_in_sync ? FLAG_IN_SYNC : 0U);
}

void gossip_trailer_encode(struct writer *w, const struct gossip_trailer *t)
{
    writer_u32le(w, MARK);
    writer_u8(w, (uint8_t)flags_of(t));
    writer_u64le(w, t->cluster_hash);
    writer_u32le(w, t->start_index);
    writer_u32le(w, t->request_start_index);
    writer_string8(w, t->wanted);
}

bool gossip_trailer_decode(struct reader *r, struct gossip_trailer *t)
{
    uint32_t mark = reader_u32le(r);
    unsigned flags = reader_u8(r);

    *t = (struct gossip_trailer){
            .cluster_hash = reader_u64le(r),
            .reaches_start = (flags & FLAG_FROM_FIRST) != 0,
            .reaches_end = (flags & FLAG_TO_LAST) != 0,
            .request_reaches_end = (flags & FLAG_BACK_TO_LAST) != 0,
            .has_more = (flags & FLAG_MORE) != 0,
            .is_misaddressed = (flags & FLAG_MISADDRESSED) != 0,
            .is_in_sync = (flags & FLAG_IN_SYNC) != 0,
    };
    t->start_index = reader_u32le(r);
    t->request_start_index = reader_u32le(r);
    t->wanted = reader_string8(r);
    return !r->failed && mark == MARK;
}
