/* The life cycle of a source: attaching, reacting to its sinks, and ending.
 * shuffle/data_path/source_state.h shows its states.
 *
 * While a cut moves its stage to other sinks, the source is held: it keeps what it reads until
 * the new sinks have answered.
 *
 * If the program of an exactly-once source exits before the end of its input, the source
 * continues without it. The node commits the records that it has read, and then fails the
 * source.
 *
 * A source can fail in any state. Its streams are then sent FAIL, its client is sent a summary
 * and FAIL, and it is freed at once. Callers must assume that any function that can fail a
 * source has freed it. */
#pragma once

#include "shuffle/data_path/source_state.h"

/* Creates a source for the client. The caller must start its OPEN handshake (open_send.h). */
struct shuffle_source *shuffle_source_attach(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_wire_attach *attach);

/* Handles the loss of the client's connection. */
void shuffle_source_abandon(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles FAIL from the client. An established source reports a summary of the confirmed
 * records. */
void shuffle_source_cancel(struct shuffle_streams *st, struct shuffle_source *source);

/* These three functions handle OPENED, GRANT and FAIL from the node of a sink. They return false if
 * the frame violates the protocol. */
bool shuffle_source_opened(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_opened *opened);
bool shuffle_source_granted(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_grant *grant);
bool shuffle_source_failed(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_fail *fail);

/* Returns how many records are committed or, in an at-most-once stage, acknowledged. */
uint64_t shuffle_source_confirmed_records(const struct shuffle_source *source);

/* Returns the first of the source's streams whose sink is lost, or NULL. */
const struct shuffle_outstream *shuffle_source_find_lost_stream(
        const struct shuffle_source *source);

/* True if the source has outlived its program and has no uncommitted record. Only its end remains
 * to be committed, and nobody is waiting for that. */
bool shuffle_source_is_spent(const struct shuffle_source *source);

/* Ends the stream. Returns true if it was the last one, in which case the source is freed. */
bool shuffle_source_finish_stream(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Fails and frees the source. The message consists of the formatted reason and the number of
 * records that were read but not confirmed. */
void shuffle_source_fail(struct shuffle_streams *st, struct shuffle_source *source,
        const char *format, ...) __attribute__((format(printf, 3, 4)));

/* Fails the source because the stream's node is excluded from a checkpoint, and has not
 * acknowledged all records before the cut. */
void shuffle_source_fail_excluded(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Handles the end of the stream's link. An established source reconnects, and any other withdraws
 * its OPENs. */
void shuffle_source_link_down(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Checks the source's timeouts and the nodes of its sinks. Returns true if it had to act, in which
 * case the source may have been freed. */
bool shuffle_source_check_nodes(struct shuffle_streams *st, struct shuffle_source *source);

/* Called when all records of an exactly-once source are committed. The source ends when its sinks
 * have published them, or after a timeout. If its input was abandoned, it fails at once. */
void shuffle_source_committed(struct shuffle_streams *st, struct shuffle_source *source);

/* Called while the node is leaving. A source that is not established is refused at once, and an
 * established source fails once `is_grace_over` is set. */
void shuffle_source_drain(
        struct shuffle_streams *st, struct shuffle_source *source, bool is_grace_over);

/* Frees the source. Sends nothing. */
void shuffle_source_close(struct shuffle_streams *st, struct shuffle_source *source);

void shuffle_source_check(const struct shuffle_streams *st, const struct shuffle_source *source);

/* Ends a source successfully that has had no record, and withdraws its streams. */
void shuffle_source_end_empty(struct shuffle_streams *st, struct shuffle_source *source);
