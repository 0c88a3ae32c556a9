/* The table of members, the choice of the leader, and the suspension of failing members. */
#include "node/checkpoint/internal.h"

#include <string.h>

#include "base/array.h"
#include "base/sort.h"
#include "node/control/leader_choice.h"

/* Returns the member's index, or the index at which it would be inserted. */
static size_t index_of(const struct checkpoint *c, uint64_t id)
{
    return sort_position(&id, c->peers, c->peers_count, sizeof(*c->peers), sort_compare_id);
}

struct checkpoint_peer *checkpoint_find_peer(const struct checkpoint *c, uint64_t id)
{
    size_t at = index_of(c, id);

    return at < c->peers_count && c->peers[at].facts.id == id ? &c->peers[at] : NULL;
}

static struct checkpoint_peer *add_peer(struct checkpoint *c, uint64_t id)
{
    size_t at = index_of(c, id);

    c->peers = array_grow(c->peers, c->peers_count, sizeof(*c->peers));
    memmove(&c->peers[at + 1], &c->peers[at], (c->peers_count - at) * sizeof(c->peers[0]));
    c->peers[at] = (struct checkpoint_peer){.facts.id = id};
    c->peers_count++;
    return &c->peers[at];
}

static void set_suspended(struct checkpoint *c, struct checkpoint_peer *peer, bool on)
{
    if (peer->is_suspended != on) {
        peer->is_suspended = on;
        checkpoint_emit(c, (struct checkpoint_action){
                                   .type = CHECKPOINT_SUSPENDED, .peer = peer->facts.id, .on = on});
    }
}

/* Clears the state of a member that has restarted, because that state described its previous
 * generation. */
static void reset_peer(struct checkpoint *c, struct checkpoint_peer *peer)
{
    set_suspended(c, peer, false);
    *peer = (struct checkpoint_peer){.facts.id = peer->facts.id};
}

void checkpoint_member_changed(
        struct checkpoint *c, uint64_t now_us, const struct checkpoint_member *member)
{
    struct checkpoint_peer *peer = checkpoint_find_peer(c, member->id);

    assert(member->id != c->options.id);
    if (member->id == 0) {
        return;
    }
    if (peer == NULL) {
        peer = add_peer(c, member->id);
    } else if (peer->facts.generation != member->generation) {
        reset_peer(c, peer);
    }
    if (member->live && !peer->facts.live) {
        /* A member that has returned may know an outcome that this node lacks. */
        c->inquiry.due_us = now_us;
    }
    peer->facts = *member;
    checkpoint_leader_member_changed(c, now_us, member->id);
    checkpoint_participant_member_changed(c, now_us, member->id);
    checkpoint_tick(c, now_us);
}

void checkpoint_member_gone(struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    struct checkpoint_peer *peer = checkpoint_find_peer(c, id);

    if (peer == NULL) {
        return;
    }
    reset_peer(c, peer);
    checkpoint_leader_member_changed(c, now_us, id);
    checkpoint_participant_member_changed(c, now_us, id);
    memmove(peer, peer + 1, (size_t)(&c->peers[c->peers_count] - (peer + 1)) * sizeof(*peer));
    c->peers_count--;
    checkpoint_tick(c, now_us);
}

const char *checkpoint_describe_loss(const struct checkpoint *c, uint64_t id, uint64_t generation)
{
    const struct checkpoint_peer *peer = checkpoint_find_peer(c, id);

    if (peer == NULL || peer->facts.generation == 0) {
        return "was removed";
    }
    if (peer->facts.generation > generation) {
        return "has restarted";
    }
    return peer->facts.generation < generation || peer->facts.live ? NULL : "is dead";
}

/* --- leader election --- */

bool checkpoint_is_eligible(const struct checkpoint_peer *peer)
{
    return peer->facts.live && (peer->facts.active || peer->facts.draining) && !peer->is_suspended;
}

size_t checkpoint_list_members(const struct checkpoint *c,
        bool (*is_listed)(const struct checkpoint_peer *peer), uint64_t *ids, uint64_t *generations)
{
    /* The position of this node in the list. */
    size_t at = index_of(c, c->options.id);
    size_t count = 0;

    for (size_t i = 0; i <= c->peers_count; i++) {
        if (i == at) {
            ids[count] = c->options.id;
            generations[count++] = c->options.generation;
        }
        if (i < c->peers_count && is_listed(&c->peers[i])) {
            ids[count] = c->peers[i].facts.id;
            generations[count++] = c->peers[i].facts.generation;
        }
    }
    return count;
}

bool checkpoint_is_minority(const struct checkpoint *c, char reason[static CHECKPOINT_REASON_BYTES])
{
    size_t present = checkpoint_takes_part(c) ? 1 : 0;

    for (size_t i = 0; i < c->peers_count; i++) {
        present += checkpoint_is_eligible(&c->peers[i]) ? 1 : 0;
    }
    if (c->options.expect == 0 || present > c->options.expect / 2) {
        return false;
    }
    checkpoint_reason_add(reason,
            "only %zu of %" PRIu32
            " expected nodes %s live, and a checkpoint needs a majority (checkpoint.expect)",
            present, c->options.expect, present == 1 ? "is" : "are");
    return true;
}

static bool can_lead(const void *member, const void *unused)
{
    const struct checkpoint_peer *peer = member;

    (void)unused;
    return peer->facts.live && peer->facts.active;
}

static uint64_t find_leader(const struct checkpoint *c, bool includes_self)
{
    const struct control_members others = {c->peers, c->peers_count, sizeof(*c->peers)};

    return control_leader(others, includes_self ? c->options.id : 0, can_lead, NULL);
}

uint64_t checkpoint_successor(const struct checkpoint *c)
{
    return find_leader(c, false);
}

bool checkpoint_leads(const struct checkpoint *c)
{
    return c->leader == c->options.id && !c->is_fenced;
}

static void stop_leading(struct checkpoint *c, uint64_t now_us)
{
    if (c->lead.state == LEADER_WAITING && c->leader != 0) {
        checkpoint_leader_abort(
                c, now_us, NULL, 0, "node %" PRIu64 " has become the leader", c->leader);
    } else if (c->lead.state == LEADER_WAITING) {
        checkpoint_leader_abort(
                c, now_us, NULL, 0, "node %" PRIu64 " is no longer the leader", c->options.id);
    }
    /* This node no longer leads, and the next leader decides on suspensions itself. */
    for (size_t i = 0; i < c->peers_count; i++) {
        set_suspended(c, &c->peers[i], false);
        checkpoint_reset_failures(c, c->peers[i].facts.id);
    }
}

void checkpoint_elect_leader(struct checkpoint *c, uint64_t now_us)
{
    uint64_t previous = c->leader;
    const struct checkpoint_peer *peer;

    c->leader = find_leader(c, c->active);
    if (c->leader == previous) {
        return;
    }
    if (previous == c->options.id) {
        stop_leading(c, now_us);
    }
    c->requests.due_us = now_us;
    if (c->leader == c->options.id) {
        return;
    }
    for (size_t i = 0; i < c->peers_count; i++) {
        /* The members will repeat their requests to the new leader. */
        c->peers[i].has_requested = false;
    }
    c->leaving.count = 0;
    peer = checkpoint_find_peer(c, c->leader);
    if (c->leader == 0) {
        c->leaderless_us = now_us;
    } else if (!peer->facts.speaks_weft) {
        /* A LaminarDB leader would mistake our ack to the previous leader for an ack of its own
         * epoch. */
        checkpoint_laminar_withdraw(c);
    }
}

/* --- suspension --- */

static void suspend(
        struct checkpoint *c, uint64_t now_us, struct checkpoint_peer *peer, bool has_timed_out)
{
    peer->suspended_us = now_us;
    if (peer->suspensions < CHECKPOINT_EXCLUDED_MAX) {
        peer->suspensions++;
    }
    peer->checkpoints_to_skip = has_timed_out ? 0 : peer->suspensions;
    c->probe_due_us = now_us + checkpoint_us(CHECKPOINT_PROBE_MS);
    set_suspended(c, peer, true);
}

bool checkpoint_count_failure(
        struct checkpoint *c, uint64_t now_us, uint64_t id, uint64_t epoch, bool has_timed_out)
{
    struct checkpoint_peer *peer = checkpoint_find_peer(c, id);

    assert(peer != NULL);
    if (peer->failed_count == CHECKPOINT_FAILED_MAX) {
        peer->failed_count--;
        memmove(peer->failed, peer->failed + 1, peer->failed_count * sizeof(peer->failed[0]));
    }
    peer->failed[peer->failed_count++] = epoch;
    peer->failed_us = now_us;
    peer->failures++;
    if (c->options.patience == 0 || peer->failures < c->options.patience || peer->is_suspended) {
        return false;
    }
    suspend(c, now_us, peer, has_timed_out);
    return true;
}

void checkpoint_reset_failures(struct checkpoint *c, uint64_t id)
{
    struct checkpoint_peer *peer = checkpoint_find_peer(c, id);

    if (peer != NULL) {
        peer->failures = 0;
        peer->failed_count = 0;
        peer->suspensions = 0;
    }
}

void checkpoint_readmit(struct checkpoint *c, struct checkpoint_peer *peer)
{
    if (peer->is_suspended && peer->checkpoints_to_skip == 0) {
        /* One more failure suspends the member again. */
        peer->failures = c->options.patience - 1;
        set_suspended(c, peer, false);
    }
}

bool checkpoint_has_suspended(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        if (c->peers[i].is_suspended) {
            return true;
        }
    }
    return false;
}

void checkpoint_probe(struct checkpoint *c, uint64_t now_us)
{
    const struct control_request probe = {.why = CONTROL_WHY_PROBE};

    for (size_t i = 0; i < c->peers_count; i++) {
        struct checkpoint_peer *peer = &c->peers[i];

        if (!peer->is_suspended || !peer->facts.live) {
            continue;
        }
        if (peer->facts.speaks_weft) {
            checkpoint_send_request(c, peer->facts.id, &probe);
        } else {
            checkpoint_laminar_readmit(c, now_us, peer);
        }
    }
    c->probe_due_us = now_us + checkpoint_us(CHECKPOINT_PROBE_MS);
}

struct checkpoint_health checkpoint_health(const struct checkpoint *c, uint64_t id)
{
    const struct checkpoint_peer *peer = checkpoint_find_peer(c, id);

    if (peer == NULL) {
        return (struct checkpoint_health){.id = id};
    }
    return (struct checkpoint_health){
            .id = id,
            .is_suspended = peer->is_suspended,
            .epochs = peer->failed,
            .epochs_count = peer->failed_count,
    };
}
