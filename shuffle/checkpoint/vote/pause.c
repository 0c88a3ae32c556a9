#include "shuffle/checkpoint/vote/pause.h"

#include "shuffle/checkpoint/leader/leader.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/vote/vote.h"

void checkpoint_pause_fence(struct checkpoint *c, uint64_t now_us, uint64_t paused_ms)
{
    if (c->lead.state == LEADER_WAITING) {
        checkpoint_leader_abort(
                c, now_us, &c->options.id, 1, "node %" PRIu64 " was paused", c->options.id);
    }
    if (!c->is_fenced) {
        c->pause.begun_us = now_us - checkpoint_us(paused_ms); /* modulo 2^64 */
        for (size_t i = 0; i < c->peers_count; i++) {
            c->peers[i].was_paused = false;
        }
    }
    c->pause.running_since_us = now_us;
    c->is_fenced = true;
    c->pause.ask_due_us = now_us;
}

/* Returns whether a live member may have been running during the pause, and so may have declared
 * this node dead. */
static bool has_witness(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        const struct checkpoint_peer *peer = &c->peers[i];

        if (peer->facts.live && peer->facts.speaks_weft && !peer->was_paused) {
            return true;
        }
    }
    return false;
}

static void unfence(struct checkpoint *c, uint64_t now_us)
{
    c->is_fenced = false;
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_UNFENCED});
    checkpoint_vote_cast(c, now_us);
}

void checkpoint_pause_tick(struct checkpoint *c, uint64_t now_us)
{
    const struct control_request question = {.why = CONTROL_WHY_AWAKE,
            .asked = (now_us - c->pause.begun_us) / 1000,
            .generation = c->options.generation};

    if (!c->is_fenced || c->pause.is_declared_dead) {
        return;
    }
    if (!has_witness(c)) {
        unfence(c, now_us);
    } else if (now_us >= c->pause.ask_due_us) {
        checkpoint_send_all(c, &question);
        c->pause.ask_due_us = now_us + checkpoint_us(CHECKPOINT_RETRY_MS);
    }
}

void checkpoint_pause_on_answer(
        struct checkpoint *c, uint64_t now_us, const struct control_request *request)
{
    if (!c->is_fenced || c->pause.is_declared_dead ||
            request->generation != c->options.generation) {
        return;
    }
    if (request->why == CONTROL_WHY_ALIVE) {
        unfence(c, now_us);
    } else {
        c->pause.is_declared_dead = true;
        checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_DECLARED_DEAD});
    }
}

/* The answer is DECLARED_DEAD if this node has declared that generation dead or knows a newer one.
 * It is ALIVE if the member is live and this node was running during its whole pause. It is AWAKE
 * if this node started or was paused in that time, and so cannot vouch for the member. There is no
 * answer while this node is fenced or does not see the member as live; the member will ask
 * again. */
void checkpoint_pause_on_question(struct checkpoint *c, uint64_t now_us,
        struct checkpoint_peer *peer, const struct control_request *request)
{
    const struct checkpoint_member *known = &peer->facts;
    bool is_current = request->generation == known->generation;
    struct control_request answer = {.why = CONTROL_WHY_ALIVE, .generation = request->generation};

    /* A member that asks is no witness, even if this node has once declared it dead. */
    if (c->is_fenced && request->generation >= known->generation) {
        peer->was_paused = is_current;
    }
    if (request->generation < known->generation || (is_current && known->declared_dead)) {
        answer.why = CONTROL_WHY_DECLARED_DEAD;
    } else if (c->is_fenced || !is_current || !known->live) {
        return;
    } else if ((now_us - c->pause.running_since_us) / 1000 < request->asked) {
        answer.why = CONTROL_WHY_AWAKE;
        answer.generation = c->options.generation;
    }
    checkpoint_send_request(c, known->id, &answer);
}
