#include "gossip/members/failure_detector.h"

#include "base/deadline.h"
#include "base/macros.h"

uint64_t gossip_failure_detector_deadline_ms(const struct gossip_members *t)
{
    return MAX(t->next_check_ms, t->suspended_until_ms);
}

static void update_deadline(struct gossip_members *t, const struct gossip_member *m)
{
    if (!m->is_live || !gossip_phi_is_defined(&m->phi)) {
        return;
    }
    t->next_check_ms = deadline_earlier(t->next_check_ms, gossip_phi_deadline_ms(&m->phi));
}

static void set_beating(struct gossip_members *t, struct gossip_member *m, bool is_beating)
{
    if (m->is_beating != is_beating) {
        m->is_beating = is_beating;
        gossip_members_add_event(t, m, GOSSIP_BEATING);
    }
}

void gossip_failure_detector_heartbeat(struct gossip_members *t, struct gossip_member *m)
{
    gossip_phi_heartbeat(&m->phi, t->now_ms);
    set_beating(t, m, true);
    update_deadline(t, m);
}

static void declare_live(struct gossip_members *t, struct gossip_member *m)
{
    m->is_dead = false;
    m->is_live = true;
    gossip_members_add_event(t, m, GOSSIP_LIVE);
}

void gossip_failure_detector_check_alive(struct gossip_members *t, struct gossip_member *m)
{
    if (!m->is_live && t->now_ms >= t->suspended_until_ms &&
            gossip_phi_is_alive(&m->phi, t->now_ms)) {
        declare_live(t, m);
        update_deadline(t, m);
    }
}

void gossip_failure_detector_declare_dead(struct gossip_members *t, struct gossip_member *m)
{
    bool is_silent = !m->phi.has_heartbeat || t->now_ms >= gossip_phi_deadline_ms(&m->phi);

    if (m->is_live || is_silent) {
        set_beating(t, m, false);
    }
    if (m->is_live) {
        m->was_declared_dead = true;
        gossip_members_add_event(t, m, GOSSIP_DEAD);
    }
    if (!m->is_dead) {
        m->dead_since_ms = t->now_ms;
    }
    m->is_live = false;
    m->is_dead = true;
    gossip_phi_clear_intervals(&m->phi);
}

void gossip_failure_detector_check(struct gossip_members *t, bool only_live)
{
    if (t->now_ms < t->suspended_until_ms || (only_live && t->now_ms < t->next_check_ms)) {
        return;
    }
    t->next_check_ms = DEADLINE_NEVER;
    for (size_t i = 0; i < t->count; i++) {
        struct gossip_member *m = t->list[i];

        if (!m->is_self && (m->is_live || !only_live)) {
            if (!gossip_phi_is_alive(&m->phi, t->now_ms)) {
                gossip_failure_detector_declare_dead(t, m);
            } else if (!m->is_live) {
                declare_live(t, m);
            }
        }
        update_deadline(t, m);
    }
}

void gossip_failure_detector_discount_pause(
        struct gossip_members *t, uint64_t pause_ms, uint64_t listen_ms)
{
    for (size_t i = 0; i < t->count; i++) {
        gossip_phi_discount_pause(&t->list[i]->phi, pause_ms, t->now_ms);
    }
    t->suspended_until_ms = t->now_ms + listen_ms;
}
