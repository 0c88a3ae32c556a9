#include "shuffle/checkpoint/vote/reservation.h"

#include "shuffle/checkpoint/state/outgoing.h"

bool checkpoint_reservation_covers(const struct checkpoint *c, uint64_t epoch)
{
    return epoch <= c->reservation.stored;
}

static bool is_low(const struct checkpoint *c)
{
    uint64_t stored = c->reservation.stored;

    return stored != UINT64_MAX &&
           (c->epoch > stored || stored - c->epoch < CHECKPOINT_RESERVED_LOW);
}

static bool has_failed(const struct checkpoint *c)
{
    return c->reservation.error[0] != '\0';
}

/* Returns when the next reservation has to be written. */
uint64_t checkpoint_reservation_due(const struct checkpoint *c)
{
    if (c->reservation.pending != 0 || !is_low(c)) {
        return UINT64_MAX;
    }
    return has_failed(c) ? c->reservation.since_us + checkpoint_us(CHECKPOINT_RETRY_MS) : 0;
}

void checkpoint_reservation_tick(struct checkpoint *c, uint64_t now_us)
{
    if (now_us >= checkpoint_reservation_due(c)) {
        c->reservation.pending = c->epoch < UINT64_MAX - CHECKPOINT_RESERVED
                                         ? c->epoch + CHECKPOINT_RESERVED
                                         : UINT64_MAX;
        c->reservation.since_us = now_us;
        checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_RESERVE_EPOCHS,
                                   .epoch = c->reservation.pending});
    }
}

void checkpoint_reservation_on_stored(struct checkpoint *c, uint64_t now_us, const char *error)
{
    struct checkpoint_reservation *r = &c->reservation;

    assert(r->pending > r->stored);
    if (error == NULL) {
        r->stored = r->pending;
    } else {
        checkpoint_log(
                c, true, "cannot reserve epochs above %" PRIu64 " on disk: %s", r->stored, error);
    }
    checkpoint_reason_copy(r->error, bytes_text(error == NULL ? "" : error));
    r->since_us = now_us;
    r->pending = 0;
}

void checkpoint_reservation_explain(
        const struct checkpoint *c, uint64_t epoch, char reason[static CHECKPOINT_REASON_BYTES])
{
    checkpoint_reason_add(reason,
            "node %" PRIu64 " has not reserved epoch %" PRIu64 " on its disk yet%s%s",
            c->options.id, epoch, has_failed(c) ? ": " : "", c->reservation.error);
}

uint64_t checkpoint_reservation_refuse_us(const struct checkpoint *c)
{
    uint64_t wait_ms = has_failed(c) ? 0 : c->options.align_timeout_ms;

    return checkpoint_reservation_covers(c, c->epoch + 1)
                   ? UINT64_MAX
                   : c->reservation.since_us + checkpoint_us(wait_ms);
}
