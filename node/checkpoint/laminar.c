/* Interoperation with LaminarDB servers. They announce and ack only through KV entries, which
 * identify an attempt by nothing but its epoch. The version of an entry distinguishes attempts with
 * the same epoch. */
#include "node/checkpoint/internal.h"

#include <stdlib.h>

#include "base/xmalloc.h"

/* --- a LaminarDB server as the leader --- */

static bool is_active(const struct checkpoint_peer *peer)
{
    return peer->facts.live && peer->facts.active;
}

/* A LaminarDB Prepare lists no members, so this node assumes that every live, active node is a
 * member. */
static void begin_laminar_attempt(struct checkpoint *c, uint64_t now_us,
        const struct checkpoint_peer *leader, uint64_t version,
        const struct control_announcement *announcement)
{
    size_t max = c->peers_count + 1;
    uint64_t *ids = xcalloc(2 * max, sizeof(*ids));
    struct control_announcement prepare = *announcement;

    prepare.members = ids;
    prepare.generations = ids + max;
    prepare.members_count = checkpoint_list_members(c, is_active, ids, ids + max);
    prepare.leader = leader->facts.id;
    prepare.generation = leader->facts.generation;
    prepare.attempt = version;
    prepare.left_ms = c->options.align_timeout_ms;
    checkpoint_participant_begin(c, now_us, &prepare);
    free(ids);
}

static void end_laminar_attempt(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *announcement)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    bool is_commit = announcement->phase == CHECKPOINT_COMMIT;
    enum shuffle_outcome_code code =
            is_commit ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED;
    struct control_announcement outcome = {.epoch = announcement->epoch,
            .reason = bytes_text(is_commit ? "" : "its leader aborted it")};
    struct checkpoint_entry *entry = checkpoint_entry_of(c, attempt);

    if (checkpoint_is_running(c)) {
        checkpoint_participant_end(c, now_us, code, &outcome);
    } else if (entry != NULL && entry->outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        checkpoint_participant_end_late(c, now_us, entry, c->participant.cut_id, code, &outcome);
    }
}

/* Only the current leader's KV entry is considered, and its version orders the records. */
void checkpoint_laminar_announced(struct checkpoint *c, uint64_t now_us, uint64_t from,
        uint64_t version, const struct control_announcement *announcement)
{
    const struct checkpoint_peer *peer = checkpoint_find_peer(c, from);
    const struct control_announcement *last = &c->participant.attempt;
    bool is_same_leader;

    if (peer == NULL || peer->facts.speaks_weft || version == 0 || from != c->leader) {
        return;
    }
    is_same_leader =
            !last->is_weft && last->leader == from && last->generation == peer->facts.generation;
    if (announcement->phase == CHECKPOINT_COMMIT) {
        checkpoint_raise_watermark(c, &announcement->min_watermark);
    }
    if (announcement->phase != CHECKPOINT_PREPARE) {
        if (is_same_leader && last->epoch == announcement->epoch && version > last->attempt) {
            end_laminar_attempt(c, now_us, announcement);
        }
    } else if (checkpoint_takes_part(c) && c->lead.state == LEADER_IDLE &&
               !(is_same_leader && version <= last->attempt)) {
        checkpoint_participant_give_up(
                c, now_us, 0, "node %" PRIu64 " has started another checkpoint", from);
        begin_laminar_attempt(c, now_us, peer, version, announcement);
    }
}

/* A leader that reuses the epoch would mistake the old ack for an ack of its new attempt. */
void checkpoint_laminar_withdraw(struct checkpoint *c)
{
    free(c->participant.ack_text);
    c->participant.ack_text = NULL;
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_PUBLISH_ACK, .text = ""});
}

/* --- LaminarDB servers as members --- */

/* The version shows that the ack was written after our attempt began. */
bool checkpoint_laminar_acks(const struct checkpoint *c, const struct checkpoint_peer *peer,
        uint64_t version, const struct control_ack *ack)
{
    assert(!ack->is_weft && c->lead.state == LEADER_WAITING);
    return ack->epoch == c->lead.attempt.epoch && !peer->facts.speaks_weft &&
           version > peer->ack_version;
}

void checkpoint_laminar_readmit(struct checkpoint *c, uint64_t now_us, struct checkpoint_peer *peer)
{
    assert(peer->is_suspended && !peer->facts.speaks_weft);
    if (now_us - peer->suspended_us >= checkpoint_us(CHECKPOINT_UNPROBED_MS)) {
        checkpoint_readmit(c, peer);
    }
}
