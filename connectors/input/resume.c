#include "connectors/input/resume.h"

#include <assert.h>

#include "base/reader.h"
#include "base/text/format.h"
#include "base/writer.h"
#include "base/xmalloc.h"

enum {
    /* The flags of an encoded position. */
    FOLLOWS_ADDED_END = 1,
    IS_IN_SPOOL = 2,
    HAS_COVER = 4,
};

static const char MAGIC[] = "ws\1";

void resume_init(struct resume *r)
{
    *r = (struct resume){.hash = xmalloc_check(hash_stream_open())};
}

void resume_close(struct resume *r)
{
    hash_stream_close(r->hash);
    r->hash = NULL;
}

void resume_begin_file(struct resume *r, struct resume_file file)
{
    resume_close(r);
    resume_init(r);
    r->file = file;
}

struct resume_file resume_file_of(struct bytes position)
{
    struct resume_file file = {0};

    if (position.size >= RESUME_POSITION_BYTES + RESUME_FILE_BYTES &&
            bytes_starts_with(position, bytes_text(MAGIC)) &&
            (position.data[sizeof(MAGIC) - 1] & IS_IN_SPOOL) != 0) {
        struct reader reader = reader_of(bytes_skip(position, RESUME_POSITION_BYTES));

        file.begin = reader_u64le(&reader);
        file.serial = reader_u64le(&reader);
    }
    return file;
}

bool resume_expect(struct resume *r, struct bytes position, uint64_t records)
{
    struct reader reader = reader_of(position);
    struct bytes magic = reader_take(&reader, sizeof(MAGIC) - 1);
    uint8_t flags = reader_u8(&reader);

    assert(r->read_bytes == 0);
    r->committed.follows_added_end = (flags & FOLLOWS_ADDED_END) != 0;
    r->committed.offset = reader_u64le(&reader);
    r->committed.hash = reader_u64le(&reader);
    r->committed.line_max = reader_u32le(&reader);
    (void)reader_take(&reader, r->file.serial == 0 ? 0 : RESUME_FILE_BYTES);
    if ((flags & HAS_COVER) != 0) {
        r->committed.covered_bytes = reader_u32le(&reader);
        r->committed.covered_hash = reader_u64le(&reader);
    }
    r->committed_records = records;
    r->is_verifying = !reader.failed && reader.rest.size == 0 && bytes_equal_text(magic, MAGIC) &&
                      r->committed.line_max > 0;
    r->is_cover_due = r->committed.covered_bytes > 0;
    return r->is_verifying;
}

void resume_count(struct resume *r, size_t size)
{
    assert(r->is_verifying);
    if (size <= RESUME_SHORT_BYTES) {
        r->short_records++;
    } else {
        r->long_records++;
    }
}

size_t resume_limit(const struct resume *r, size_t size)
{
    uint64_t left = r->committed.offset - r->read_bytes;

    return r->is_verifying && left < size ? (size_t)left : size;
}

bool resume_is_due(const struct resume *r)
{
    return r->is_verifying && r->read_bytes == r->committed.offset;
}

void resume_filled(struct resume *r, size_t size, bool is_added)
{
    assert(resume_limit(r, size) == size);
    r->read_bytes += size;
    if (is_added) {
        r->added_end = r->read_bytes;
    }
}

void resume_advance(struct resume *r, const struct input *in, const uint8_t *end)
{
    uint64_t unhashed = r->read_bytes - r->hashed_bytes;
    const uint8_t *start;

    assert(unhashed <= in->end);
    start = in->data + (in->end - unhashed);
    if (end > start) {
        hash_stream_add(r->hash, bytes_of(start, (size_t)(end - start)));
        r->hashed_bytes += (size_t)(end - start);
    }
}

struct bytes resume_encode(const struct resume *r, const struct input *in, bool covers,
        uint8_t memory[static RESUME_POSITION_MAX])
{
    struct writer w = writer_of(memory, RESUME_POSITION_MAX);
    bool follows_added_end = r->added_end != 0 && r->hashed_bytes == r->added_end;

    writer_put(&w, bytes_text(MAGIC));
    writer_u8(&w, (follows_added_end ? FOLLOWS_ADDED_END : 0) |
                          (r->file.serial != 0 ? IS_IN_SPOOL : 0) | (covers ? HAS_COVER : 0));
    writer_u64le(&w, r->hashed_bytes);
    writer_u64le(&w, hash_stream_value(r->hash));
    writer_u32le(&w, (uint32_t)in->line_max);
    if (r->file.serial != 0) {
        writer_u64le(&w, r->file.begin);
        writer_u64le(&w, r->file.serial);
    }
    if (covers) {
        size_t size = (size_t)(r->read_bytes - r->hashed_bytes);

        writer_u32le(&w, (uint32_t)size);
        writer_u64le(&w, hash_xxh3(bytes_of(in->data + in->end - size, size)));
    }
    assert(!w.failed);
    return writer_bytes(&w);
}

/* True if the position follows a record, and follows as many records as were committed. */
static bool has_same_records(const struct resume *r, const struct input *in, uint64_t left_out)
{
    return input_unread(in).size == 0 && !in->is_skipping &&
           r->short_records <= r->committed_records &&
           r->committed_records <= r->short_records + r->long_records + left_out;
}

enum resume_result resume_verify(
        struct resume *r, const struct input *in, uint64_t left_out, struct error *err)
{
    const struct resume_position *committed = &r->committed;
    char size[FORMAT_TEXT_BYTES];

    assert(r->is_verifying);
    (void)format_count(committed->offset - (committed->follows_added_end ? 1 : 0), size);
    if (r->read_bytes < committed->offset) {
        (void)error_set(err, ERR_INVALID, "it is shorter than the %s committed bytes", size);
        return RESUME_OTHER_BYTES;
    }
    resume_advance(r, in, in->data + in->end);
    if (hash_stream_value(r->hash) != committed->hash) {
        (void)error_set(err, ERR_INVALID,
                committed->follows_added_end ? "its first %s bytes differ, or the last committed "
                                               "line, which had no line feed, has grown"
                                             : "its first %s bytes differ",
                size);
        return RESUME_OTHER_BYTES;
    }
    if (!has_same_records(r, in, left_out)) {
        (void)error_set(err, ERR_INVALID,
                "its first %s bytes match, but are now divided into other records", size);
        return RESUME_OTHER_RECORDS;
    }
    r->is_verifying = false;
    return RESUME_MATCHES;
}

bool resume_verify_cover(struct resume *r, const struct input *in, struct error *err)
{
    const struct resume_position *committed = &r->committed;
    struct bytes unread = input_unread(in);
    char size[FORMAT_TEXT_BYTES];

    assert(r->is_cover_due && !r->is_verifying);
    if (unread.size >= committed->covered_bytes &&
            hash_xxh3(bytes_of(unread.data, committed->covered_bytes)) == committed->covered_hash) {
        r->is_cover_due = false;
        return true;
    }
    (void)error_set(err, ERR_INVALID,
            "its first %s bytes differ from those that were being sent when the earlier command "
            "stopped",
            format_count(committed->offset + committed->covered_bytes, size));
    return false;
}

bool resume_is_covered(const struct resume *r, const struct input *in)
{
    return r->read_bytes - input_unread(in).size <=
           r->committed.offset + r->committed.covered_bytes;
}
