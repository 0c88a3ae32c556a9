/* Conversion between the member table and digests.
 *
 * Most of a full digest consists of identities, which rarely change. A regular round therefore
 * sends a *compact* digest (gossip/wire/compact.h) to the peers that support this format
 * (gossip/versions.h). It carries only a hash of the identities. The receiver looks the identities
 * up in its own table, and verifies them against that hash. The result is the message that a full
 * digest would have produced.
 *
 *   initiator                               responder
 *     compact Syn              --->
 *                              <---    compact SynAck, with an empty span if the hash differs
 *     full Syn, in that case   --->
 *
 * A *span* is the range of members that one Syn covers (gossip/send.h). Its starting position
 * counts only the members that appear in digests, because the tables of two nodes may differ in the
 * other members. The hash includes dead members for as long as they appear in digests. Without
 * them, the receiver would conclude that the sender does not know those members, and would send
 * their entries again. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/compact.h"

/* True if the member appears in digests. A member whose digest entry would exceed a sixteenth of a
 * datagram is omitted, so that a peer cannot displace real members by inventing huge names. */
bool gossip_digest_lists(const struct gossip_members *t, const struct gossip_member *m);

struct gossip_digest_entry gossip_digest_entry_of(const struct gossip_member *m);

/* Builds a compact digest of the members with indexes in [first, end), within `room_bytes`. A Syn
 * carries the heartbeat and versions of every member, and a SynAck only of members with
 * `is_selected` set. Returns the index of the first member that did not fit, or `end`. */
size_t gossip_digest_compact(struct gossip_members *t, enum gossip_type type, size_t first,
        size_t end, size_t room_bytes, struct gossip_compact *c);

/* Expands `c` into the digest of `m`, and sets `m->digest_form`. The digest is left empty if this
 * node and the sender disagree about which members are in the span. The expanded entries are stored
 * in `entries`, and their names point into the member table. */
void gossip_digest_expand(struct gossip_members *t, const struct gossip_compact *c,
        struct gossip_digest_entry entries[static GOSSIP_COMPACT_MEMBERS_MAX],
        struct gossip_message *m);
