#include "connectors/follow/follow_position.h"

#include <assert.h>
#include <string.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/reader.h"
#include "base/writer.h"

static const char MAGIC[] = "wf\1";

void follow_window_limit(struct follow_window *w, uint64_t size_max)
{
    size_t kept = (size_t)MIN(w->size, size_max);

    memmove(w->data, w->data + w->size - kept, kept);
    w->size = kept;
}

void follow_window_add(struct follow_window *w, struct bytes next)
{
    size_t added = MIN(next.size, sizeof(w->data));

    follow_window_limit(w, sizeof(w->data) - added);
    memcpy(w->data + w->size, next.data + next.size - added, added);
    w->size += added;
}

uint32_t follow_window_hash(const struct follow_window *w)
{
    return (uint32_t)hash_xxh3(bytes_of(w->data, w->size));
}

static uint64_t hash_text(const char *text)
{
    return text == NULL ? 0 : hash_xxh3(bytes_text(text));
}

uint32_t follow_position_settings(const struct rows_options *options)
{
    const struct record_key_options *keys = &options->keys;
    const uint64_t words[] = {keys->kind,
            (uint64_t)keys->format.delimiter << 8 | keys->format.escape, keys->field,
            hash_text(keys->numbers), hash_text(keys->name), keys->has_header,
            options->ends_with_nul, options->lines_to_skip};

    return (uint32_t)hash_words(words, COUNT_OF(words));
}

/* Returns the value that is stored in place of the previous head to say that the file is finished.
 * The value is even and every head is odd, so no file has that head. It depends on the offset, so a
 * mark that was copied into a later position is invalid. */
static uint64_t finished_mark(const struct follow_position *p)
{
    return 2 * p->place.offset + 2;
}

struct bytes follow_position_encode(
        const struct follow_position *p, uint8_t memory[static FOLLOW_POSITION_BYTES])
{
    struct writer w = writer_of(memory, FOLLOW_POSITION_BYTES);

    writer_put(&w, bytes_text(MAGIC));
    writer_u32le(&w, p->settings);
    writer_u32le(&w, p->line_max);
    writer_u64le(&w, p->place.head);
    writer_u64le(&w, p->place.offset);
    writer_u32le(&w, p->place.window);
    writer_u64le(&w, p->lines);
    writer_u64le(&w, p->place.modified_ns);
    writer_u64le(&w, p->is_finished ? finished_mark(p) : p->previous_head);
    writer_u64le(&w, p->previous_size);
    assert(!w.failed && w.size == FOLLOW_POSITION_BYTES);
    return writer_bytes(&w);
}

bool follow_position_decode(struct follow_position *p, struct bytes encoded)
{
    struct reader r = reader_of(encoded);
    struct bytes magic = reader_take(&r, sizeof(MAGIC) - 1);

    p->settings = reader_u32le(&r);
    p->line_max = reader_u32le(&r);
    p->place.head = reader_u64le(&r);
    p->place.offset = reader_u64le(&r);
    p->place.window = reader_u32le(&r);
    p->lines = reader_u64le(&r);
    p->place.modified_ns = reader_u64le(&r);
    p->previous_head = reader_u64le(&r);
    p->previous_size = reader_u64le(&r);
    p->is_finished = p->previous_head == finished_mark(p);
    p->previous_head = p->previous_head % 2 == 1 ? p->previous_head : 0;
    return encoded.size == FOLLOW_POSITION_BYTES && bytes_equal_text(magic, MAGIC) &&
           p->line_max > 0 && p->place.head != 0;
}
