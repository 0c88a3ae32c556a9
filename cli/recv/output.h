/* Output buffer: converts the records of DATA frames into the output of `weft recv`.
 *
 * Records are copied from their frame into a buffer, which the caller writes in portions of any
 * size. The command acknowledges a record once its last byte has been written. The buffer grows
 * if a single record does not fit. Raw records have LaminarDB's format:
 *
 *   peer u64 LE, vnode u32 LE, length u32 LE, bytes
 *
 *     output_take(&out, records);          a frame's records, borrowed
 *     while (output_fill(&out), (b = output_pending(&out)).size > 0) {
 *         n = write(fd, b.data, b.size);   handle an error here
 *         output_written(&out, (size_t)n);
 *     }                                    then the next frame */
#pragma once

#include "shuffle/wire/record.h"

enum {
    OUTPUT_BATCH_BYTES = 256 << 10,
    OUTPUT_BATCH_RECORDS = 32 << 10,
    OUTPUT_RAW_HEAD_BYTES = 16,
    OUTPUT_LABEL_BYTES = 22, /* The longest node id, a tab and a NUL. */
};

enum output_mode {
    OUTPUT_LINES, /* Records of format 1, each followed by a line feed. */
    OUTPUT_NULS, /* Records of format 1, each followed by a NUL. */
    OUTPUT_RAW, /* records of format 3 */
};

struct output {
    enum output_mode mode;
    uint8_t *batch;
    size_t capacity;
    size_t start; /* offset of the first byte not yet written */
    size_t end;
    size_t *ends; /* positions of the record ends in the batch */
    size_t ends_first; /* index in `ends` of the first record not yet written */
    size_t ends_count;

    char label[OUTPUT_LABEL_BYTES]; /* The text before each record of the frame. It may be empty. */
    size_t batch_label_size; /* All records in the batch have labels of this size. */

    struct shuffle_records records; /* rest of the frame */
    bool is_malformed; /* the frame is invalid */

    uint64_t written_records; /* records that have been written completely */
    /* The size of the written records including their headers, which is how credit is counted. */
    uint64_t written_bytes;
};

void output_init(struct output *o, enum output_mode mode);
void output_close(struct output *o);

/* Puts the node's id and a tab before each record of the following frames, which must not be
 * raw. */
void output_set_sender(struct output *o, uint64_t node);

/* Begins a frame. Its records are borrowed until output_has_frame is false. */
void output_take(struct output *o, struct bytes records);
bool output_has_frame(const struct output *o);

/* Returns the number of records copied so far, whether or not they have been written. */
uint64_t output_records(const struct output *o);

/* Copies as many records as fit. */
void output_fill(struct output *o);

/* Returns the bytes to write next, which may be empty. */
struct bytes output_pending(const struct output *o);
/* Reports that the first `size` pending bytes have been written. */
void output_written(struct output *o, size_t size);
