#include "gossip/receive.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "gossip/digest.h"
#include "gossip/gossip.h"

/* --- deferred messages -------------------------------------------------- */

static struct gossip_deferred *take_oldest(struct gossip_receiving *r)
{
    struct gossip_deferred *oldest = r->deferred[0];

    r->deferred_bytes -= oldest->bytes.size;
    array_remove(r->deferred, &r->deferred_count, 0, 1, sizeof(*r->deferred));
    return oldest;
}

void gossip_receiving_close(struct gossip_receiving *r)
{
    while (r->deferred_count > 0) {
        free(take_oldest(r));
    }
    gossip_reassembler_close(&r->reassembler);
}

/* Stores a message to retry later. If memory runs out, the message is dropped. */
static void defer(struct gossip_receiving *r, const struct addr *from, struct bytes message)
{
    struct gossip_deferred *kept = malloc(sizeof(*kept) + message.size);

    if (kept == NULL) {
        return;
    }
    while (r->deferred_count == GOSSIP_DEFERRED_MAX ||
            (r->deferred_count > 0 && r->deferred_bytes + message.size > GOSSIP_DEFERRED_BYTES)) {
        free(take_oldest(r));
    }
    memcpy(kept + 1, message.data, message.size);
    kept->from = *from;
    kept->bytes = bytes_of(kept + 1, message.size);
    r->deferred[r->deferred_count++] = kept;
    r->deferred_bytes += message.size;
}

static void note_progress(struct gossip *g, const struct addr *from)
{
    g->receiving.progress_from = *from;
    g->receiving.has_progress = true;
}

/* --- digests ------------------------------------------------------------ */

/* Detects a cloned identity. Only this node writes its own state and raises its own heartbeat. If a
 * peer reports higher numbers, either another node has the same identity, or this node has been
 * restored to an earlier state. */
static void check_own_entry(struct gossip *g, const struct gossip_digest_entry *entry)
{
    if (entry->max_version > g->self->state.max_version || entry->heartbeat > g->self->heartbeat) {
        gossip_members_add_event(&g->members, g->self, GOSSIP_IDENTITY_CLONED);
    }
}

/* True if the digest or the member table contains a newer generation of the node in digest entry
 * `i`. Both are sorted by identity, so only the next position needs to be checked. */
static bool has_successor(const struct gossip *g, const struct gossip_message *message, size_t i)
{
    const struct gossip_id *id = &message->digest[i].id;
    size_t index = gossip_members_index(&g->members, id);

    return (i + 1 < message->digest_count && gossip_id_precedes(id, &message->digest[i + 1].id)) ||
           (index < g->members.count && gossip_id_precedes(id, &g->members.list[index]->id));
}

/* Adds a member, evicting an older generation if necessary. Returns NULL if there is no room. */
static struct gossip_member *place_member(
        struct gossip *g, const struct gossip_message *message, size_t i)
{
    const struct gossip_id *id = &message->digest[i].id;
    bool is_table_full = gossip_members_is_full(&g->members);
    struct gossip_member *m;

    if ((is_table_full || gossip_room_is_short(g)) && has_successor(g, message, i)) {
        return NULL;
    }
    m = gossip_members_add(&g->members, id, &g->remote_budget);
    if (m != NULL) {
        return m;
    }
    gossip_room_note_full(g, is_table_full ? GOSSIP_LIMIT_MEMBERS : GOSSIP_LIMIT_REMOTE);
    if (!gossip_room_replace(g, id)) {
        return NULL;
    }
    return gossip_members_add(&g->members, id, &g->remote_budget);
}

/* Adds the member that entry `i` of a digest describes, or returns NULL if it is rejected. */
static struct gossip_member *add_member(
        struct gossip *g, const struct gossip_message *message, size_t i)
{
    const struct gossip_digest_entry *entry = &message->digest[i];
    const struct gossip_removed_entry *removed = gossip_removed_find(&g->removed, &entry->id);
    struct gossip_member *m;

    if (removed != NULL && entry->heartbeat <= removed->heartbeat) {
        g->counters.refused[GOSSIP_REFUSED_GHOST]++;
        return NULL;
    }
    m = place_member(g, message, i);
    if (m == NULL) {
        g->counters.refused[GOSSIP_REFUSED_MEMBERS_FULL]++;
        return NULL;
    }
    m->was_declared_dead = removed != NULL;
    /* Look up the entry again instead of using `removed`. If place_member evicted a member, it may
     * have reused the slot that `removed` points to. */
    gossip_removed_drop(&g->removed, gossip_removed_find(&g->removed, &entry->id));
    if (addr_is_target(&m->id.addr)) {
        gossip_versions_member_added(&g->versions, m);
    }
    gossip_members_add_event(&g->members, m, GOSSIP_ADDED);
    return m;
}

/* Stores the member's heartbeat if it has risen, and informs the failure detector. The detector is
 * not told of a member's first heartbeat, because that value may be old and proves nothing. */
static void apply_heartbeat(struct gossip *g, struct gossip_member *m, uint64_t heartbeat)
{
    if (heartbeat <= m->heartbeat) {
        return;
    }
    if (m->heartbeat > 0) {
        if (!m->is_beating) {
            gossip_versions_member_beating(&g->versions, m);
        }
        gossip_failure_detector_heartbeat(&g->members, m);
    }
    m->heartbeat = heartbeat;
}

/* Declares `m` live without waiting for the next round, if `m` sent this message itself and its phi
 * is within the threshold. */
static void check_sender(struct gossip *g, struct gossip_member *m, const struct addr *from)
{
    if (!m->is_live && !g->options.is_plain && addr_equal(&m->id.addr, from)) {
        gossip_failure_detector_check_alive(&g->members, m);
    }
}

static void apply_digest(struct gossip *g, const struct gossip_message *m, const struct addr *from)
{
    size_t index = 0;

    for (size_t i = 0; i < m->digest_count; i++) {
        const struct gossip_digest_entry *entry = &m->digest[i];
        struct gossip_member *member = gossip_members_find_next(&g->members, &entry->id, &index);

        if (member == g->self) {
            check_own_entry(g, entry);
            continue;
        }
        if (member == NULL) {
            member = add_member(g, m, i);
            /* Step back, because add_member may have evicted an older generation, which shifts the
             * following members down by one. */
            index -= index > 0 ? 1 : 0;
            if (member != NULL) {
                note_progress(g, from);
            }
        }
        if (member != NULL) {
            member->latest_version = MAX(member->latest_version, entry->max_version);
            apply_heartbeat(g, member, entry->heartbeat);
            check_sender(g, member, from);
        }
    }
}

/* --- deltas ------------------------------------------------------------- */

/* Clears this node's copy of a member's entries, and the member's heartbeat. apply_heartbeat then
 * treats the next heartbeat as the first, which does not count as a sign of life. */
static void reset_copy(struct gossip_member *member, uint64_t last_gc)
{
    kv_state_reset(&member->state, last_gc);
    member->heartbeat = 0;
}

/* Ends the reset of a member's state, and reports the entries that are still missing as dropped.
 * This is called when the copy is complete, and also when memory runs out. */
static void end_reset(struct gossip *g, struct gossip_member *member)
{
    kv_state_end_reset(&member->state);
    gossip_members_add_event(&g->members, member, GOSSIP_KEY_DROPPED);
}

/* Returns false if the memory budget ran out before the last entry was stored. */
static bool receive_entries(struct gossip *g, struct kv_state *state,
        const struct gossip_message *m, const struct gossip_node_delta *delta)
{
    const struct gossip_entry *entries = m->entries + delta->first_entry;
    uint64_t known = state->max_version;

    for (size_t i = 0; i < delta->entry_count; i++) {
        const struct kv_update update = {.key = g->options.is_plain
                                                        ? entries[i].key
                                                        : gossip_delta_original_key(entries[i].key),
                .value = entries[i].value,
                .version = entries[i].version,
                .status = entries[i].status};

        if (kv_state_receive(state, known, &update, g->members.now_ms) != 0) {
            return false;
        }
    }
    return true;
}

/* Applies the delta for one member. If the member is unknown, or if earlier versions are missing,
 * sets `has_gap` so that the message is retried later. */
static void apply_node(struct gossip *g, const struct gossip_message *m,
        const struct gossip_node_delta *delta, const struct addr *from)
{
    const struct kv_delta offer = {.last_gc_version = delta->last_gc,
            .from_version = delta->from_excluded,
            .max_version = delta->max_version};
    struct gossip_member *member = gossip_members_find(&g->members, &delta->id);
    enum kv_decision decision;
    uint64_t known;

    if (member == NULL) {
        g->receiving.has_gap = true;
        return;
    }
    if (member->is_self) {
        g->counters.refused[GOSSIP_REFUSED_ABOUT_SELF]++;
        return;
    }
    known = member->state.max_version;
    decision = kv_state_decide(&member->state, &offer);
    if (decision == KV_REJECT) {
        g->receiving.has_gap |= offer.from_version > known;
        return;
    }
    if (decision == KV_RESET) {
        reset_copy(member, delta->last_gc);
        g->counters.resets++;
    }
    if (receive_entries(g, &member->state, m, delta)) {
        kv_state_raise_max_version(&member->state, delta->max_version);
    } else {
        g->counters.refused[GOSSIP_REFUSED_REMOTE_FULL]++;
        gossip_room_note_full(g, GOSSIP_LIMIT_REMOTE);
        end_reset(g, member);
    }
    if (member->state.max_version >= MAX(member->latest_version, member->state.last_gc_version)) {
        end_reset(g, member);
    }
    gossip_members_add_event(&g->members, member, GOSSIP_KEY);
    if (decision == KV_RESET || member->state.max_version > known) {
        note_progress(g, from);
    }
}

/* Sends another Syn to fetch the rest of a reply that stopped at its size limit. To avoid an
 * endless loop, this happens only if the reply added a member or an entry. If the original Syn was
 * compact (gossip/digest.h), the new Syn is compact too, so that the same members fit. */
static void request_rest(struct gossip *g, const struct gossip_message *m, const struct addr *from)
{
    if (m->has_trailer && m->trailer.has_more && addr_equal(from, &g->receiving.progress_from)) {
        const struct gossip_pending_syn syn = {.to = *from,
                .index = m->trailer.request_start_index,
                .is_single = !m->trailer.request_reaches_end,
                .is_compact = gossip_versions_record(&g->versions, from)->was_compact};

        g->receiving.progress_from = (struct addr){.family = ADDR_NONE};
        (void)gossip_send_syn(g, &syn);
    }
}

static void apply_delta(struct gossip *g, const struct gossip_message *m, const struct addr *from)
{
    g->receiving.has_gap = false;
    for (size_t i = 0; i < m->node_count; i++) {
        apply_node(g, m, &m->nodes[i], from);
    }
    g->receiving.has_gap &= m->has_trailer;
    request_rest(g, m, from);
}

/* --- messages ----------------------------------------------------------- */

/* Updates the counters for a SynAck or an Ack. A joining node asks its peers whether its id is
 * already in use, and reads `exchanges` to see whether any peer has answered (node_may_announce).
 * Only a SynAck contains that answer, so Acks do not increment `exchanges`.
 *
 * A SynAck is not counted while this node knows no other member. A seed address may lead back to
 * this node, in which case the node has answered its own Syn. */
static void count_reply(struct gossip *g, const struct gossip_message *m)
{
    if (m->type == GOSSIP_SYN_ACK && g->members.count > 1) {
        g->counters.exchanges++;
    }
    g->counters.truncated += m->is_truncated ? 1 : 0;
}

/* True if the SynAck is meant for this node. A node of another cluster may have used this address
 * before, and late replies to that node must be ignored. A Weft trailer (gossip/wire/message.h)
 * identifies the cluster directly. A SynAck without a trailer is accepted if its digest lists this
 * node, or if it comes from a known address. */
static bool is_for_this_node(
        const struct gossip *g, const struct gossip_message *m, const struct addr *from)
{
    if (m->has_trailer) {
        return m->trailer.cluster_hash == g->cluster_hash;
    }
    return gossip_digest_find(m, &g->self->id) != NULL || gossip_versions_has(&g->versions, from);
}

/* Sends a Syn with a full digest. This is needed when a compact digest (gossip/digest.h) could not
 * be expanded because the two nodes' member tables differ. If several replies report the same
 * mismatch, only the first triggers a Syn. */
static void repeat_in_full(struct gossip *g, const struct addr *peer)
{
    uint64_t until_ms = g->members.now_ms + GOSSIP_MISMATCH_INTERVALS * g->options.interval_ms;

    if (gossip_versions_record(&g->versions, peer)->was_compact) {
        gossip_versions_mismatch(&g->versions, peer, until_ms);
        (void)gossip_send_syn(g, &(struct gossip_pending_syn){.to = *peer});
    }
}

static void check_addressing(struct gossip *g, const struct gossip_message *syn)
{
    if (!syn->has_trailer || !syn->trailer.is_misaddressed) {
        gossip_reach_start(&g->reach, g->members.now_ms);
    }
}

static void apply_message(struct gossip *g, const struct gossip_message *m, const struct addr *from)
{
    switch (m->type) {
    case GOSSIP_SYN:
        g->counters.received_syns[m->version]++;
        if (!bytes_equal(m->cluster, g->options.cluster)) {
            g->counters.refused[GOSSIP_REFUSED_FOREIGN_CLUSTER]++;
            gossip_send_reply(g, m, GOSSIP_BAD_CLUSTER, from);
            return;
        }
        check_addressing(g, m);
        apply_digest(g, m, from);
        gossip_suspects_message(g, m, from);
        gossip_suspects_asked(g, m->trailer.wanted, from);
        g->receiving.was_own_name_wanted |= bytes_equal(m->trailer.wanted, g->self->id.node_id);
        gossip_send_reply(g, m, GOSSIP_SYN_ACK, from);
        return;
    case GOSSIP_SYN_ACK:
        if (!is_for_this_node(g, m, from)) {
            g->counters.refused[GOSSIP_REFUSED_STRAY]++;
            return;
        }
        gossip_reach_reply_received(&g->reach, g->members.now_ms, from);
        if (m->digest_form == GOSSIP_DIGEST_MISMATCHED) {
            repeat_in_full(g, from);
            return;
        }
        gossip_early_reply_received(g, m, from);
        apply_digest(g, m, from);
        gossip_suspects_message(g, m, from);
        count_reply(g, m);
        apply_delta(g, m, from);
        gossip_send_reply(g, m, GOSSIP_ACK, from);
        return;
    case GOSSIP_ACK:
        gossip_reach_record_peer(&g->reach, g->members.now_ms, from);
        count_reply(g, m);
        apply_delta(g, m, from);
        return;
    case GOSSIP_BAD_CLUSTER:
        g->counters.refused[GOSSIP_REFUSED_BAD_CLUSTER]++;
        if (gossip_versions_foreign_seed(&g->versions, from)) {
            g->foreign = *from;
        }
        return;
    }
}

static bool may_follow_compact_digest(const struct gossip_message *m)
{
    return m->version == GOSSIP_V1 && (m->type == GOSSIP_SYN || m->type == GOSSIP_SYN_ACK) &&
           m->digest_count == 0 && m->has_trailer && m->trailer.wanted.size == 0;
}

/* Decodes a message, and expands its digest if it is compact. Advances `*datagram` past any compact
 * digest, so that a deferred message is stored without it. The digest might no longer match the
 * member table when the message is retried. */
static enum gossip_drop decode_message(
        struct gossip *g, struct bytes *datagram, struct gossip_message *m)
{
    bool is_compact = !g->options.is_plain && gossip_is_compact(*datagram);
    struct gossip_compact digest;
    enum gossip_drop why;

    if (is_compact && !gossip_compact_decode(&digest, *datagram, datagram)) {
        return GOSSIP_DROP_DIGEST;
    }
    why = gossip_decode(&g->decoder, *datagram, m);
    if (why != GOSSIP_DROP_NONE || !is_compact) {
        return why;
    }
    if (!may_follow_compact_digest(m)) {
        return GOSSIP_DROP_DIGEST;
    }
    gossip_digest_expand(&g->members, &digest, g->decoder.digest, m);
    return GOSSIP_DROP_NONE;
}

static void receive_message(struct gossip *g, const struct addr *from, struct bytes datagram)
{
    struct gossip_message message;
    enum gossip_drop why = decode_message(g, &datagram, &message);

    if (why != GOSSIP_DROP_NONE) {
        g->counters.malformed[why]++;
        return;
    }
    g->self->heartbeat++;
    g->receiving.has_gap = false;
    apply_message(g, &message, from);
    if (g->receiving.has_gap) {
        defer(&g->receiving, from, datagram);
    }
    gossip_versions_message_received(&g->versions, from, &message);
}

/* Retries the deferred messages for as long as any of them adds an entry, because one message may
 * supply the versions that another is waiting for. */
static void apply_deferred(struct gossip *g)
{
    struct gossip_receiving *r = &g->receiving;

    while (r->has_progress) {
        size_t count = r->deferred_count;

        r->has_progress = false;
        for (size_t i = 0; i < count; i++) {
            struct gossip_deferred *deferred = take_oldest(r);
            struct gossip_message message;

            (void)gossip_decode(&g->decoder, deferred->bytes, &message);
            apply_delta(g, &message, &deferred->from);
            if (r->has_gap) {
                defer(r, &deferred->from, deferred->bytes);
            }
            free(deferred);
        }
    }
}

void gossip_receive(
        struct gossip *g, uint64_t now_ms, const struct addr *from, struct bytes datagram)
{
    struct bytes message;

    gossip_update_clock(g, now_ms);
    gossip_send_discard(g);
    g->counters.received_packets++;
    g->counters.received_bytes += datagram.size;
    if (g->options.is_plain || !gossip_is_part(datagram)) {
        receive_message(g, from, datagram);
    } else if (!gossip_reassembler_add(&g->receiving.reassembler, datagram, &message)) {
        g->counters.malformed[GOSSIP_DROP_PART]++;
    } else if (message.size > 0) {
        receive_message(g, from, message);
    }
    apply_deferred(g);
}

void gossip_note_arrival(struct gossip *g, uint64_t now_ms, struct bytes datagram)
{
    struct gossip_message message;

    gossip_update_clock(g, now_ms);
    gossip_send_discard(g);
    if (decode_message(g, &datagram, &message) == GOSSIP_DROP_NONE && message.type == GOSSIP_SYN) {
        check_addressing(g, &message);
    }
}
