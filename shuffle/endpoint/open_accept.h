/* OPEN handshake, sink side.
 *
 * OPEN of a present stream resumes it on the link that OPEN came by. OPEN of a
 * stream that has ended repeats how it ended. A new stream begins if the
 * placement that it names includes the present sink, and no other placement is
 * in force here. Otherwise OPENED 1 to 4 gives the obstacle.
 *
 * While a checkpoint is undecided, an OPEN is deferred if
 *   its node takes no part: the stream would get no MARK; it names the
 *   placement that this checkpoint will install; or it begins a stream of a
 *   stage that the checkpoint rotates, and our part is written: the sending
 *   node may know the outcome already.
 * Up to SHUFFLE_DEFERRED_MAX are kept, in memory of the shared budget. A
 * further one is answered with OPENED 3. */
#pragma once

#include "base/block.h"
#include "shuffle/flow/context.h"

enum {
    SHUFFLE_DEFERRED_MAX = 256,
};

struct shuffle_deferred_open {
    uint32_t link;
    uint32_t stream;
    uint64_t peer;
    struct block *payload;
};

void shuffle_open_accept_close(struct shuffle_deferred_opens *deferred);

/* Answers or defers an OPEN, whose number no present stream of the link has.
 * False: it names another node's source, or that stream's OPEN is deferred. */
bool shuffle_open_accept_receive(struct shuffle_streams *st, uint32_t link, uint64_t peer,
        const struct shuffle_wire_open *open, struct bytes payload);

/* Notes that the peer has sent an OPEN from this generation, which proves that its sources of older
 * generations are lost. */
void shuffle_open_accept_note_generation(
        struct shuffle_streams *st, uint32_t link, uint64_t peer, uint64_t generation);

/* Answers the deferred OPENs; some may be deferred again. */
void shuffle_open_accept_resume(struct shuffle_streams *st);

/* Drops the deferred OPEN of that stream; 0: all of that link. */
void shuffle_open_accept_cancel(struct shuffle_streams *st, uint32_t link, uint32_t stream);
