/* The exactly-once part of the OPEN handshake (shuffle/sources_sinks/open_send.h).
 *
 * A source becomes exactly-once if the latest commits have placed its stage (placements.h). A named
 * source, and a source of a stage with fixed partitions, never use at-most-once sinks.
 *
 * The sink of a job refuses a name that it does not list. A source that is already established is
 * then *unlisted* until its next placement: it routes no record, and its stage is cut without the
 * refused streams. It keeps repeating their OPENs, which tells it when such a sink has exited. */
#pragma once

#include "shuffle/data_path/context.h"

/* Opens a waiting source, or tells it why it must wait. Returns false if the source may use
 * at-most-once sinks instead. */
bool shuffle_opening_try(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles the refusal of a sink whose job does not list the source's name. */
void shuffle_opening_on_unlisted(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Describes the wait of an unlisted source. Always returns true. */
bool shuffle_opening_explain_unlisted(const struct shuffle_streams *st,
        const struct shuffle_source *source, struct shuffle_reason *why);
