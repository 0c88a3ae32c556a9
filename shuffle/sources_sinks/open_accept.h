/* The sink's side of the OPEN handshake.
 *
 * An OPEN for an existing stream resumes it on the link that the OPEN arrived on. An OPEN for a
 * stream that has ended is answered with how it ended. A new stream is accepted if its placement
 * includes the present sink, and no other placement is in force here. Otherwise OPENED 1 to 4
 * states the obstacle.
 *
 * While a checkpoint is undecided, an OPEN for an at-most-once stage is deferred in three cases:
 *
 *   - Its node takes no part in the checkpoint, so the stream would get no MARK.
 *   - It names the placement that the checkpoint will install.
 *   - It starts a stream of a stage that the checkpoint moves, and our part is already written.
 *
 * Up to SHUFFLE_DEFERRED_MAX OPENs are kept, in memory from the shared budget. Further ones are
 * refused with OPENED 3. */
#pragma once

#include "base/frames/block.h"
#include "shuffle/data_path/context.h"

enum {
    SHUFFLE_DEFERRED_MAX = 256,
};

struct shuffle_deferred_open {
    uint32_t link;
    uint32_t stream;
    uint64_t node;
    struct block *payload;
};

void shuffle_open_accept_close(struct shuffle_deferred_opens *deferred);

/* Answers or defers an OPEN whose stream number is not in use on the link. Returns false if it
 * names a source of another node, or if an OPEN for that stream is already deferred. */
bool shuffle_open_accept_receive(struct shuffle_streams *st, uint32_t link, uint64_t node,
        const struct shuffle_wire_open *open, struct bytes payload);

/* Notes that the node has sent an OPEN from this generation, which proves that its sources of older
 * generations are lost. */
void shuffle_open_accept_note_generation(
        struct shuffle_streams *st, uint32_t link, uint64_t node, uint64_t generation);

/* Answers the deferred OPENs; some may be deferred again. */
void shuffle_open_accept_resume(struct shuffle_streams *st);

/* Drops the deferred OPEN of the stream. If `stream` is 0, drops all deferred OPENs of the link. */
void shuffle_open_accept_cancel(struct shuffle_streams *st, uint32_t link, uint32_t stream);
