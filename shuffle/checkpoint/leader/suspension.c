#include "shuffle/checkpoint/leader/suspension.h"

#include "base/array.h"
#include "base/macros.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/state/peers.h"

void checkpoint_suspension_set(struct checkpoint *c, struct checkpoint_peer *peer, bool on)
{
    if (peer->is_suspended != on) {
        peer->is_suspended = on;
        checkpoint_emit(c, (struct checkpoint_action){
                                   .type = CHECKPOINT_SUSPENDED, .peer = peer->facts.id, .on = on});
    }
}

bool checkpoint_suspension_count_failure(
        struct checkpoint *c, uint64_t now_us, uint64_t id, uint64_t epoch, bool has_timed_out)
{
    struct checkpoint_peer *peer = checkpoint_peers_find(c, id);

    assert(peer != NULL);
    if (peer->failed_count == CHECKPOINT_FAILED_MAX) {
        array_remove(peer->failed, &peer->failed_count, 0, 1, sizeof(*peer->failed));
    }
    peer->failed[peer->failed_count++] = epoch;
    peer->failed_us = now_us;
    peer->failures++;
    if (c->options.patience == 0 || peer->failures < c->options.patience || peer->is_suspended) {
        return false;
    }
    peer->suspended_us = now_us;
    peer->suspensions = MIN(peer->suspensions + 1, CHECKPOINT_EXCLUDED_MAX);
    peer->checkpoints_to_skip = has_timed_out ? 0 : peer->suspensions;
    c->probe_due_us = now_us + checkpoint_us(CHECKPOINT_PROBE_MS);
    checkpoint_suspension_set(c, peer, true);
    return true;
}

void checkpoint_suspension_reset_failures(struct checkpoint *c, uint64_t id)
{
    struct checkpoint_peer *peer = checkpoint_peers_find(c, id);

    if (peer != NULL) {
        peer->failures = 0;
        peer->failed_count = 0;
        peer->suspensions = 0;
    }
}

void checkpoint_suspension_readmit(struct checkpoint *c, struct checkpoint_peer *peer)
{
    char reason[CHECKPOINT_REASON_BYTES] = "";

    /* Without a majority, no checkpoint would ever begin for the member to skip. */
    if (peer->is_suspended &&
            (peer->checkpoints_to_skip == 0 || checkpoint_peers_is_minority(c, reason))) {
        /* One more failure suspends the member again. */
        peer->failures = c->options.patience - 1;
        checkpoint_suspension_set(c, peer, false);
    }
}

bool checkpoint_suspension_exists(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        if (c->peers[i].is_suspended) {
            return true;
        }
    }
    return false;
}

void checkpoint_suspension_probe(struct checkpoint *c, uint64_t now_us)
{
    const struct control_request probe = {.why = CONTROL_WHY_PROBE};

    for (size_t i = 0; i < c->peers_count; i++) {
        struct checkpoint_peer *peer = &c->peers[i];

        if (!peer->is_suspended || !peer->facts.live) {
            continue;
        }
        if (peer->facts.speaks_weft) {
            checkpoint_send_request(c, peer->facts.id, &probe);
        } else if (now_us - peer->suspended_us >= checkpoint_us(CHECKPOINT_UNPROBED_MS)) {
            /* A LaminarDB member cannot answer probes. */
            checkpoint_suspension_readmit(c, peer);
        }
    }
    c->probe_due_us = now_us + checkpoint_us(CHECKPOINT_PROBE_MS);
}
