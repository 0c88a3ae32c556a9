#include "cli/recv/output.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/writer.h"
#include "base/xmalloc.h"

void output_init(struct output *o, enum output_mode mode)
{
    *o = (struct output){.mode = mode, .capacity = OUTPUT_BATCH_BYTES};
    o->batch = xmalloc(o->capacity);
    o->ends = xmalloc(OUTPUT_BATCH_RECORDS * sizeof(*o->ends));
}

void output_close(struct output *o)
{
    free(o->batch);
    free(o->ends);
    *o = (struct output){0};
}

void output_set_sender(struct output *o, uint64_t node)
{
    assert(o->mode != OUTPUT_RAW && !output_has_frame(o));
    (void)snprintf(o->label, sizeof(o->label), "%" PRIu64 "\t", node);
}

void output_take(struct output *o, struct bytes records)
{
    bool is_raw = o->mode == OUTPUT_RAW;

    assert(!output_has_frame(o));
    o->records = shuffle_records_of(records, is_raw ? SHUFFLE_FORMAT_LAMINAR : SHUFFLE_FORMAT_WHOLE,
            is_raw ? SIZE_MAX : SHUFFLE_RECORD_MAX);
}

bool output_has_frame(const struct output *o)
{
    return o->records.at != o->records.end;
}

/* Returns true if `size` more bytes fit into the batch. An empty batch grows to fit any record. */
static bool reserve_output(struct output *o, size_t size)
{
    if (size > o->capacity - o->end) {
        if (o->end > 0) {
            return false;
        }
        o->batch = xrealloc(o->batch, size);
        o->capacity = size;
    }
    return true;
}

/* This is the hot path, so it works on local copies of the fields of `o`, which can stay in
 * registers. */
static void copy_lines(struct output *o)
{
    uint8_t separator = o->mode == OUTPUT_LINES ? '\n' : '\0';
    struct shuffle_records records = o->records;
    struct shuffle_record record;
    size_t count = o->ends_count;
    size_t end = o->end;
    size_t label_size = strlen(o->label);

    if (end > 0 && label_size != o->batch_label_size) {
        return;
    }
    o->batch_label_size = label_size;
    while (count < OUTPUT_BATCH_RECORDS && shuffle_records_next_keyed(&records, &record)) {
        if (label_size + record.body.size >= o->capacity - end) {
            o->end = end;
            if (!reserve_output(o, label_size + record.body.size + 1)) {
                records.at = record.whole.data; /* Leave the record for the next batch. */
                break;
            }
        }
        if (label_size > 0) {
            memcpy(o->batch + end, o->label, label_size);
            end += label_size;
        }
        memcpy(o->batch + end, record.body.data, record.body.size);
        end += record.body.size;
        o->batch[end++] = separator;
        o->ends[count++] = end;
    }
    o->records = records;
    o->end = end;
    o->ends_count = count;
}

/* Copies one raw record. Returns false if there is no room for it, or if it is malformed. */
static bool copy_raw(struct output *o)
{
    const uint8_t *at = o->records.at;
    struct shuffle_record record;
    struct writer w;
    size_t size;

    if (!shuffle_records_next(&o->records, &record)) {
        return false;
    }
    size = OUTPUT_RAW_HEAD_BYTES + record.body.size;
    if (!reserve_output(o, size)) {
        o->records.at = at;
        return false;
    }
    w = writer_of(o->batch + o->end, size);
    writer_u64le(&w, record.node);
    writer_u32le(&w, record.vnode);
    writer_u32le(&w, (uint32_t)record.body.size);
    writer_put(&w, record.body);
    o->end += size;
    o->ends[o->ends_count++] = o->end;
    return true;
}

void output_fill(struct output *o)
{
    if (o->mode != OUTPUT_RAW) {
        copy_lines(o);
    } else {
        while (output_has_frame(o) && o->ends_count < OUTPUT_BATCH_RECORDS && copy_raw(o)) {
        }
    }
    if (o->records.failed) {
        o->is_malformed = true;
        o->records.at = o->records.end;
    }
}

uint64_t output_records(const struct output *o)
{
    return o->written_records + (o->ends_count - o->ends_first);
}

struct bytes output_pending(const struct output *o)
{
    return (struct bytes){o->batch + o->start, o->end - o->start};
}

/* Returns the size of the records in the batch that have been written completely. */
static size_t written_end(const struct output *o)
{
    return o->ends_first == 0 ? 0 : o->ends[o->ends_first - 1];
}

void output_written(struct output *o, size_t size)
{
    /* Credit counts each record with its length field, whereas the output has a one-byte
     * separator, and may have a label. */
    size_t head = o->mode == OUTPUT_RAW ? 0 : (size_t)SHUFFLE_WHOLE_HEAD_BYTES - 1;
    size_t first = o->ends_first;
    size_t begin = written_end(o);
    size_t records;

    assert(size <= o->end - o->start);
    o->start += size;
    /* Usually the whole batch was written, so the records need not be visited one by one. */
    if (o->start == o->end) {
        o->ends_first = o->ends_count;
    }
    while (o->ends_first < o->ends_count && o->ends[o->ends_first] <= o->start) {
        o->ends_first++;
    }
    records = o->ends_first - first;
    o->written_records += records;
    o->written_bytes += written_end(o) - begin + records * head - records * o->batch_label_size;
    if (o->start == o->end) {
        o->start = o->end = o->ends_first = o->ends_count = 0;
    }
}
