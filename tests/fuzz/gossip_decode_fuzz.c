/* Fuzz target of the decoder: arbitrary bytes as a datagram. What is accepted
 * is encoded and decoded again, as far as it fits.
 *
 * The first byte of the input selects a valid header to put before the rest. Or
 * the rest describes repeated plain bytes that are compressed into a delta or
 * digest, up to the bound and beyond, because a fuzzer does not find compressed
 * data by itself. */
#include <stdbool.h>
#include <string.h>

#include "gossip/wire/blocks.h"
#include "gossip/wire/decode.h"
#include "gossip/wire/encode.h"
#include "gossip/wire/id.h"
#include "tests/fuzz/expand.h"

enum {
    INFLATED = 8, /* the first byte, where 0 to 7 are the headers */
};

struct fuzz {
    struct gossip_decoder first;
    struct gossip_decoder second;
    struct gossip_encoder encoder;
    struct gossip_blocks_writer blocks;
    uint8_t datagram[GOSSIP_DATAGRAM_BYTES];
};

/* libFuzzer offers no other place to keep state between runs. */
static struct fuzz *fuzz_of_process(void)
{
    static struct fuzz *fuzz;

    if (fuzz == NULL) {
        fuzz = malloc(sizeof(*fuzz));
        assert(fuzz != NULL);
        gossip_decoder_init(&fuzz->first);
        gossip_decoder_init(&fuzz->second);
        gossip_encoder_init(&fuzz->encoder);
        gossip_blocks_writer_init(&fuzz->blocks);
    }
    return fuzz;
}

/* Writes one node and its entries; false if something does not fit. */
static bool write_node(struct gossip_encoder *e, const struct gossip_message *m,
        const struct gossip_node_delta *node)
{
    if (!gossip_encode_node(e, &node->id, node->last_gc, node->from_excluded)) {
        return false;
    }
    for (size_t i = 0; i < node->entry_count; i++) {
        if (!gossip_encode_entry(e, &m->entries[node->first_entry + i])) {
            return false;
        }
    }
    return node->entry_count > 0 || gossip_encode_max_version(e, node->max_version);
}

/* Writes the message; false if not all of it fits. */
static bool write_message(struct fuzz *f, const struct gossip_message *m)
{
    struct bytes cluster = m->cluster;
    bool is_whole = true;

    if (cluster.size > GOSSIP_CLUSTER_MAX_BYTES) {
        return false;
    }
    gossip_encode_begin(&f->encoder, m->version, m->type, cluster, f->datagram);
    for (size_t i = 0; i < m->digest_count && is_whole; i++) {
        is_whole = gossip_encode_digest_entry(&f->encoder, &m->digest[i]);
    }
    for (size_t i = 0; i < m->node_count && is_whole; i++) {
        (void)gossip_encode_delta(&f->encoder);
        is_whole = write_node(&f->encoder, m, &m->nodes[i]);
    }
    return is_whole;
}

static void assert_same_digest(const struct gossip_message *a, const struct gossip_message *b)
{
    assert(a->digest_count == b->digest_count);
    for (size_t i = 0; i < a->digest_count; i++) {
        assert(gossip_id_equal(&a->digest[i].id, &b->digest[i].id));
        assert(a->digest[i].heartbeat == b->digest[i].heartbeat);
        assert(a->digest[i].last_gc == b->digest[i].last_gc);
        assert(a->digest[i].max_version == b->digest[i].max_version);
        assert(gossip_digest_find(a, &b->digest[i].id) == &a->digest[i]);
    }
}

static void assert_same_nodes(const struct gossip_message *a, const struct gossip_message *b)
{
    assert(a->node_count == b->node_count);
    for (size_t i = 0; i < a->node_count; i++) {
        const struct gossip_node_delta *x = &a->nodes[i];
        const struct gossip_node_delta *y = &b->nodes[i];

        assert(gossip_id_equal(&x->id, &y->id));
        assert(x->last_gc == y->last_gc);
        assert(x->from_excluded == y->from_excluded);
        assert(x->entry_count == y->entry_count);
        /* a SetMaxVersion after entries is not written again */
        assert(x->entry_count > 0 || x->max_version == y->max_version);
    }
}

static void assert_same_entries(const struct gossip_message *a, const struct gossip_message *b)
{
    assert(a->entry_count == b->entry_count);
    for (size_t i = 0; i < a->entry_count; i++) {
        assert(bytes_equal(a->entries[i].key, b->entries[i].key));
        assert(bytes_equal(a->entries[i].value, b->entries[i].value));
        assert(a->entries[i].version == b->entries[i].version);
        assert(a->entries[i].status == b->entries[i].status);
    }
}

/* Each node id has exactly one name. */
static void assert_names(const struct gossip_message *m)
{
    for (size_t i = 0; i < m->digest_count; i++) {
        char name[GOSSIP_NODE_NAME_BYTES];
        uint64_t id;

        if (gossip_node_id_parse(m->digest[i].id.node_id, &id)) {
            assert(id > 0);
            assert(bytes_equal_text(m->digest[i].id.node_id, gossip_node_name(id, name)));
        }
    }
}

static void try_datagram(struct fuzz *f, struct bytes datagram)
{
    struct gossip_message m;
    struct gossip_message again;
    struct bytes written;

    if (gossip_decode(&f->first, datagram, &m) != GOSSIP_DROP_NONE) {
        return;
    }
    assert_names(&m);
    if (!write_message(f, &m)) {
        return; /* an unfinished message can be replaced */
    }
    written = gossip_encode_finish(&f->encoder);
    assert(gossip_decode(&f->second, written, &again) == GOSSIP_DROP_NONE);
    if (again.is_truncated) {
        return; /* with all their versions they exceed the bound */
    }
    assert(m.version == again.version && m.type == again.type);
    assert(bytes_equal(m.cluster, again.cluster));
    assert_same_digest(&m, &again);
    assert_same_nodes(&m, &again);
    assert_same_entries(&m, &again);
}

/* Repeats bytes of the input, with the number of the repetition at one
 * position, because duplicates are rejected early. */
static void write_again_and_again(struct fuzz *f, struct reader *r)
{
    struct bytes some = fuzz_bytes(r, 255);
    size_t place = reader_u8(r);
    size_t times = 1 + fuzz_below(r, UINT16_MAX);
    bool fits = true;

    for (size_t i = 0; i < times && fits; i++) {
        struct writer item = gossip_blocks_item(&f->blocks);

        writer_put(&item, some);
        if (!item.failed && place + 2 <= some.size) {
            item.data[place] = (uint8_t)i;
            item.data[place + 1] = (uint8_t)(i >> 8);
        }
        fits = gossip_blocks_append(&f->blocks, &item);
    }
}

/* An Ack begins with its delta, a V1 Syn with its digest. */
static void try_inflated(struct fuzz *f, struct reader *r)
{
    uint8_t datagram[GOSSIP_DATAGRAM_BYTES] = {0x53, 0xb0, GOSSIP_V1, GOSSIP_ACK};
    size_t size;

    datagram[3] = fuzz_is(r) ? GOSSIP_SYN : GOSSIP_ACK;
    gossip_blocks_begin(&f->blocks, datagram + 4, sizeof(datagram) - 6, GOSSIP_BLOCK_BYTES);
    while (fuzz_continues(r)) {
        write_again_and_again(f, r);
    }
    size = 4 + gossip_blocks_finish(&f->blocks).size;
    if (datagram[3] == GOSSIP_SYN) {
        memset(datagram + size, 0, 2); /* the cluster "" */
        size += 2;
    }
    try_datagram(f, bytes_of(datagram, size));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint8_t headers[8][4] = {
            {0x53, 0xb0, GOSSIP_V0, GOSSIP_SYN},
            {0x53, 0xb0, GOSSIP_V0, GOSSIP_SYN_ACK},
            {0x53, 0xb0, GOSSIP_V0, GOSSIP_ACK},
            {0x53, 0xb0, GOSSIP_V0, GOSSIP_BAD_CLUSTER},
            {0x53, 0xb0, GOSSIP_V1, GOSSIP_SYN},
            {0x53, 0xb0, GOSSIP_V1, GOSSIP_SYN_ACK},
            {0x53, 0xb0, GOSSIP_V1, GOSSIP_ACK},
            {0x53, 0xb0, GOSSIP_V1, GOSSIP_BAD_CLUSTER},
    };
    struct fuzz *f = fuzz_of_process();
    struct bytes datagram;
    uint8_t *copy;

    if (size > 0 && data[0] == INFLATED) {
        try_inflated(f, &(struct reader){.rest = bytes_of(data + 1, size - 1)});
        return 0;
    }
    if (size == 0 || data[0] >= 8) {
        datagram = fuzz_expand(bytes_of(data, size), GOSSIP_DATAGRAM_BYTES);
    } else {
        copy = malloc(4 + size - 1);
        assert(copy != NULL);
        memcpy(copy, headers[data[0]], 4);
        memcpy(copy + 4, data + 1, size - 1);
        datagram = fuzz_expand(bytes_of(copy, 4 + size - 1), GOSSIP_DATAGRAM_BYTES);
        free(copy);
    }
    try_datagram(f, datagram);
    fuzz_free(datagram);
    return 0;
}
