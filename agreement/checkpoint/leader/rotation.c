#include "agreement/checkpoint/leader/rotation.h"

#include "agreement/checkpoint/state/peers.h"

enum {
    /* How long the leader waits for further sinks after the first new one. */
    GATHER_MS = 500,
    /* The least time since the previous attempt began. */
    GAP_MS = 1000,
    /* The `left_ms` of the first attempt. It doubles with each further attempt. */
    FIRST_LEFT_MS = 500,
    /* The pause after an attempt is this multiple of its `left_ms`. */
    WAIT_FACTOR = 4,
    /* After this many attempts the pause stops growing, at 256 s. */
    TRIES_MAX = 7,
    /* A commit counts as this many attempts. The resulting pause of 8 s lets the nodes publish the
     * new placements. */
    COMMITTED_TRIES = 3,
};

void checkpoint_rotation_schedule(struct checkpoint *c, uint64_t now_us, uint64_t due)
{
    struct checkpoint_rotation *r = &c->rotation;

    r->is_wanted = due != 0;
    if (r->is_wanted && due != r->due) {
        uint64_t gap_end_us = r->begun_us + checkpoint_us(GAP_MS);

        r->due = due;
        r->tries = 0;
        r->next_us = now_us + checkpoint_us(GATHER_MS);
        if (r->begun_us != 0 && gap_end_us > r->next_us) {
            r->next_us = gap_end_us;
        }
    }
}

uint64_t checkpoint_rotation_due(const struct checkpoint *c)
{
    return c->rotation.is_wanted ? c->rotation.next_us : UINT64_MAX;
}

/* LaminarDB members can answer only through gossip, which is slow, so an attempt that includes one
 * gets the usual time. */
uint64_t checkpoint_rotation_left_ms(const struct checkpoint *c, uint64_t usual_ms)
{
    uint64_t left_ms = (uint64_t)FIRST_LEFT_MS << c->rotation.tries;

    for (size_t i = 0; i < c->peers_count; i++) {
        if (checkpoint_peers_is_eligible(&c->peers[i]) && !c->peers[i].facts.speaks_weft) {
            return usual_ms;
        }
    }
    return left_ms < usual_ms ? left_ms : usual_ms;
}

void checkpoint_rotation_ended(struct checkpoint *c, uint64_t now_us, bool is_committed)
{
    struct checkpoint_rotation *r = &c->rotation;
    uint64_t wait_ms = (uint64_t)(WAIT_FACTOR * FIRST_LEFT_MS) << r->tries;

    r->tries += r->tries < TRIES_MAX ? 1 : 0;
    if (is_committed && r->tries < COMMITTED_TRIES) {
        r->tries = COMMITTED_TRIES;
        wait_ms = (uint64_t)(WAIT_FACTOR * FIRST_LEFT_MS) << (COMMITTED_TRIES - 1);
    }
    r->next_us = now_us + checkpoint_us(wait_ms);
}
