/* Functions that send frames to other nodes and to local clients, or that format message texts.
 *
 * The functions only queue actions for the node. Client number 0 stands for a program that has
 * exited, and frames to it are dropped. */
#pragma once

#include "shuffle/data_path/context.h"

enum {
    SHUFFLE_MESSAGE_BYTES = 256,
    /* A client number at or above this value stands for all workers of a shared sink. */
    SHUFFLE_CLIENT_SHARED = 1 << 30,
};

/* Sends a frame on a link. `frame` points to the struct that wire.h defines for `tag`. */
void shuffle_send(
        struct shuffle_streams *st, uint32_t link, enum shuffle_tag tag, const void *frame);
void shuffle_send_fail(struct shuffle_streams *st, uint32_t link, uint32_t stream, uint64_t acked,
        enum shuffle_fail_code code, const char *text);

/* Sends a frame to a local client. */
void shuffle_notify(
        struct shuffle_streams *st, uint32_t client, enum shuffle_tag tag, const void *frame);

/* Sends STATE 0, which tells a sink or a source of the stage `laminar` that it is attached. */
void shuffle_notify_ready(struct shuffle_streams *st, uint32_t client, const char *text);

/* Sends REASON and STATE 1, which tell a client why it is waiting. */
void shuffle_notify_waiting(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_reason *why);

/* Tells a client that all sinks have accepted its source. If the client hashes its own keys, the
 * frame lists one vnode of each sink. The client can use these to address a record to any sink. */
void shuffle_notify_attached(struct shuffle_streams *st, struct shuffle_source *source);

/* Sends the client of a running source another GRANT if its sinks' separators have changed. */
void shuffle_notify_separators(struct shuffle_streams *st, struct shuffle_source *source);

/* Sends the MARK of a cut, and records in `pending` that the client expects the outcome. */
void shuffle_notify_mark(struct shuffle_streams *st, uint32_t client, struct shuffle_wire_mark mark,
        struct shuffle_pending_outcomes *pending);

/* Returns true if the client has been sent the MARK of this cut. The client is then sent the
 * OUTCOME. If `is_for_all` is set, a client without the MARK is sent the OUTCOME too. */
bool shuffle_notify_outcome(struct shuffle_streams *st, uint32_t client,
        struct shuffle_pending_outcomes *pending, const struct shuffle_wire_outcome *outcome,
        bool is_for_all);
void shuffle_notify_fail(struct shuffle_streams *st, uint32_t client, uint64_t acked,
        enum shuffle_fail_code code, const char *text);

/* Sends a block of records as DATA, and takes over the block. `first` is the number of its first
 * record. Unless `sender` is NULL, a SENDER frame precedes the records. */
void shuffle_notify_records(struct shuffle_streams *st, uint32_t client, uint64_t first,
        struct block *block, const struct shuffle_wire_sender *sender);

/* Returns the SENDER frame that must precede this stream's records, or NULL if none is needed.
 * `latest` holds the previous SENDER for this client, and this function updates it. */
const struct shuffle_wire_sender *shuffle_sender_update(
        struct shuffle_wire_sender *latest, const struct shuffle_instream *in);

/* Tells the node to start or stop reading the client's socket. */
void shuffle_notify_read(struct shuffle_streams *st, uint32_t client, bool on);
void shuffle_notify_close(struct shuffle_streams *st, uint32_t client);

/* Sends DONE, and closes the connection. */
void shuffle_notify_done(struct shuffle_streams *st, uint32_t client, uint64_t acked);

/* Sends REASON and STATE 2 with the reason for a refusal, and closes the connection. */
void shuffle_notify_refused(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_reason *why);

/* Returns the default message for a FAIL code. */
const char *shuffle_fail_text(enum shuffle_fail_code code);

const char *shuffle_records_word(uint64_t count);

/* Formats the nodes of the sinks as "node 1" or "nodes 1, 2 and 3". A long list is cut short, and
 * ends with the number of omitted nodes. Returns `text`. */
const char *shuffle_nodes_text(
        const struct shuffle_wire_sinks *sinks, char text[static SHUFFLE_MESSAGE_BYTES]);
