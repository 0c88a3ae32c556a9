/* Sources with a name continue behind the records that are committed under it.
 *
 *   WAITING ──NAME_WANTED──► all nodes agree ──shuffle_streams_named──► OPENING
 *
 * A name belongs to one source at a time. The nodes agree on that, and on the number of its
 * records before each epoch's cut (node/commit/names.c). So a program that starts again, on any
 * node, learns how many records it need not send.
 *
 * When the nodes give the name to another source, the former one has ended, or its node was
 * lost. If that node returns, its source fails, and sinks drop what they have of it. */
#pragma once

#include "shuffle/state/names.h"
#include "shuffle/stream/source.h"

/* False while the source waits for its name, which it requests. */
bool shuffle_named_may_open(
        struct shuffle_streams *st, struct shuffle_source *source);

/* Lists the present sources that have their names, with the records that the cut includes. */
void shuffle_named_count(struct shuffle_streams *st);

/* A node has joined that does not know names: their sources end. */
void shuffle_named_fail(struct shuffle_streams *st);

/* --- for the node --- */

/* The name belongs to that source from now on; `former` had it before. */
void shuffle_streams_named(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_name *name, const struct shuffle_name *former);

/* Why the source with that number does not have its name yet. */
void shuffle_streams_name_waits(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t number, const char *text);
