#include "shuffle/tables/peer_ends.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"

static bool concerns(const struct shuffle_peer_end *row, uint64_t serial, uint64_t sender)
{
    return row->serial == serial && (row->sender == 0 || row->sender == sender);
}

void shuffle_peer_ends_add(struct shuffle_peer_ends *ends, struct shuffle_peer_end row)
{
    for (size_t i = 0; i < ends->count; i++) {
        if (concerns(&ends->items[i], row.serial, row.sender)) {
            return;
        }
    }
    if (ends->count >= SHUFFLE_PEER_ENDS_DETAILED_MAX) {
        row.sender = 0;
    }
    if (ends->count == SHUFFLE_PEER_ENDS_MAX) {
        array_remove(ends->items, &ends->count, 0, 1, sizeof(*ends->items));
    }
    *ARRAY_PUSH(ends->items, ends->count) = row;
}

bool shuffle_peer_ends_expire(struct shuffle_peer_ends *ends, uint64_t now_ms)
{
    size_t old = 0;

    while (old < ends->count && now_ms >= ends->items[old].added_ms + SHUFFLE_PEER_END_MS) {
        old++;
    }
    if (old > 0) {
        array_remove(ends->items, &ends->count, 0, old, sizeof(*ends->items));
    }
    return old > 0;
}

/* --- the KV entry --- */

static void put_number(struct writer *w, const char *prefix, uint64_t number)
{
    char text[sizeof(":18446744073709551615")];

    (void)snprintf(text, sizeof(text), "%s%" PRIu64, prefix, number);
    writer_put(w, bytes_text(text));
}

void shuffle_peer_ends_write_row(const struct shuffle_peer_end *row, struct writer *w)
{
    writer_u8(w, ' ');
    writer_u8(w, (uint8_t)row->cause);
    put_number(w, ":", row->serial);
    if (row->sender != 0) {
        put_number(w, ":", row->sender);
    }
}

void shuffle_peer_ends_write(const struct shuffle_peer_ends *ends, struct writer *w)
{
    put_number(w, "", ends->run);
    for (size_t i = 0; i < ends->count; i++) {
        shuffle_peer_ends_write_row(&ends->items[i], w);
    }
}

uint64_t shuffle_peer_ends_read_run(struct bytes text)
{
    uint64_t run;

    if (text.size == 0 || !bytes_to_u64(bytes_take_field(&text, ' '), &run)) {
        return 0;
    }
    return run;
}

static bool read_row(struct bytes word, struct shuffle_peer_end *row)
{
    struct bytes cause = bytes_take_field(&word, ':');

    if (cause.size != 1) {
        return false;
    }
    switch (cause.data[0]) {
    case SHUFFLE_PEER_END_LEAVING:
    case SHUFFLE_PEER_END_CRASH:
    case SHUFFLE_PEER_END_UNFINISHED:
    case SHUFFLE_PEER_END_ABANDONED:
    case SHUFFLE_PEER_END_UNREAD:
        break;
    default:
        return false;
    }
    *row = (struct shuffle_peer_end){.cause = (enum shuffle_peer_end_cause)cause.data[0]};
    return bytes_to_u64(bytes_take_field(&word, ':'), &row->serial) &&
           (word.size == 0 || bytes_to_u64(word, &row->sender));
}

enum shuffle_peer_end_cause shuffle_peer_ends_read_cause(
        struct bytes text, uint64_t serial, uint64_t sender)
{
    while (text.size > 0) {
        struct shuffle_peer_end row;

        if (read_row(bytes_take_field(&text, ' '), &row) && concerns(&row, serial, sender)) {
            return row.cause;
        }
    }
    return SHUFFLE_PEER_END_NONE;
}
