#include "gossip/wire/parts.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/hash.h"
#include "base/reader.h"
#include "base/writer.h"

enum {
    TYPE_PART = 4,
};

static_assert(GOSSIP_PARTS_MAX <= 64, "a bit for each part");

/* --- splitting ---------------------------------------------------------- */

void gossip_split_begin(struct gossip_split *s, struct bytes message)
{
    assert(message.size > 0 && message.size <= GOSSIP_DATAGRAM_BYTES);
    s->message = message;
    s->hash = hash_xxh3(message);
    s->next = 0;
}

bool gossip_split_next(struct gossip_split *s, struct bytes *datagram)
{
    struct writer w = writer_of(s->datagram, sizeof(s->datagram));
    size_t count = (s->message.size + GOSSIP_PART_BYTES - 1) / GOSSIP_PART_BYTES;
    size_t offset = s->next * GOSSIP_PART_BYTES;

    if (s->next == count) {
        return false;
    }
    writer_u16le(&w, GOSSIP_MAGIC);
    writer_u8(&w, GOSSIP_V0);
    writer_u8(&w, TYPE_PART);
    writer_u64le(&w, s->hash);
    writer_u8(&w, (uint8_t)s->next);
    writer_u8(&w, (uint8_t)count);
    writer_put(&w,
            bytes_of(s->message.data + offset, MIN(s->message.size - offset, GOSSIP_PART_BYTES)));
    assert(!w.failed);
    s->next++;
    *datagram = writer_bytes(&w);
    return true;
}

/* --- reassembly --------------------------------------------------------- */

void gossip_reassembler_close(struct gossip_reassembler *j)
{
    for (size_t i = 0; i < GOSSIP_REASSEMBLIES_MAX; i++) {
        free(j->slots[i].memory);
    }
    *j = (struct gossip_reassembler){.parts_added = 0};
}

bool gossip_is_part(struct bytes datagram)
{
    struct reader r = reader_of(datagram);

    return reader_u16le(&r) == GOSSIP_MAGIC && reader_u8(&r) == GOSSIP_V0 &&
           reader_u8(&r) == TYPE_PART && !r.failed;
}

/* Returns the slot in which this message is being reassembled. A new message gets a free slot, or
 * evicts the least recently used message. */
static struct gossip_reassembly *find_or_take_slot(
        struct gossip_reassembler *j, uint64_t hash, size_t count)
{
    struct gossip_reassembly *oldest = &j->slots[0];

    for (size_t i = 0; i < GOSSIP_REASSEMBLIES_MAX; i++) {
        struct gossip_reassembly *reassembly = &j->slots[i];

        if (reassembly->count == count && reassembly->hash == hash) {
            return reassembly;
        }
        if (reassembly->last_used < oldest->last_used) {
            oldest = reassembly;
        }
    }
    oldest->hash = hash;
    oldest->count = count;
    oldest->received = 0;
    return oldest;
}

static bool is_valid(size_t index, size_t count, size_t bytes)
{
    bool is_last = index + 1 == count;

    return count > 1 && count <= GOSSIP_PARTS_MAX && index < count &&
           (is_last ? bytes > 0 : bytes == GOSSIP_PART_BYTES) &&
           index * GOSSIP_PART_BYTES + bytes <= GOSSIP_DATAGRAM_BYTES;
}

static void release(struct gossip_reassembly *reassembly)
{
    reassembly->count = 0;
    reassembly->last_used = 0;
}

bool gossip_reassembler_add(
        struct gossip_reassembler *j, struct bytes datagram, struct bytes *message)
{
    struct reader r = reader_of(bytes_skip(datagram, GOSSIP_HEADER_BYTES));
    uint64_t hash = reader_u64le(&r);
    size_t index = reader_u8(&r);
    size_t count = reader_u8(&r);
    struct gossip_reassembly *reassembly;

    *message = bytes_of(NULL, 0);
    if (r.failed || !is_valid(index, count, r.rest.size)) {
        return false;
    }
    reassembly = find_or_take_slot(j, hash, count);
    if (reassembly->memory == NULL) {
        reassembly->memory = malloc(GOSSIP_PARTS_MAX * GOSSIP_PART_BYTES);
    }
    if (reassembly->memory == NULL) {
        release(reassembly);
        return false;
    }
    memcpy(reassembly->memory + index * GOSSIP_PART_BYTES, r.rest.data, r.rest.size);
    reassembly->received |= UINT64_C(1) << index;
    reassembly->last_used = ++j->parts_added;
    if (index + 1 == count) {
        reassembly->size = index * GOSSIP_PART_BYTES + r.rest.size;
    }
    if (reassembly->received != UINT64_MAX >> (64 - count)) {
        return true;
    }
    *message = bytes_of(reassembly->memory, reassembly->size);
    release(reassembly);
    return hash_xxh3(*message) == hash;
}
