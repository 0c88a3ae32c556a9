#include "node/commit/acceptor/disk_speed.h"

#include <assert.h>

#include "base/deadline.h"

enum {
    /* The pause between the writes with which an idle node measures its slow disk. */
    MEASURE_MS = 10000,
    PATIENCE_MS = 2000,
    SLOW_PATIENCE_MS = 30000,
};

/* Returns the time at which the running write makes a fast disk slow, or DEADLINE_NEVER. */
static uint64_t slow_at_ms(const struct commit_disk_speed *speed)
{
    if (speed->is_slow || speed->begun_ms == DEADLINE_NEVER) {
        return DEADLINE_NEVER;
    }
    assert(speed->latest_ms < COMMIT_DISK_SLOW_MS);
    return speed->begun_ms + COMMIT_DISK_SLOW_MS - speed->latest_ms;
}

static uint64_t measure_at_ms(const struct commit *c)
{
    return c->disk_speed.is_slow && commit_is_durable(c) ? c->disk_speed.ended_ms + MEASURE_MS
                                                         : DEADLINE_NEVER;
}

static void check_running_write(struct commit_disk_speed *speed, uint64_t now_ms)
{
    if (now_ms >= slow_at_ms(speed)) {
        speed->is_slow = true;
        speed->recovery_ms = now_ms + COMMIT_DISK_RECOVERY_MS;
    }
}

void commit_disk_speed_on_write_begun(struct commit *c, uint64_t now_ms)
{
    assert(c->disk_speed.begun_ms == DEADLINE_NEVER);
    c->disk_speed.begun_ms = now_ms;
    c->disk_speed.was_slow = c->disk_speed.is_slow;
}

uint64_t commit_disk_speed_patience_ms(const struct commit *c)
{
    return c->disk_speed.was_slow ? SLOW_PATIENCE_MS : PATIENCE_MS;
}

void commit_disk_speed_on_write_ended(struct commit *c, uint64_t now_ms)
{
    struct commit_disk_speed *speed = &c->disk_speed;

    assert(speed->begun_ms <= now_ms);
    check_running_write(speed, now_ms);
    speed->latest_ms = now_ms - speed->begun_ms;
    speed->begun_ms = DEADLINE_NEVER;
    speed->ended_ms = now_ms;
    speed->writes++;
    speed->total_ms += speed->latest_ms;
    if (speed->latest_ms >= COMMIT_DISK_FAST_MS) {
        speed->recovery_ms = now_ms + COMMIT_DISK_RECOVERY_MS;
    } else if (now_ms >= speed->recovery_ms) {
        speed->is_slow = false;
    }
}

bool commit_disk_speed_tick(struct commit *c, uint64_t now_ms)
{
    check_running_write(&c->disk_speed, now_ms);
    return now_ms >= measure_at_ms(c);
}

uint64_t commit_disk_speed_deadline_ms(const struct commit *c)
{
    return deadline_earlier(slow_at_ms(&c->disk_speed), measure_at_ms(c));
}
