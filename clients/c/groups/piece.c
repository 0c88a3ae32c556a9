#include "clients/c/groups/piece.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "clients/c/groups/reduce.h"

/* The length field of a piece without a body. The length does not count its own four bytes. */
static const uint32_t empty_length = (UINT32_C(1) << 31) + PIECE_HEAD_BYTES - 4;

void piece_encode(struct writer *w, const struct piece *piece)
{
    writer_u32le(w, empty_length + (uint32_t)piece->body.size);
    writer_u8(w, piece->call.kind);
    writer_u8(w, piece->call.type);
    writer_u8(w, piece->call.operation);
    writer_u32le(w, piece->call.count);
    writer_u32le(w, piece->call.shape);
    writer_u32le(w, piece->total);
    writer_put(w, piece->body);
}

bool piece_decode(struct reader *r, struct piece *piece)
{
    struct piece_call *call = &piece->call;
    uint32_t length = reader_u32le(r);

    if (length < empty_length) {
        return false;
    }
    call->kind = reader_u8(r);
    call->type = reader_u8(r);
    call->operation = reader_u8(r);
    call->count = reader_u32le(r);
    call->shape = reader_u32le(r);
    piece->total = reader_u32le(r);
    piece->body = reader_take(r, length - empty_length);
    if (r->failed || piece->total > WEFT_GROUP_BUFFER_MAX) {
        return false;
    }
    return call->kind == PIECE_EXCHANGE ||
           (call->kind == PIECE_ALLREDUCE && reduce_is_known(call->type, call->operation));
}

bool piece_is_same_call(const struct piece_call *a, const struct piece_call *b)
{
    return a->kind == b->kind && a->type == b->type && a->operation == b->operation &&
           a->count == b->count && a->shape == b->shape;
}

const char *piece_describe_call(
        const struct piece_call *call, char text[static PIECE_CALL_TEXT_BYTES])
{
    static const char *const types[] = {
            [WEFT_INT64] = "int64", [WEFT_FLOAT] = "float32", [WEFT_DOUBLE] = "float64"};
    static const char *const operations[] = {
            [WEFT_SUM] = "sum", [WEFT_MIN] = "min", [WEFT_MAX] = "max"};
    char shape[sizeof(", shape #12345678")] = "";

    if (call->kind == PIECE_EXCHANGE) {
        return "exchange()";
    }
    if (call->shape != 0) {
        (void)snprintf(shape, sizeof(shape), ", shape #%08" PRIx32, call->shape);
    }
    (void)snprintf(text, PIECE_CALL_TEXT_BYTES, "allreduce(%s of %" PRIu32 " %s%s)",
            operations[call->operation], call->count, types[call->type], shape);
    return text;
}

void piece_buffer_init(struct piece_buffer *b, const struct piece *first, uint8_t *data)
{
    *b = (struct piece_buffer){.call = first->call, .total = first->total};
    b->data = data;
}

bool piece_buffer_add(struct piece_buffer *b, const struct piece *piece)
{
    if (!piece_is_same_call(&b->call, &piece->call) || b->total != piece->total ||
            piece->body.size > b->total - b->size) {
        return false;
    }
    if (piece->body.size > 0) {
        memcpy(b->data + b->size, piece->body.data, piece->body.size);
        b->size += piece->body.size;
    }
    return true;
}

void piece_buffer_clear(struct piece_buffer *b)
{
    if (!b->is_borrowed) {
        free(b->data);
    }
    *b = (struct piece_buffer){.data = NULL};
}
