/* Fragmentation and reassembly of the buffers of collective calls, which are exchange and allreduce
 * (docs/internals/local.md, "Whole buffers").
 *
 *   length u32 with bit 31 set, kind u8, type u8, operation u8, count u32, shape u32,
 *   total u32, bytes
 *
 * A piece travels among the records, so the node does not know about it. Its header names the
 * sender's call, which lets the receiver detect that members make different calls. */
#pragma once

#include "base/reader.h"
#include "base/writer.h"

enum {
    PIECE_HEAD_BYTES = 19,
    PIECE_BODY_MAX = (63 << 10) - PIECE_HEAD_BYTES, /* A piece fits into one block of the node. */
    PIECE_CALL_TEXT_BYTES = 64,
};

enum piece_kind {
    PIECE_NONE,
    PIECE_EXCHANGE,
    PIECE_ALLREDUCE,
};

/* A collective call. For an exchange, all fields except `kind` are 0. */
struct piece_call {
    uint8_t kind; /* enum piece_kind */
    uint8_t type; /* enum weft_type */
    uint8_t operation; /* enum weft_operation */
    uint32_t count;
    uint32_t shape; /* A hash of the array's shape, or 0 unless it has several dimensions. */
};

struct piece {
    struct piece_call call;
    uint32_t total; /* The size of the whole buffer. */
    struct bytes body;
};

/* The buffer that one member is sending in this round. It is all zeros before the first piece. */
struct piece_buffer {
    struct piece_call call;
    uint8_t *data;
    size_t size;
    size_t total;
    bool is_borrowed; /* `data` belongs to the program, or is a part of an allreduce's result. */
};

void piece_encode(struct writer *w, const struct piece *piece);

/* Returns false unless the reader is at a valid piece. The body is borrowed from the input. */
bool piece_decode(struct reader *r, struct piece *piece);

bool piece_is_same_call(const struct piece_call *a, const struct piece_call *b);

/* Describes a valid call for a message. The result may be stored in `text`. */
const char *piece_describe_call(
        const struct piece_call *call, char text[static PIECE_CALL_TEXT_BYTES]);

/* Prepares the buffer for its first piece. It takes over `data`, which has `first->total` bytes. */
void piece_buffer_init(struct piece_buffer *b, const struct piece *first, uint8_t *data);

/* Appends a piece. Returns false if the piece does not continue the buffer. */
bool piece_buffer_add(struct piece_buffer *b, const struct piece *piece);

/* Frees the bytes unless they are borrowed, and leaves the buffer ready for the next round. */
void piece_buffer_clear(struct piece_buffer *b);
