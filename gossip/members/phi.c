#include "gossip/members/phi.h"

#include <assert.h>

#include "base/macros.h"

/* In the mean, the assumed interval `prior_ms` counts as this many measured intervals. */
static const double PRIOR_WEIGHT = 5.0;

static void push_interval(struct gossip_phi *phi, uint32_t interval_ms)
{
    if (phi->interval_count == phi->options->window) {
        phi->sum_ms -= phi->intervals_ms[phi->next_interval];
    } else {
        phi->interval_count++;
    }
    phi->intervals_ms[phi->next_interval] = interval_ms;
    phi->sum_ms += interval_ms;
    phi->next_interval = (phi->next_interval + 1) % phi->options->window;
}

void gossip_phi_heartbeat(struct gossip_phi *phi, uint64_t now_ms)
{
    assert(now_ms >= phi->last_heartbeat_ms);
    if (phi->has_heartbeat && now_ms - phi->last_heartbeat_ms <= phi->options->max_interval_ms) {
        push_interval(phi, (uint32_t)(now_ms - phi->last_heartbeat_ms));
    }
    phi->has_heartbeat = true;
    phi->last_heartbeat_ms = now_ms;
}

void gossip_phi_clear_intervals(struct gossip_phi *phi)
{
    phi->interval_count = 0;
    phi->next_interval = 0;
    phi->sum_ms = 0;
}

void gossip_phi_discount_pause(struct gossip_phi *phi, uint64_t pause_ms, uint64_t now_ms)
{
    uint64_t silence_ms = now_ms - phi->last_heartbeat_ms;

    if (phi->has_heartbeat) {
        phi->last_heartbeat_ms += MIN(pause_ms, silence_ms);
    }
}

bool gossip_phi_is_defined(const struct gossip_phi *phi)
{
    return phi->interval_count > 0;
}

double gossip_phi_mean_ms(const struct gossip_phi *phi)
{
    double sum_ms = (double)phi->sum_ms + PRIOR_WEIGHT * (double)phi->options->prior_ms;
    double mean_ms = sum_ms / ((double)phi->interval_count + PRIOR_WEIGHT);
    double floor_ms = (double)phi->options->min_mean_ms;

    return mean_ms < floor_ms ? floor_ms : mean_ms;
}

double gossip_phi_at(const struct gossip_phi *phi, uint64_t now_ms)
{
    assert(gossip_phi_is_defined(phi));
    return (double)(now_ms - phi->last_heartbeat_ms) / gossip_phi_mean_ms(phi);
}

bool gossip_phi_is_alive(const struct gossip_phi *phi, uint64_t now_ms)
{
    return gossip_phi_is_defined(phi) && now_ms < gossip_phi_deadline_ms(phi);
}

uint64_t gossip_phi_deadline_ms(const struct gossip_phi *phi)
{
    double silence_ms = phi->options->threshold * gossip_phi_mean_ms(phi);

    assert(phi->has_heartbeat);
    return phi->last_heartbeat_ms + (uint64_t)silence_ms + 1;
}
