/* Frames to peers and to local clients, and the words in them. */
#pragma once

#include "shuffle/flow/context.h"

enum {
    SHUFFLE_COUNT_BYTES = 32,
    SHUFFLE_MESSAGE_BYTES = 256,
    SHUFFLE_CLIENT_SHARED = 1 << 30, /* client numbers from here on address shared sinks */
};

/* Sends a frame to the far end of a stream. `frame` is the tag's struct in
 * shuffle/wire/wire.h. */
void shuffle_send(
        struct shuffle_streams *st, uint32_t link, enum shuffle_tag tag, const void *frame);
void shuffle_send_fail(struct shuffle_streams *st, uint32_t link, uint32_t stream, uint64_t acked,
        enum shuffle_fail_code code, const char *text);

/* Sends a frame to a local client. */
void shuffle_notify(
        struct shuffle_streams *st, uint32_t client, enum shuffle_tag tag, const void *frame);
void shuffle_notify_state(struct shuffle_streams *st, uint32_t client, enum shuffle_state_code code,
        const char *text);
/* STATE 0 to a source. If the source sends hashes, the text has one vnode of
 * each sink, so that the client can reach every sink that owns any. */
void shuffle_notify_attached(struct shuffle_streams *st, const struct shuffle_source *source);
/* MARK of a cut, whose outcome the client must get later. */
void shuffle_notify_mark(struct shuffle_streams *st, uint32_t client, struct shuffle_wire_mark mark,
        struct shuffle_pending_outcomes *pending);
/* OUTCOME of a cut, if the client has got its MARK, or `is_for_all`. True if the
 * client has got its MARK. */
bool shuffle_notify_outcome(struct shuffle_streams *st, uint32_t client,
        struct shuffle_pending_outcomes *pending, const struct shuffle_wire_outcome *outcome,
        bool is_for_all);
void shuffle_notify_fail(struct shuffle_streams *st, uint32_t client, uint64_t acked,
        enum shuffle_fail_code code, const char *text);
/* DATA whose first record has that number. Takes over the block. */
void shuffle_notify_records(
        struct shuffle_streams *st, uint32_t client, uint64_t first, struct block *block);
void shuffle_notify_read(struct shuffle_streams *st, uint32_t client, bool on);
void shuffle_notify_close(struct shuffle_streams *st, uint32_t client);

/* DONE, then close. */
void shuffle_notify_done(struct shuffle_streams *st, uint32_t client, uint64_t acked);

/* STATE 2, then close. */
void shuffle_notify_refused(struct shuffle_streams *st, uint32_t client, const char *text);

/* The text of a FAIL that has no details. */
const char *shuffle_fail_text(enum shuffle_fail_code code);

/* 1041 as "1,041". Returns `text`. */
const char *shuffle_count_text(uint64_t count, char text[static SHUFFLE_COUNT_BYTES]);

/* "record" or "records". */
const char *shuffle_records_word(uint64_t count);

/* "node 1" or "nodes 1, 2 and 3"; of many, the first and the number of the
 * others. Returns `text`. */
const char *shuffle_nodes_text(
        const struct shuffle_wire_sinks *sinks, char text[static SHUFFLE_MESSAGE_BYTES]);
