#include "gossip/wire/decode.h"

#include <assert.h>
#include <stdlib.h>

#include "base/sort.h"
#include "base/xmalloc.h"

static_assert(GOSSIP_DIGEST_MAX == 25575, "the digest's bound in entries");
static_assert((size_t)GOSSIP_BLOCKS_MAX_BYTES == GOSSIP_DATAGRAM_BYTES,
        "a block stream may fill a datagram");
static_assert((size_t)GOSSIP_DATAGRAM_BYTES / GOSSIP_DIGEST_ENTRY_MIN_BYTES <= GOSSIP_DIGEST_MAX,
        "every V0 digest fits into the array");

/* Three of the arrays have a spare element, because the decoder writes an item into its array
 * before it can tell that the item is truncated. */
void gossip_decoder_init(struct gossip_decoder *d)
{
    *d = (struct gossip_decoder){
            .digest = xmalloc((GOSSIP_DIGEST_MAX + 1) * sizeof(*d->digest)),
            .nodes = xmalloc((GOSSIP_NODES_MAX + 1) * sizeof(*d->nodes)),
            .node_hashes = xmalloc(GOSSIP_NODES_MAX * sizeof(*d->node_hashes)),
            .entries = xmalloc((GOSSIP_ENTRIES_MAX + 1) * sizeof(*d->entries)),
    };
    gossip_blocks_reader_init(&d->digest_blocks, GOSSIP_PLAIN_MAX_BYTES);
    gossip_blocks_reader_init(&d->delta_blocks, GOSSIP_PLAIN_MAX_BYTES);
}

void gossip_decoder_close(struct gossip_decoder *d)
{
    free(d->entries);
    free(d->node_hashes);
    free(d->nodes);
    free(d->digest);
    gossip_blocks_reader_close(&d->delta_blocks);
    gossip_blocks_reader_close(&d->digest_blocks);
    *d = (struct gossip_decoder){.digest = NULL};
}

/* ---- digest ---- */

/* Marks the datagram as malformed. Only the first error is recorded, because later errors may be
 * its consequences. */
static void drop(struct gossip_decoder *d, enum gossip_drop why)
{
    if (d->why == GOSSIP_DROP_NONE) {
        d->why = why;
    }
}

static void decode_digest_entry(
        struct gossip_decoder *d, struct reader *r, struct gossip_digest_entry *entry)
{
    drop(d, gossip_id_decode(r, &entry->id));
    entry->heartbeat = reader_u64le(r);
    entry->last_gc = reader_u64le(r);
    entry->max_version = reader_u64le(r);
    if (r->failed) {
        drop(d, GOSSIP_DROP_DIGEST);
    }
}

static bool is_ascending(const struct gossip_digest_entry *digest, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        if (gossip_id_compare(&digest[i - 1].id, &digest[i].id) >= 0) {
            return false;
        }
    }
    return true;
}

/* Orders digest entries by identity. Duplicates stay in message order, so that make_ascending can
 * keep the last one. Their names point into the message, so comparing the pointers gives that
 * order. */
static int compare_entries(const void *a, const void *b)
{
    const struct gossip_id *x = &((const struct gossip_digest_entry *)a)->id;
    const struct gossip_id *y = &((const struct gossip_digest_entry *)b)->id;
    int order = gossip_id_compare(x, y);

    if (order != 0) {
        return order;
    }
    return (x->node_id.data > y->node_id.data) - (x->node_id.data < y->node_id.data);
}

/* Sorts the entries, keeps only the last entry of each member, and returns the new count. The
 * entries are usually sorted already. */
static size_t make_ascending(struct gossip_digest_entry *digest, size_t count)
{
    size_t kept = 0;

    if (is_ascending(digest, count)) {
        return count;
    }
    qsort(digest, count, sizeof(digest[0]), compare_entries);
    for (size_t i = 1; i < count; i++) {
        if (!gossip_id_equal(&digest[kept].id, &digest[i].id)) {
            kept++;
        }
        digest[kept] = digest[i];
    }
    return kept + 1;
}

static size_t decode_digest_v0(struct gossip_decoder *d, struct reader *r)
{
    size_t count = reader_u16le(r);

    if (r->failed || count > r->rest.size / GOSSIP_DIGEST_ENTRY_MIN_BYTES) {
        drop(d, GOSSIP_DROP_DIGEST);
    }
    for (size_t i = 0; i < count && d->why == GOSSIP_DROP_NONE; i++) {
        decode_digest_entry(d, r, &d->digest[i]);
    }
    return count;
}

static size_t decode_digest_v1(struct gossip_decoder *d, struct reader *r)
{
    struct bytes plain;
    struct reader entries;
    size_t count = 0;
    bool is_truncated;

    drop(d, gossip_blocks_read(&d->digest_blocks, r, &plain, &is_truncated));
    if (is_truncated) {
        drop(d, GOSSIP_DROP_DIGEST_LARGE);
    }
    entries = reader_of(plain);
    while (d->why == GOSSIP_DROP_NONE && entries.rest.size > 0) {
        decode_digest_entry(d, &entries, &d->digest[count++]);
    }
    return count;
}

static void decode_digest(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    size_t count = m->version == GOSSIP_V0 ? decode_digest_v0(d, r) : decode_digest_v1(d, r);

    if (d->why == GOSSIP_DROP_NONE) {
        m->digest = d->digest;
        m->digest_count = make_ascending(d->digest, count);
    }
}

static void decode_cluster(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    m->cluster = reader_string16(r);
    if (r->failed) {
        drop(d, GOSSIP_DROP_CLUSTER);
    } else if (!bytes_is_utf8(m->cluster)) {
        drop(d, GOSSIP_DROP_TEXT);
    }
}

/* ---- delta ---- */

/* Returns the node delta that is being decoded, or NULL before the first Node operation. */
static struct gossip_node_delta *current_node(
        struct gossip_decoder *d, const struct gossip_message *m)
{
    return m->node_count == 0 ? NULL : &d->nodes[m->node_count - 1];
}

/* Each function below decodes one operation whose tag has already been read. If the operation is
 * truncated, the reader fails and nothing is added to the message. */

static void decode_node(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    struct gossip_node_delta *node = &d->nodes[m->node_count];

    *node = (struct gossip_node_delta){.first_entry = m->entry_count};
    drop(d, gossip_id_decode(r, &node->id));
    node->last_gc = reader_u64le(r);
    node->from_excluded = reader_u64le(r);
    if (!r->failed) {
        m->node_count++;
    }
}

/* Validates an entry of the node delta `node`, which is NULL before the first Node operation. */
static enum gossip_drop check_entry(
        const struct gossip_entry *entry, uint8_t status, const struct gossip_node_delta *node)
{
    if (node == NULL) {
        return GOSSIP_DROP_OP_ORPHAN;
    }
    if (!bytes_is_utf8(entry->key) || !bytes_is_utf8(entry->value)) {
        return GOSSIP_DROP_TEXT;
    }
    if (status > KV_DELETE_AFTER_TTL) {
        return GOSSIP_DROP_OP_STATUS;
    }
    if (entry->version <= node->max_version) {
        return GOSSIP_DROP_OP_VERSION;
    }
    return GOSSIP_DROP_NONE;
}

static void decode_entry(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    struct gossip_entry *entry = &d->entries[m->entry_count];
    struct gossip_node_delta *node = current_node(d, m);
    uint8_t status;

    entry->key_prefix = bytes_of(NULL, 0);
    entry->key = reader_string16(r);
    entry->value = reader_string16(r);
    entry->version = reader_u64le(r);
    status = reader_u8(r);
    if (r->failed) {
        return;
    }
    drop(d, check_entry(entry, status, node));
    if (d->why == GOSSIP_DROP_NONE) {
        entry->status = (enum kv_status)status;
        m->entry_count++;
        node->entry_count++;
        node->max_version = entry->version;
    }
}

static void decode_max_version(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    uint64_t max_version = reader_u64le(r);
    struct gossip_node_delta *node = current_node(d, m);

    if (r->failed) {
        return;
    }
    if (node == NULL) {
        drop(d, GOSSIP_DROP_OP_ORPHAN);
    } else if (max_version < node->max_version) {
        drop(d, GOSSIP_DROP_OP_LOWERED);
    } else {
        node->max_version = max_version;
    }
}

/* An incomplete last operation is an error, unless this decoder truncated the stream at its own
 * size limit. */
static void decode_ops(struct gossip_decoder *d, struct bytes plain, struct gossip_message *m)
{
    static void (*const decode_op[])(
            struct gossip_decoder *, struct reader *, struct gossip_message *) = {
            [GOSSIP_OP_NODE] = decode_node,
            [GOSSIP_OP_KEY_VALUE] = decode_entry,
            [GOSSIP_OP_SET_MAX_VERSION] = decode_max_version,
    };
    struct reader r = reader_of(plain);

    while (d->why == GOSSIP_DROP_NONE && !r.failed && r.rest.size > 0) {
        uint8_t op = reader_u8(&r);

        if (op > GOSSIP_OP_SET_MAX_VERSION) {
            drop(d, GOSSIP_DROP_OP_TAG);
        } else {
            decode_op[op](d, &r, m);
        }
    }
    if (r.failed && !m->is_truncated) {
        drop(d, GOSSIP_DROP_OP);
    }
}

/* True if two node deltas describe the same member. Comparing only the hashes of the identities is
 * safe, because a collision merely causes this message to be dropped. */
static bool has_duplicate(struct gossip_decoder *d, size_t node_count)
{
    for (size_t i = 0; i < node_count; i++) {
        d->node_hashes[i] = gossip_id_hash(&d->nodes[i].id);
    }
    qsort(d->node_hashes, node_count, sizeof(d->node_hashes[0]), sort_compare_id);
    for (size_t i = 1; i < node_count; i++) {
        if (d->node_hashes[i - 1] == d->node_hashes[i]) {
            return true;
        }
    }
    return false;
}

static void decode_delta(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    const struct gossip_node_delta *last;
    struct bytes plain;

    drop(d, gossip_blocks_read(&d->delta_blocks, r, &plain, &m->is_truncated));
    m->nodes = d->nodes;
    m->entries = d->entries;
    decode_ops(d, plain, m);
    if (d->why == GOSSIP_DROP_NONE && has_duplicate(d, m->node_count)) {
        drop(d, GOSSIP_DROP_OP_TWICE);
    }
    last = current_node(d, m);
    if (m->is_truncated && last != NULL && last->max_version == 0) {
        /* Discard the last Node operation, because all its entries were cut off. */
        m->node_count--;
    }
}

/* ---- message ---- */

static void decode_body(struct gossip_decoder *d, struct reader *r, struct gossip_message *m)
{
    if (m->type == GOSSIP_SYN || m->type == GOSSIP_SYN_ACK) {
        decode_digest(d, r, m);
    }
    if (d->why != GOSSIP_DROP_NONE || m->type == GOSSIP_BAD_CLUSTER) {
        return;
    }
    if (m->type == GOSSIP_SYN) {
        decode_cluster(d, r, m);
    } else {
        decode_delta(d, r, m);
    }
}

static enum gossip_drop decode_header(struct reader *r, struct gossip_message *m)
{
    uint16_t magic = reader_u16le(r);
    uint8_t version = reader_u8(r);
    uint8_t type;

    if (r->failed) {
        return GOSSIP_DROP_HEADER;
    }
    if (magic != GOSSIP_MAGIC) {
        return GOSSIP_DROP_MAGIC;
    }
    if (version > GOSSIP_V1) {
        return GOSSIP_DROP_VERSION;
    }
    type = reader_u8(r);
    if (r->failed) {
        return GOSSIP_DROP_HEADER;
    }
    if (type > GOSSIP_BAD_CLUSTER) {
        return GOSSIP_DROP_TYPE;
    }
    m->version = (enum gossip_version)version;
    m->type = (enum gossip_type)type;
    return GOSSIP_DROP_NONE;
}

enum gossip_drop gossip_decode(
        struct gossip_decoder *d, struct bytes datagram, struct gossip_message *m)
{
    struct reader r = reader_of(datagram);

    *m = (struct gossip_message){.digest = NULL};
    d->why = decode_header(&r, m);
    if (d->why == GOSSIP_DROP_NONE) {
        decode_body(d, &r, m);
    }
    if (d->why != GOSSIP_DROP_NONE) {
        *m = (struct gossip_message){.digest = NULL};
        return d->why;
    }
    /* Any remaining bytes are ignored unless they form a Weft trailer. */
    m->has_trailer = !m->is_truncated && gossip_trailer_decode(&r, &m->trailer);
    return GOSSIP_DROP_NONE;
}
