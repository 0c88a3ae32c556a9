#include "gossip/wire/envelope.h"

#include <sodium.h>

#include "base/reader.h"
#include "base/writer.h"
#include "gossip/wire/encode.h"

enum {
    MAGIC = 0x4657, /* The bytes "WF", which differ from chitchat's magic number 0xB053. */
    VERSION = 1,
    ID_BYTES = 8,
    HEADER_BYTES = 3 + ID_BYTES + KEYRING_CLUSTER_TAG_BYTES,
    NONCE_BYTES = crypto_aead_xchacha20poly1305_ietf_NPUBBYTES,
    TAG_BYTES = crypto_aead_xchacha20poly1305_ietf_ABYTES,
    INNER_BYTES = 3 * 8,
};

static_assert(GOSSIP_ENVELOPE_BYTES == HEADER_BYTES + NONCE_BYTES + INNER_BYTES + TAG_BYTES,
        "as the header says");

struct associated_data {
    uint8_t bytes[HEADER_BYTES + GOSSIP_CLUSTER_MAX_BYTES];
    size_t size;
};

static struct associated_data associated_data_of(const struct keyring *ring, struct bytes header)
{
    struct associated_data data;
    struct writer w = writer_of(data.bytes, sizeof(data.bytes));

    writer_put(&w, header);
    writer_put(&w, ring->cluster);
    assert(!w.failed);
    data.size = w.size;
    return data;
}

struct bytes gossip_envelope_seal(const struct keyring *ring, const struct keyring_key *key,
        const struct gossip_envelope *envelope, uint8_t *datagram)
{
    struct writer w = writer_of(datagram, GOSSIP_DATAGRAM_BYTES - (size_t)TAG_BYTES);
    uint8_t *nonce = datagram + HEADER_BYTES;
    uint8_t *inner = nonce + NONCE_BYTES;
    struct associated_data data;

    writer_u16le(&w, MAGIC);
    writer_u8(&w, VERSION);
    writer_u64be(&w, key->id);
    writer_put(&w, bytes_of(key->cluster_tag, sizeof(key->cluster_tag)));
    data = associated_data_of(ring, writer_bytes(&w));
    randombytes_buf(nonce, NONCE_BYTES);
    w.size += NONCE_BYTES;
    writer_u64le(&w, envelope->to_token);
    writer_u64le(&w, envelope->from_token);
    writer_u64le(&w, envelope->counter);
    writer_put(&w, envelope->message);
    if (w.failed) {
        return bytes_of(NULL, 0);
    }
    (void)crypto_aead_xchacha20poly1305_ietf_encrypt(inner, NULL, inner,
            INNER_BYTES + envelope->message.size, data.bytes, data.size, NULL, nonce, key->gossip);
    return bytes_of(datagram, w.size + TAG_BYTES);
}

static enum gossip_envelope_drop read_header(const struct keyring *ring, struct reader *r,
        struct gossip_envelope *envelope, const struct keyring_key **key)
{
    uint16_t magic = reader_u16le(r);
    uint8_t version = reader_u8(r);
    uint64_t id = reader_u64be(r);
    struct bytes tag = reader_take(r, KEYRING_CLUSTER_TAG_BYTES);

    if (magic != MAGIC || version != VERSION) {
        return GOSSIP_ENVELOPE_PLAIN;
    }
    if (r->failed || r->rest.size < NONCE_BYTES + INNER_BYTES + TAG_BYTES) {
        return GOSSIP_ENVELOPE_SHORT;
    }
    envelope->key = id;
    *key = keyring_find(ring, id);
    if (*key == NULL) {
        return GOSSIP_ENVELOPE_UNKNOWN_KEY;
    }
    return bytes_equal(tag, bytes_of((*key)->cluster_tag, sizeof((*key)->cluster_tag)))
                   ? GOSSIP_ENVELOPE_OPENED
                   : GOSSIP_ENVELOPE_OTHER_CLUSTER;
}

uint64_t gossip_envelope_key(struct bytes datagram)
{
    const struct keyring none = {.count = 0};
    struct gossip_envelope envelope = {.key = 0};
    struct reader r = reader_of(datagram);
    const struct keyring_key *key;

    (void)read_header(&none, &r, &envelope, &key);
    return envelope.key;
}

enum gossip_envelope_drop gossip_envelope_open(const struct keyring *ring, struct bytes datagram,
        uint8_t *plain, struct gossip_envelope *envelope, const struct keyring_key **key)
{
    struct reader r = reader_of(datagram);
    enum gossip_envelope_drop why;
    struct associated_data data;
    struct bytes nonce;

    *key = NULL;
    why = read_header(ring, &r, envelope, key);
    if (why != GOSSIP_ENVELOPE_OPENED) {
        return why;
    }
    data = associated_data_of(ring, bytes_of(datagram.data, HEADER_BYTES));
    nonce = reader_take(&r, NONCE_BYTES);
    if (r.rest.size > GOSSIP_DATAGRAM_BYTES ||
            crypto_aead_xchacha20poly1305_ietf_decrypt(plain, NULL, NULL, r.rest.data, r.rest.size,
                    data.bytes, data.size, nonce.data, (*key)->gossip) != 0) {
        return GOSSIP_ENVELOPE_FORGED;
    }
    r = reader_of(bytes_of(plain, r.rest.size - TAG_BYTES));
    envelope->to_token = reader_u64le(&r);
    envelope->from_token = reader_u64le(&r);
    envelope->counter = reader_u64le(&r);
    envelope->message = r.rest;
    return GOSSIP_ENVELOPE_OPENED;
}
