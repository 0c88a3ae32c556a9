/* Accrual failure detector, as in chitchat.
 *
 * phi is the time since the last heartbeat divided by the mean interval between heartbeats, so a
 * phi of 8 means that the member has been silent for eight typical intervals. (Hayashibara et al.,
 * 2004, use the logarithm of a probability instead.) The mean is computed as if five intervals of
 * `prior_ms` had also been observed, and never falls below `min_mean_ms`. chitchat has no such
 * minimum; setting it to 0 gives chitchat's behaviour.
 *
 * The first heartbeat only starts the clock, and the second yields the first interval. Until then
 * phi is undefined, and the member does not count as alive. An interval longer than
 * `max_interval_ms` is treated as an outage, and is left out of the mean.
 *
 * Pure arithmetic, no allocation. Times are monotonic milliseconds. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gossip_phi_options {
    double threshold; /* A member is alive while its phi is at most this value. */
    size_t window; /* How many recent intervals are kept. Must be at least 1. */
    uint32_t max_interval_ms;
    /* The interval that is assumed before any has been measured. */
    uint32_t prior_ms;
    uint32_t min_mean_ms; /* The lower limit on the mean interval, or 0 for no limit. */
};

/* To initialize this struct, zero it and set `options` and `intervals_ms`. */
struct gossip_phi {
    const struct gossip_phi_options *options;
    uint32_t *intervals_ms; /* A ring buffer with room for `options->window` intervals. */
    size_t interval_count;
    size_t next_interval; /* The index at which the next interval is stored. */
    uint64_t sum_ms;
    uint64_t last_heartbeat_ms;
    bool has_heartbeat;
};

/* Records that the member's heartbeat has risen. */
void gossip_phi_heartbeat(struct gossip_phi *phi, uint64_t now_ms);

/* Forgets the measured intervals, but not the time of the last heartbeat. This is called when the
 * member is declared dead, so that only new heartbeats can revive it. */
void gossip_phi_clear_intervals(struct gossip_phi *phi);

/* Reduces the time since the member's last heartbeat by `pause_ms`, a period in which this node was
 * unable to receive anything. */
void gossip_phi_discount_pause(struct gossip_phi *phi, uint64_t pause_ms, uint64_t now_ms);

/* True if at least one interval is known, so that phi can be computed. */
bool gossip_phi_is_defined(const struct gossip_phi *phi);

double gossip_phi_mean_ms(const struct gossip_phi *phi);

/* Returns phi at `now_ms`. gossip_phi_is_defined must be true. */
double gossip_phi_at(const struct gossip_phi *phi, uint64_t now_ms);

/* True if phi is defined and does not exceed the threshold. */
bool gossip_phi_is_alive(const struct gossip_phi *phi, uint64_t now_ms);

/* Returns the time at which phi will exceed the threshold unless another heartbeat arrives. At
 * least one heartbeat must have arrived. If no interval has been measured yet, `prior_ms` serves as
 * the mean. */
uint64_t gossip_phi_deadline_ms(const struct gossip_phi *phi);
