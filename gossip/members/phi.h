/* Accrual failure detector, as in chitchat.
 *
 * phi is the time since the last heartbeat divided by the mean interval between
 * heartbeats: phi 8 means eight usual intervals of silence. (Hayashibara et
 * al., 2004, take the logarithm of a probability instead.) The mean starts from
 * a prior of weight 5 and never falls below `min_mean_ms`; chitchat has no such
 * floor, which 0 gives.
 *
 * The first heartbeat only starts the clock and the second gives the first
 * interval. Until then phi is undefined, and the member does not count as
 * alive. An interval above `max_interval_ms` means that the member was absent,
 * and is not counted.
 *
 * Pure arithmetic, no allocation. Times are monotonic milliseconds. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gossip_phi_options {
    double threshold; /* alive up to and with this phi */
    size_t window; /* intervals kept, at least 1 */
    uint32_t max_interval_ms;
    uint32_t prior_ms;
    uint32_t min_mean_ms; /* 0: no floor */
};

/* Starts as zero, except for its first two fields. */
struct gossip_phi {
    const struct gossip_phi_options *options;
    uint32_t *intervals_ms; /* a ring of options->window */
    size_t interval_count;
    size_t next_interval; /* index in the ring */
    uint64_t sum_ms;
    uint64_t last_heartbeat_ms;
    bool has_heartbeat;
};

/* The member's heartbeat has risen. */
void gossip_phi_heartbeat(struct gossip_phi *phi, uint64_t now_ms);

/* Drops the intervals, as of a dead member: two new heartbeats revive it. The
 * time of the last heartbeat stays. */
void gossip_phi_clear_intervals(struct gossip_phi *phi);

/* Takes the time in which this node did not receive off the silence. */
void gossip_phi_discount_pause(struct gossip_phi *phi, uint64_t pause_ms, uint64_t now_ms);

bool gossip_phi_is_defined(const struct gossip_phi *phi);

double gossip_phi_mean_ms(const struct gossip_phi *phi);

/* Asserts that phi is defined. */
double gossip_phi_at(const struct gossip_phi *phi, uint64_t now_ms);

bool gossip_phi_is_alive(const struct gossip_phi *phi, uint64_t now_ms);

/* The first millisecond at which the member is not alive without another
 * heartbeat. After a single heartbeat it is computed from the prior. Asserts
 * that there was one. */
uint64_t gossip_phi_deadline_ms(const struct gossip_phi *phi);
