#include "node/commit/policy/rest.h"

#include "base/deadline.h"
#include "base/macros.h"
#include "node/commit/state/participants.h"

enum {
    REST_FACTOR = 4,
    /* A stage counts as much quicker if the slow stage needs QUICKER_FACTOR times as long, plus
     * NOISE_MS, which covers the scheduling delays of a busy machine. */
    QUICKER_FACTOR = 4,
    NOISE_MS = 20,
    /* A stage is active if it was requested at most this long before the slow stage's latest cut. */
    ACTIVE_MS = 1000,
    THROTTLED_MS = 500, /* A sink that needs this long is throttled by its node. */
    YIELD_MS = 50,
};

static uint64_t typical_ms(const struct commit_stage_pace *pace)
{
    const uint64_t *ms = pace->recent_ms;

    return MAX(MIN(ms[0], ms[1]), MIN(MAX(ms[0], ms[1]), ms[2]));
}

void commit_rest_on_written(struct commit *c, const struct epoch_written *written)
{
    for (size_t i = 0; i < written->sink_times_count; i++) {
        const struct shuffle_sink_time *time = &written->sink_times[i];
        struct commit_placement *p = commit_find_mutable_placement(c, time->stage);

        if (p != NULL) {
            p->pace.running_ms =
                    MAX(p->pace.running_ms, MIN(time->ms, c->options.align_timeout_ms));
        }
    }
}

void commit_rest_on_decided(struct commit *c, uint64_t now_ms, const struct epoch_value *value)
{
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        struct commit_placement *p = &c->decided.placements[i];

        if (!p->demand.is_resting && !commit_skips_stage(value, bytes_text(p->stage))) {
            p->pace.recent_ms[p->pace.cuts++ % COUNT_OF(p->pace.recent_ms)] = p->pace.running_ms;
            p->pace.decided_ms = now_ms;
            p->pace.rest_until_ms =
                    now_ms + REST_FACTOR * MIN(p->pace.running_ms, typical_ms(&p->pace));
            p->pace.cut_ms = now_ms - MIN(now_ms, p->pace.running_ms);
        }
    }
}

static bool delays_quicker_stage(const struct commit *c, const struct commit_stage_pace *slow)
{
    for (size_t i = 0; typical_ms(slow) >= NOISE_MS && i < c->decided.placements_count; i++) {
        const struct commit_stage_pace *other = &c->decided.placements[i].pace;

        if (other->requested_ms != 0 && other->requested_ms + ACTIVE_MS >= slow->cut_ms &&
                QUICKER_FACTOR * typical_ms(other) + NOISE_MS <= typical_ms(slow)) {
            return true;
        }
    }
    return false;
}

/* A throttled sink blocks the cut that directly follows its commit (shuffle/cut/pace.h). Its stage
 * skips that cut, which would otherwise be aborted each time for another throttled stage. */
static uint64_t end_of_rest(const struct commit *c, const struct commit_stage_pace *pace)
{
    if (delays_quicker_stage(c, pace)) {
        return pace->rest_until_ms;
    }
    return typical_ms(pace) >= THROTTLED_MS ? pace->decided_ms + YIELD_MS : 0;
}

void commit_rest_update(struct commit *c, uint64_t now_ms)
{
    bool may_rest = c->supports_intervals &&
                    commit_participants_count(c, true) == commit_participants_count(c, false);

    c->agenda.rest_ends_ms = DEADLINE_NEVER;
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        struct commit_placement *p = &c->decided.placements[i];
        uint64_t ends_ms = now_ms < p->pace.rest_until_ms ? end_of_rest(c, &p->pace) : 0;

        p->pace.must_rest = may_rest && now_ms < ends_ms;
        if (p->pace.must_rest && p->demand.is_due) {
            c->agenda.rest_ends_ms = MIN(c->agenda.rest_ends_ms, ends_ms);
        }
    }
}
