/* Reserves epochs on disk, so that a restarted node never acks or announces one twice. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

bool checkpoint_reservation_covers(const struct checkpoint *c, uint64_t epoch);
void checkpoint_reservation_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_reservation_due(const struct checkpoint *c);

/* Explains why the epoch is not reserved. */
void checkpoint_reservation_explain(
        const struct checkpoint *c, uint64_t epoch, char reason[static CHECKPOINT_REASON_BYTES]);

/* Returns when requests are refused for lack of a reservation, or UINT64_MAX if the next epoch is
 * reserved. */
uint64_t checkpoint_reservation_refuse_us(const struct checkpoint *c);

/* Implements checkpoint_epochs_reserved. */
void checkpoint_reservation_on_stored(struct checkpoint *c, uint64_t now_us, const char *error);
