/* Conversion between the member table and digests.
 *
 * Most of a full digest consists of identities, which rarely change. A regular round therefore
 * sends a *compact* digest (gossip/wire/compact.h) to the peers that read it (gossip/versions.h).
 * The receiver takes the identities from its own table, and checks them against the digest's hash.
 * The result is the message that a full digest would have produced.
 *
 *   initiator                               responder
 *     compact Syn              --->
 *                              <---    compact SynAck, with an empty span if the hash differs
 *     full Syn, in that case   --->
 *
 * A *span* is the range of members that one Syn covers (gossip/send.h). Its starting position is
 * counted only among the members that appear in digests, because each node removes the unlisted
 * members from its table at a different time. Dead members that are still listed are part of the
 * hash. If they were left out, the receiver would take them for unknown and send their entries
 * again. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/compact.h"

/* True if the member may be listed in a digest. An entry that would take more than a sixteenth of a
 * datagram is never listed, so that a peer cannot displace real members by inventing huge names. */
bool gossip_digest_lists(const struct gossip_members *t, const struct gossip_member *m);

struct gossip_digest_entry gossip_digest_entry_of(const struct gossip_member *m);

/* Fills `c` with the members whose indexes are in [first, end), as far as they fit into
 * `room_bytes`. In a Syn all of them get an entry, and in a SynAck only those with `is_selected`
 * do. Returns the index of the first member that did not fit, or `end`. */
size_t gossip_digest_compact(struct gossip_members *t, enum gossip_type type, size_t first,
        size_t end, size_t room_bytes, struct gossip_compact *c);

/* Expands `c` into the digest of `m`, and sets `m->digest_form`. The digest is left empty if this
 * node and the sender disagree about which members are in the span. The expanded entries are stored
 * in `entries`, and their names point into the member table. */
void gossip_digest_expand(struct gossip_members *t, const struct gossip_compact *c,
        struct gossip_digest_entry entries[static GOSSIP_COMPACT_MEMBERS_MAX],
        struct gossip_message *m);
