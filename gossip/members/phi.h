/* Accrual failure detector, as in chitchat.
 *
 * phi is the time since the last heartbeat divided by the mean interval between
 * heartbeats: phi 8 means eight usual intervals of silence. (Hayashibara et
 * al., 2004, take the logarithm of a probability instead.) The mean starts from
 * a prior of weight 5 and never falls below `min_mean_ms`; chitchat has no such
 * floor, which 0 gives.
 *
 * The first heartbeat only starts the clock, and the second yields the first interval. Until then
 * phi is undefined, and the member does not count as alive. An interval longer than
 * `max_interval_ms` means that the member was absent, and is left out of the mean.
 *
 * Pure arithmetic, no allocation. Times are monotonic milliseconds. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gossip_phi_options {
    double threshold; /* A member is alive while its phi is at most this value. */
    size_t window; /* intervals kept, at least 1 */
    uint32_t max_interval_ms;
    uint32_t prior_ms;
    uint32_t min_mean_ms; /* 0: no floor */
};

/* To initialize this struct, zero it and set `options` and `intervals_ms`. */
struct gossip_phi {
    const struct gossip_phi_options *options;
    uint32_t *intervals_ms; /* A ring buffer with room for `options->window` intervals. */
    size_t interval_count;
    size_t next_interval; /* index in the ring */
    uint64_t sum_ms;
    uint64_t last_heartbeat_ms;
    bool has_heartbeat;
};

/* Records that the member's heartbeat has risen. */
void gossip_phi_heartbeat(struct gossip_phi *phi, uint64_t now_ms);

/* Forgets the intervals of a member that was declared dead, so that it takes two new heartbeats to
 * revive it. The time of the last heartbeat is kept. */
void gossip_phi_clear_intervals(struct gossip_phi *phi);

/* Subtracts a period in which this node could not receive from the member's silence. */
void gossip_phi_discount_pause(struct gossip_phi *phi, uint64_t pause_ms, uint64_t now_ms);

bool gossip_phi_is_defined(const struct gossip_phi *phi);

double gossip_phi_mean_ms(const struct gossip_phi *phi);

/* Returns phi at `now_ms`. Phi must be defined. */
double gossip_phi_at(const struct gossip_phi *phi, uint64_t now_ms);

bool gossip_phi_is_alive(const struct gossip_phi *phi, uint64_t now_ms);

/* Returns the first millisecond at which the member stops being alive unless another heartbeat
 * arrives. There must have been at least one heartbeat. After only one, the prior is used as the
 * mean. */
uint64_t gossip_phi_deadline_ms(const struct gossip_phi *phi);
