#include "commit/tables/journal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "commit/tables/delta.h"

/* The snapshot and the entries are frames. The checksum covers the rest of the frame.
 *
 *   file       MAGIC, then frames, each followed by zeros up to the next sector
 *   frame      checksum u64, file id u64, sequence u64, size u32, body
 *   snapshot   size of the file u32, state                           the body of frame 0
 *   entry      any number of:  'D', delta
 *              then:           'A', round, leader, keeper, keeper's epoch (each u64), delta */
static const char MAGIC[] = "weft commits 5\n";

/* A state that releases 0.5 to 0.15 have stored alone ends with this field, which covers the text
 * before it. */
#define SEAL_KEY "\"weft:checksum\""
#define SEAL_FORMAT "," SEAL_KEY ":\"%016" PRIx64 "\"}"

enum {
    MAGIC_BYTES = sizeof(MAGIC) - 1,
    CHECKSUM_BYTES = 8,
    FRAME_HEAD_BYTES = CHECKSUM_BYTES + 8 + 8 + 4,
    SEAL_BYTES = sizeof("," SEAL_KEY ":\"0123456789abcdef\"}") - 1,
    TAG_DECIDED = 'D',
    TAG_ACCEPTOR = 'A',
    /* The maximum size of an item, without its value. */
    ITEM_OVERHEAD_BYTES = 1 + 4 * 8 + COMMIT_DELTA_OVERHEAD_BYTES,
    ROOM_PER_SNAPSHOT_BYTE = 4,
    /* With this limit, the largest archive still leaves the file below 80 MiB. */
    ROOM_BYTES_MAX = 8 << 20,
};

static size_t round_up_to_sector(size_t size)
{
    return (size + COMMIT_JOURNAL_SECTOR_BYTES - 1) / COMMIT_JOURNAL_SECTOR_BYTES *
           COMMIT_JOURNAL_SECTOR_BYTES;
}

/* --- writing --- */

/* Makes room for `size` more bytes, and for the zeros that complete their sector. */
static void reserve(struct writer *w, size_t size)
{
    w->data = array_reserve(w->data, &w->capacity, round_up_to_sector(w->size + size), 1);
}

/* Empties the output, and leaves room for the head of a frame that starts at `at`. */
static void begin_frame(struct commit_journal *j, size_t at)
{
    j->output.size = 0;
    reserve(&j->output, at + FRAME_HEAD_BYTES);
    j->output.size = at + FRAME_HEAD_BYTES;
}

/* Fills in the head of the frame that starts at `at`, and returns the output as the next write. */
static struct commit_write end_frame(struct commit_journal *j, size_t at)
{
    struct writer *w = &j->output;
    struct bytes covered = bytes_skip(writer_bytes(w), at + CHECKSUM_BYTES);
    struct writer checksum = writer_of(w->data + at, CHECKSUM_BYTES);
    struct writer head = writer_of(w->data + at + CHECKSUM_BYTES, FRAME_HEAD_BYTES);
    const struct commit_write write = {
            bytes_of(w->data, round_up_to_sector(w->size)), j->offset, j->file_bytes};

    assert(!w->failed);
    writer_u64le(&head, j->file_id);
    writer_u64le(&head, j->sequence++);
    writer_u32le(&head, (uint32_t)(w->size - at - FRAME_HEAD_BYTES));
    writer_u64le(&checksum, hash_xxh3(covered));
    memset(w->data + w->size, 0, write.data.size - w->size);
    j->offset += write.data.size;
    j->has_begun_entry = false;
    return write;
}

void commit_journal_close(struct commit_journal *j)
{
    free(j->output.data);
    free(j->base.data);
    *j = (struct commit_journal){.offset = 0};
}

struct commit_write commit_journal_snapshot(
        struct commit_journal *j, uint64_t file_id, struct bytes state, size_t room_bytes)
{
    j->file_id = file_id;
    j->sequence = 0;
    j->offset = 0;
    j->base.size = 0;
    begin_frame(j, MAGIC_BYTES);
    memcpy(j->output.data, MAGIC, MAGIC_BYTES);
    room_bytes = MAX(room_bytes, MIN(ROOM_PER_SNAPSHOT_BYTE * state.size, ROOM_BYTES_MAX));
    j->file_bytes =
            round_up_to_sector(j->output.size + 4 + state.size) + round_up_to_sector(room_bytes);
    reserve(&j->output, 4 + state.size);
    writer_u32le(&j->output, (uint32_t)j->file_bytes);
    writer_put(&j->output, state);
    return end_frame(j, MAGIC_BYTES);
}

static void begin_item(struct commit_journal *j, uint8_t tag, struct bytes value)
{
    assert(value.size <= COMMIT_JOURNAL_VALUE_BYTES);
    if (!j->has_begun_entry) {
        begin_frame(j, 0);
        j->has_begun_entry = true;
    }
    reserve(&j->output, ITEM_OVERHEAD_BYTES + value.size);
    writer_u8(&j->output, tag);
}

/* An entry that outgrows the file is dropped, which also bounds it while the disk hangs. */
static void end_item(struct commit_journal *j, struct bytes value)
{
    commit_delta_encode(writer_bytes(&j->base), value, &j->output);
    if (value.size > 0) {
        j->base.size = 0;
        reserve(&j->base, value.size);
        writer_put(&j->base, value);
    }
    if (j->output.size > j->file_bytes - j->offset) {
        commit_journal_abandon_file(j);
    }
}

void commit_journal_add_decided(struct commit_journal *j, struct bytes value)
{
    assert(value.size > 0);
    if (j->offset != 0) {
        begin_item(j, TAG_DECIDED, value);
        end_item(j, value);
    }
}

bool commit_journal_append(struct commit_journal *j, const struct commit_journal_acceptor *acceptor,
        struct commit_write *write)
{
    if (j->offset == 0) {
        return false;
    }
    begin_item(j, TAG_ACCEPTOR, acceptor->accepted);
    writer_u64le(&j->output, acceptor->promised.round);
    writer_u64le(&j->output, acceptor->promised.leader);
    writer_u64le(&j->output, acceptor->keeper);
    writer_u64le(&j->output, acceptor->keeper_epoch);
    end_item(j, acceptor->accepted);
    if (j->offset == 0) {
        return false;
    }
    *write = end_frame(j, 0);
    return true;
}

void commit_journal_abandon_file(struct commit_journal *j)
{
    j->offset = 0;
}

/* --- reading --- */

struct frame_head {
    uint64_t checksum;
    uint64_t file_id;
    uint64_t sequence;
    size_t size;
};

static struct frame_head read_head(struct reader *r)
{
    struct frame_head head;

    head.checksum = reader_u64le(r);
    head.file_id = reader_u64le(r);
    head.sequence = reader_u64le(r);
    head.size = reader_u32le(r);
    return head;
}

static struct reader reader_at(struct bytes file, size_t offset)
{
    return reader_of(bytes_skip(file, MIN(offset, file.size)));
}

/* Makes the next frame the current entry. Returns false if it is missing or invalid. */
static bool take_frame(struct commit_journal_reader *r)
{
    struct reader rest = reader_at(r->file, r->offset);
    struct frame_head head = read_head(&rest);
    struct bytes body = reader_take(&rest, head.size);

    if (rest.failed || head.file_id != r->file_id || head.sequence != r->sequence ||
            head.checksum != hash_xxh3(bytes_of(r->file.data + r->offset + CHECKSUM_BYTES,
                                     FRAME_HEAD_BYTES - CHECKSUM_BYTES + body.size))) {
        return false;
    }
    r->entry = reader_of(body);
    r->sequence++;
    r->offset = round_up_to_sector(r->offset + FRAME_HEAD_BYTES + body.size);
    return true;
}

/* Returns whether an entry after the next one was begun. It need not be complete to prove that the
 * next one had been synced. */
static bool has_later_entry(const struct commit_journal_reader *r)
{
    for (size_t at = r->offset + COMMIT_JOURNAL_SECTOR_BYTES; at < r->file.size;
            at += COMMIT_JOURNAL_SECTOR_BYTES) {
        struct reader rest = reader_at(r->file, at);
        struct frame_head head = read_head(&rest);

        if (head.file_id == r->file_id && head.sequence > r->sequence) {
            return true;
        }
    }
    return false;
}

/* Returns true if the state has the right checksum, or has none. */
static bool is_seal_intact(struct bytes file)
{
    char seal[SEAL_BYTES + 1];

    for (size_t at = 0; at + sizeof(SEAL_KEY) <= file.size; at++) {
        if (memcmp(file.data + at + 1, SEAL_KEY, sizeof(SEAL_KEY) - 1) == 0) {
            (void)snprintf(seal, sizeof(seal), SEAL_FORMAT, hash_xxh3(bytes_of(file.data, at)));
            return file.size - at >= SEAL_BYTES && memcmp(file.data + at, seal, SEAL_BYTES) == 0;
        }
    }
    return true;
}

bool commit_journal_reader_init(struct commit_journal_reader *r, struct bytes file)
{
    struct reader rest = reader_of(file);

    *r = (struct commit_journal_reader){.file = file, .snapshot = file, .offset = MAGIC_BYTES};
    if (!bytes_equal_text(reader_take(&rest, MAGIC_BYTES), MAGIC)) {
        return is_seal_intact(file);
    }
    r->file_id = read_head(&rest).file_id;
    if (!take_frame(r)) {
        return false;
    }
    r->file_bytes = reader_u32le(&r->entry);
    r->snapshot = reader_take(&r->entry, r->entry.rest.size);
    return r->file_bytes >= r->offset;
}

void commit_journal_reader_close(struct commit_journal_reader *r)
{
    free(r->buffers[0]);
    free(r->buffers[1]);
    *r = (struct commit_journal_reader){.file_bytes = 0};
}

/* Decodes a delta against the latest value. An empty result does not replace that value. */
static bool read_value(struct commit_journal_reader *r, struct bytes *value)
{
    uint8_t **spare = &r->buffers[r->value.data == r->buffers[0] ? 1 : 0];
    struct writer w;

    if (*spare == NULL) {
        *spare = xmalloc(COMMIT_JOURNAL_VALUE_BYTES);
    }
    w = writer_of(*spare, COMMIT_JOURNAL_VALUE_BYTES);
    if (!commit_delta_decode(r->value, &r->entry, &w)) {
        return false;
    }
    *value = writer_bytes(&w);
    r->value = value->size > 0 ? *value : r->value;
    return true;
}

static bool read_decided(struct commit_journal_reader *r)
{
    struct bytes value;

    return read_value(r, &value) && value.size > 0 && r->entry.rest.size > 0;
}

static bool read_acceptor(struct commit_journal_reader *r)
{
    r->acceptor.promised.round = reader_u64le(&r->entry);
    r->acceptor.promised.leader = reader_u64le(&r->entry);
    r->acceptor.keeper = reader_u64le(&r->entry);
    r->acceptor.keeper_epoch = reader_u64le(&r->entry);
    return read_value(r, &r->acceptor.accepted) && r->entry.rest.size == 0;
}

enum commit_journal_item commit_journal_read(struct commit_journal_reader *r)
{
    uint8_t tag;

    if (r->file_bytes == 0) {
        return COMMIT_JOURNAL_END;
    }
    if (r->entry.rest.size == 0 && !take_frame(r)) {
        /* No power failure shortens the file, because its size was synced with the snapshot. */
        return r->file.size < r->file_bytes || has_later_entry(r) ? COMMIT_JOURNAL_DAMAGED
                                                                  : COMMIT_JOURNAL_END;
    }
    tag = reader_u8(&r->entry);
    if (tag == TAG_DECIDED && read_decided(r)) {
        return COMMIT_JOURNAL_DECIDED;
    }
    return tag == TAG_ACCEPTOR && read_acceptor(r) ? COMMIT_JOURNAL_ACCEPTOR
                                                   : COMMIT_JOURNAL_MALFORMED;
}
