#include "gossip/wire/encode.h"

#include <assert.h>

void gossip_encoder_init(struct gossip_encoder *e)
{
    *e = (struct gossip_encoder){.limit_bytes = GOSSIP_DATAGRAM_BYTES};
    gossip_blocks_writer_init(&e->blocks);
}

void gossip_encoder_close(struct gossip_encoder *e)
{
    gossip_blocks_writer_close(&e->blocks);
}

static struct writer rest_of(const struct gossip_encoder *e)
{
    return writer_of(e->out.data + e->out.size, e->out.capacity - e->out.size);
}

static void begin_blocks(struct gossip_encoder *e)
{
    struct writer rest = rest_of(e);

    gossip_blocks_begin(&e->blocks, rest.data, rest.capacity, GOSSIP_BLOCK_BYTES);
}

/* Finishes the block stream. The blocks were written directly into the datagram, so only the
 * datagram's size needs to be updated. */
static void close_blocks(struct gossip_encoder *e)
{
    e->out.size += gossip_blocks_finish(&e->blocks).size;
}

/* --- digest --- */

/* Begins the digest, and reserves room for what must follow it: the cluster's name in a Syn, or at
 * least an empty delta in a SynAck. */
static void begin_digest(struct gossip_encoder *e)
{
    e->state = GOSSIP_ENCODER_DIGEST;
    e->entry_count = 0;
    e->plain_bytes = 0;
    e->out.capacity = e->limit_bytes - (e->type == GOSSIP_SYN ? 2 + e->cluster.size : (size_t)1);
    if (e->version == GOSSIP_V0) {
        writer_u16le(&e->out, 0); /* close_digest fills in this entry count. */
    } else {
        begin_blocks(e);
        e->blocks.is_fast = true;
    }
}

static void close_digest(struct gossip_encoder *e)
{
    struct writer count = writer_of(e->out.data + GOSSIP_HEADER_BYTES, 2);

    if (e->version == GOSSIP_V0) {
        assert(e->entry_count <= UINT16_MAX);
        writer_u16le(&count, (uint16_t)e->entry_count);
    } else {
        close_blocks(e);
    }
    e->out.capacity = e->limit_bytes;
}

size_t gossip_digest_entry_bytes(const struct gossip_id *id)
{
    return gossip_id_bytes(id) + 8 + 8 + 8;
}

size_t gossip_encode_digest_room(const struct gossip_encoder *e)
{
    return e->version == GOSSIP_V0 ? rest_of(e).capacity : gossip_blocks_room(&e->blocks);
}

bool gossip_encode_digest_entry(struct gossip_encoder *e, const struct gossip_digest_entry *entry)
{
    struct writer item = e->version == GOSSIP_V0 ? rest_of(e) : gossip_blocks_item(&e->blocks);

    assert(e->state == GOSSIP_ENCODER_DIGEST);
    gossip_id_encode(&item, &entry->id);
    writer_u64le(&item, entry->heartbeat);
    writer_u64le(&item, entry->last_gc);
    writer_u64le(&item, entry->max_version);
    if (item.failed || item.size > GOSSIP_PLAIN_MAX_BYTES - e->plain_bytes) {
        return false;
    }
    if (e->version == GOSSIP_V0) {
        e->out.size += item.size;
    } else {
        (void)gossip_blocks_append(&e->blocks, &item);
    }
    e->entry_count++;
    e->plain_bytes += item.size;
    return true;
}

/* --- delta --- */

size_t gossip_encode_delta(struct gossip_encoder *e)
{
    if (e->state == GOSSIP_ENCODER_DIGEST) {
        close_digest(e);
        begin_blocks(e);
        e->state = GOSSIP_ENCODER_DELTA;
    }
    assert(e->state == GOSSIP_ENCODER_DELTA);
    return rest_of(e).capacity;
}

bool gossip_encode_is_too_large(const struct gossip_encoder *e, const struct gossip_id *id,
        const struct gossip_entry *entry)
{
    size_t bytes = 1 + gossip_id_bytes(id) + 8 + 8;

    if (entry != NULL) {
        bytes += 1 + 2 + entry->key_prefix.size + entry->key.size + 2 + entry->value.size + 8 + 1;
    }
    return bytes > gossip_blocks_room(&e->blocks);
}

static void put_node(struct writer *w, const struct gossip_node_delta *node)
{
    writer_u8(w, GOSSIP_OP_NODE);
    gossip_id_encode(w, &node->id);
    writer_u64le(w, node->last_gc);
    writer_u64le(w, node->from_excluded);
}

bool gossip_encode_node(struct gossip_encoder *e, const struct gossip_id *id, uint64_t last_gc,
        uint64_t from_excluded)
{
    struct writer item = gossip_blocks_item(&e->blocks);

    assert(e->state == GOSSIP_ENCODER_DELTA);
    e->node = (struct gossip_node_delta){
            .id = *id, .last_gc = last_gc, .from_excluded = from_excluded};
    put_node(&item, &e->node);
    e->is_node_held = from_excluded == 0 && last_gc > 0;
    return e->is_node_held ? !item.failed : gossip_blocks_append(&e->blocks, &item);
}

/* Begins an operation of the current node delta. If the delta's Node operation has not been written
 * yet (`is_node_held`), the two operations form one item, so that either both are written or
 * neither is. */
static struct writer begin_op(struct gossip_encoder *e, enum gossip_op op)
{
    struct writer item = gossip_blocks_item(&e->blocks);

    if (e->is_node_held) {
        put_node(&item, &e->node);
    }
    writer_u8(&item, (uint8_t)op);
    return item;
}

static bool end_op(struct gossip_encoder *e, const struct writer *item, uint64_t version)
{
    if (!gossip_blocks_append(&e->blocks, item)) {
        return false;
    }
    e->is_node_held = false;
    e->node.max_version = version;
    return true;
}

bool gossip_encode_entry(struct gossip_encoder *e, const struct gossip_entry *entry)
{
    struct writer item = begin_op(e, GOSSIP_OP_KEY_VALUE);

    assert(entry->version > e->node.max_version);
    writer_u16le(&item, (uint16_t)(entry->key_prefix.size + entry->key.size));
    writer_put(&item, entry->key_prefix);
    writer_put(&item, entry->key);
    writer_string16(&item, entry->value);
    writer_u64le(&item, entry->version);
    writer_u8(&item, (uint8_t)entry->status);
    return end_op(e, &item, entry->version);
}

bool gossip_encode_max_version(struct gossip_encoder *e, uint64_t max_version)
{
    struct writer item = begin_op(e, GOSSIP_OP_SET_MAX_VERSION);

    assert(e->node.max_version == 0);
    writer_u64le(&item, max_version);
    return end_op(e, &item, max_version);
}

/* --- message --- */

void gossip_encode_begin(struct gossip_encoder *e, enum gossip_version version,
        enum gossip_type type, struct bytes cluster, uint8_t datagram[static GOSSIP_DATAGRAM_BYTES])
{
    assert(cluster.size <= GOSSIP_CLUSTER_MAX_BYTES);
    assert(e->limit_bytes <= GOSSIP_DATAGRAM_BYTES);
    e->version = version;
    e->type = type;
    e->cluster = cluster;
    e->out = writer_of(datagram, e->limit_bytes);
    writer_u16le(&e->out, GOSSIP_MAGIC);
    writer_u8(&e->out, (uint8_t)version);
    writer_u8(&e->out, (uint8_t)type);
    switch (type) {
    case GOSSIP_SYN:
    case GOSSIP_SYN_ACK:
        begin_digest(e);
        break;
    case GOSSIP_ACK:
        begin_blocks(e);
        e->state = GOSSIP_ENCODER_DELTA;
        break;
    case GOSSIP_BAD_CLUSTER:
        e->state = GOSSIP_ENCODER_DONE;
        break;
    }
}

struct bytes gossip_encode_finish(struct gossip_encoder *e)
{
    if (e->state != GOSSIP_ENCODER_DONE && e->type == GOSSIP_SYN) {
        close_digest(e);
        writer_string16(&e->out, e->cluster);
    } else if (e->state != GOSSIP_ENCODER_DONE) {
        (void)gossip_encode_delta(e);
        close_blocks(e);
    }
    e->state = GOSSIP_ENCODER_DONE;
    assert(!e->out.failed);
    return writer_bytes(&e->out);
}
