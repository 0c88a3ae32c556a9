/* Conversion between the member table and digests.
 *
 * Most of a full digest consists of identities, which rarely change. A regular round therefore
 * sends a *compact* digest (gossip/wire/compact.h) to the peers that support this format
 * (gossip/versions.h). A compact digest replaces the identities with a single hash. The receiver
 * takes the identities from its own table, verifies them against that hash, and so reconstructs the
 * full digest.
 *
 *   initiator                               responder
 *     compact Syn              --->
 *                              <---    compact SynAck, which is empty if the hash did not match
 *     full Syn, if no match    --->
 *
 * A *span* is the range of members that one Syn covers (gossip/send.h). Its starting position is an
 * index among the members that appear in digests. Other members are skipped, because two nodes need
 * not agree on them. Dead members are hashed for as long as they appear in digests. If they were
 * left out, the receiver would conclude that the sender does not know them, and would send their
 * entries again. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/compact.h"

/* True if the member appears in digests. A member is omitted if its digest entry would exceed a
 * sixteenth of a datagram. This stops a peer from crowding out real members with huge invented
 * names. */
bool gossip_digest_lists(const struct gossip_members *t, const struct gossip_member *m);

struct gossip_digest_entry gossip_digest_entry_of(const struct gossip_member *m);

/* Builds a compact digest of the members with indexes in [first, end), within `room_bytes`. For a
 * Syn, the digest has the heartbeat and versions of every member. For a SynAck, it has them only
 * for members with `is_selected` set. Returns the index of the first member that did not fit, or
 * `end`. */
size_t gossip_digest_compact(struct gossip_members *t, enum gossip_type type, size_t first,
        size_t end, size_t room_bytes, struct gossip_compact *c);

/* Expands the compact digest `c` into the full digest of message `m`, and sets `m->digest_form`.
 * The digest is left empty if this node and the sender disagree about which members are in the
 * span. The expanded entries are stored in `entries`, and their names point into the member
 * table. */
void gossip_digest_expand(struct gossip_members *t, const struct gossip_compact *c,
        struct gossip_digest_entry entries[static GOSSIP_COMPACT_MEMBERS_MAX],
        struct gossip_message *m);
