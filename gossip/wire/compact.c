#include "gossip/wire/compact.h"

#include <assert.h>
#include <string.h>

#include "base/hash.h"

enum {
    /* The maximum size of the fields before the bitmap: header, hash, `first` and `size`. */
    SPAN_MAX_BYTES = GOSSIP_HEADER_BYTES + 8 + 10 + 2,
};

static const uint8_t HEADER[GOSSIP_HEADER_BYTES] = {0x53, 0xb0, GOSSIP_V1, 5};

static size_t bitmap_bytes(size_t count)
{
    return (count + 7) / 8;
}

static uint64_t versions_since_gc(const struct gossip_digest_entry *entry)
{
    return entry->max_version - entry->last_gc;
}

uint64_t gossip_compact_hash(uint64_t hash, const struct gossip_id *id)
{
    uint8_t memory[8 + GOSSIP_COMPACT_ID_MAX_BYTES];
    struct writer w = writer_of(memory, sizeof(memory));

    writer_u64le(&w, hash);
    gossip_id_encode(&w, id);
    assert(!w.failed);
    return hash_xxh3(writer_bytes(&w));
}

/* --- encoding ----------------------------------------------------------- */

static void write_varint(struct writer *w, uint64_t value)
{
    while (value >= 0x80) {
        writer_u8(w, (uint8_t)(value | 0x80));
        value >>= 7;
    }
    writer_u8(w, (uint8_t)value);
}

/* The zigzag encoding maps the differences 0, -1, 1 and -2 to 0, 1, 2 and 3, and so on. */
static void write_difference(struct writer *w, uint64_t difference)
{
    write_varint(w, (difference << 1) ^ (0 - (difference >> 63)));
}

bool gossip_compact_add(struct gossip_compact *c, const struct gossip_digest_entry *entry,
        bool has_entry, size_t room_bytes)
{
    struct writer w = writer_of(c->counters, sizeof(c->counters));

    w.size = c->counters_bytes;
    if (has_entry) {
        write_difference(&w, entry->heartbeat - c->previous.heartbeat);
        write_difference(&w, entry->last_gc - c->previous.last_gc);
        write_difference(&w, versions_since_gc(entry) - versions_since_gc(&c->previous));
    }
    if (w.failed || c->count == GOSSIP_COMPACT_MEMBERS_MAX ||
            SPAN_MAX_BYTES + bitmap_bytes(c->count + 1) + w.size > room_bytes) {
        return false;
    }
    if (has_entry) {
        c->bitmap[c->count / 8] |= (uint8_t)(1U << c->count % 8);
        c->counters_bytes = w.size;
        c->previous = *entry;
    }
    c->has_bitmap |= !has_entry;
    c->hash = gossip_compact_hash(c->hash, &entry->id);
    c->count++;
    return true;
}

static void write_span(struct writer *w, const struct gossip_compact *c)
{
    writer_put(w, bytes_of(HEADER, sizeof(HEADER)));
    writer_u64le(w, c->hash);
    write_varint(w, c->first);
    write_varint(w, 2 * c->count + (c->has_bitmap ? 1 : 0));
    if (c->has_bitmap) {
        writer_put(w, bytes_of(c->bitmap, bitmap_bytes(c->count)));
    }
}

size_t gossip_compact_bytes(const struct gossip_compact *c)
{
    uint8_t memory[SPAN_MAX_BYTES + sizeof(c->bitmap)];
    struct writer w = writer_of(memory, sizeof(memory));

    write_span(&w, c);
    return w.size + c->counters_bytes;
}

struct bytes gossip_compact_encode(
        const struct gossip_compact *c, uint8_t *datagram, size_t message_bytes)
{
    struct writer w = writer_of(datagram, gossip_compact_bytes(c));

    memmove(datagram + w.capacity, datagram, message_bytes);
    write_span(&w, c);
    writer_put(&w, bytes_of(c->counters, c->counters_bytes));
    assert(!w.failed && w.size == w.capacity);
    return bytes_of(datagram, w.size + message_bytes);
}

/* --- decoding ----------------------------------------------------------- */

/* Reads a varint. Sets `r->failed` if the value does not fit into 64 bits. */
static uint64_t read_varint(struct reader *r)
{
    uint64_t value = 0;

    for (unsigned shift = 0; shift < 64; shift += 7) {
        uint8_t byte = reader_u8(r);

        if (shift == 63 && byte > 1) {
            r->failed = true;
        }
        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            break;
        }
    }
    return value;
}

static uint64_t read_difference(struct reader *r)
{
    uint64_t zigzag = read_varint(r);

    return (zigzag >> 1) ^ (0 - (zigzag & 1));
}

void gossip_compact_read_entry(struct reader *r, struct gossip_digest_entry *entry)
{
    uint64_t since_gc = versions_since_gc(entry);

    entry->heartbeat += read_difference(r);
    entry->last_gc += read_difference(r);
    entry->max_version = entry->last_gc + since_gc + read_difference(r);
}

bool gossip_compact_has_entry(const struct gossip_compact *c, size_t position)
{
    assert(position < c->count);
    return !c->has_bitmap || (c->bitmap[position / 8] & 1U << position % 8) != 0;
}

bool gossip_is_compact(struct bytes datagram)
{
    return bytes_starts_with(datagram, bytes_of(HEADER, sizeof(HEADER)));
}

static bool decode_counters(struct gossip_compact *c, struct reader *r)
{
    struct writer counters = writer_of(c->counters, sizeof(c->counters));
    const struct bytes start = r->rest;

    for (size_t i = 0; i < c->count; i++) {
        if (gossip_compact_has_entry(c, i)) {
            gossip_compact_read_entry(r, &c->previous);
        }
    }
    writer_put(&counters, bytes_of(start.data, start.size - r->rest.size));
    c->counters_bytes = counters.size;
    return !r->failed && !counters.failed;
}

bool gossip_compact_decode(struct gossip_compact *c, struct bytes datagram, struct bytes *message)
{
    struct writer bitmap = writer_of(c->bitmap, sizeof(c->bitmap));
    struct reader r = reader_of(datagram);
    uint64_t size;

    (void)reader_take(&r, sizeof(HEADER));
    *c = (struct gossip_compact){.hash = reader_u64le(&r)};
    c->first = read_varint(&r);
    size = read_varint(&r);
    if (!gossip_is_compact(datagram) || size / 2 > GOSSIP_COMPACT_MEMBERS_MAX) {
        return false;
    }
    c->count = (size_t)(size / 2);
    c->has_bitmap = size % 2 == 1;
    if (c->has_bitmap) {
        writer_put(&bitmap, reader_take(&r, bitmap_bytes(c->count)));
    }
    if (!decode_counters(c, &r)) {
        return false;
    }
    *message = r.rest;
    return true;
}
