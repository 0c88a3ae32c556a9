#include "gossip/suspects.h"

#include <assert.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "gossip/gossip.h"

static uint64_t step_ms(const struct gossip *g)
{
    uint64_t ms = g->options.interval_ms / GOSSIP_SUSPECT_STEPS;

    return MAX(ms, GOSSIP_SUSPECT_STEP_MIN_MS);
}

/* --- the list ------------------------------------------------------------ */

static struct gossip_suspect *find_suspect(struct gossip *g, const struct gossip_member *member)
{
    for (size_t i = 0; i < g->suspects.count; i++) {
        if (g->suspects.list[i].member == member) {
            return &g->suspects.list[i];
        }
    }
    return NULL;
}

static void drop_suspect(struct gossip_suspects *s, struct gossip_suspect *suspect)
{
    *suspect = s->list[--s->count];
    if (s->count == 0) {
        s->next_step_ms = DEADLINE_NEVER;
    }
}

void gossip_suspects_remove(struct gossip *g, const struct gossip_member *member)
{
    struct gossip_suspect *suspect = find_suspect(g, member);

    if (suspect != NULL) {
        drop_suspect(&g->suspects, suspect);
    }
}

/* Only the newest generation of a live node can become a suspect. */
static bool is_eligible(const struct gossip *g, const struct gossip_member *m)
{
    return m != NULL && m->is_live && addr_is_target(&m->id.addr) &&
           m->id.node_id.size <= GOSSIP_WANTED_MAX_BYTES &&
           gossip_members_newest(&g->members, m->id.node_id) == m;
}

/* --- probes -------------------------------------------------------------- */

static void send_probe(struct gossip *g, const struct gossip_member *about, const struct addr *to)
{
    const struct gossip_pending_syn syn = {.to = *to,
            .index = (uint32_t)gossip_members_index(&g->members, &about->id),
            .is_single = true,
            .wanted = about->id.node_id};

    (void)gossip_send_syn(g, &syn);
}

/* True if `m` may be asked to probe the suspect on this node's behalf. */
static bool is_witness(
        struct gossip *g, const struct gossip_suspect *suspect, const struct gossip_member *m)
{
    return m->is_live && addr_is_target(&m->id.addr) &&
           !addr_equal(&m->id.addr, &suspect->member->id.addr) && find_suspect(g, m) == NULL;
}

/* Chooses a few members at random by reservoir sampling, and asks them about the suspect. */
static void ask_witnesses(struct gossip *g, const struct gossip_suspect *suspect)
{
    const struct gossip_member *picked[GOSSIP_SUSPECT_WITNESSES];
    size_t count = 0;

    for (size_t i = 0; i < g->members.count; i++) {
        const struct gossip_member *m = g->members.list[i];
        uint64_t slot;

        if (is_witness(g, suspect, m)) {
            slot = count < GOSSIP_SUSPECT_WITNESSES ? count : prng_below(&g->prng, count + 1);
            if (slot < GOSSIP_SUSPECT_WITNESSES) {
                picked[slot] = m;
            }
            count++;
        }
    }
    for (size_t i = 0; i < count && i < GOSSIP_SUSPECT_WITNESSES; i++) {
        send_probe(g, suspect->member, &picked[i]->id.addr);
    }
}

static void probe_suspect(struct gossip *g, const struct gossip_suspect *suspect)
{
    send_probe(g, suspect->member, &suspect->member->id.addr);
    if (suspect->suspicion != GOSSIP_SUSPECT_ASKED) {
        ask_witnesses(g, suspect);
    }
}

/* --- new suspects --------------------------------------------------------- */

/* Returns the new suspect, or NULL if the list is full. */
static struct gossip_suspect *add_suspect(struct gossip *g, struct gossip_member *m)
{
    struct gossip_suspects *s = &g->suspects;

    if (s->count == GOSSIP_SUSPECTS_MAX) {
        return NULL;
    }
    if (s->count == 0) {
        s->next_step_ms = g->members.now_ms + step_ms(g);
    }
    s->list[s->count] = (struct gossip_suspect){
            .member = m, .heartbeat = m->heartbeat, .suspicion = GOSSIP_SUSPECT_ASKED};
    return &s->list[s->count++];
}

void gossip_port_closed(struct gossip *g, uint64_t now_ms, const struct gossip_id *id)
{
    struct gossip_member *m;
    struct gossip_suspect *suspect;
    bool is_first_refusal;

    gossip_update_clock(g, now_ms);
    m = gossip_members_find(&g->members, id);
    if (!is_eligible(g, m)) {
        return;
    }
    suspect = find_suspect(g, m);
    if (suspect == NULL) {
        suspect = add_suspect(g, m);
    }
    if (suspect == NULL) {
        return;
    }
    is_first_refusal = suspect->suspicion == GOSSIP_SUSPECT_ASKED;
    suspect->suspicion = GOSSIP_SUSPECT_REFUSED;
    if (is_first_refusal) {
        probe_suspect(g, suspect);
    }
}

void gossip_suspects_asked(struct gossip *g, struct bytes name, const struct addr *from)
{
    const struct gossip_member *m;

    if (name.size == 0) {
        return;
    }
    m = gossip_members_newest(&g->members, name);
    if (is_eligible(g, m) && !addr_equal(&m->id.addr, from) && find_suspect(g, m) == NULL) {
        const struct gossip_suspect *suspect =
                add_suspect(g, gossip_members_find(&g->members, &m->id));

        if (suspect != NULL) {
            probe_suspect(g, suspect);
        }
    }
}

/* --- evidence ------------------------------------------------------------- */

/* True if a message from the suspect itself shows that it is alive. Messages during the first probe
 * step are ignored, because they may have been sent before the process was killed. */
static bool has_answered(const struct gossip_suspect *suspect, const struct addr *from)
{
    return suspect->has_new_heartbeat && suspect->steps > 0 &&
           addr_equal(&suspect->member->id.addr, from);
}

void gossip_suspects_message(
        struct gossip *g, const struct gossip_message *m, const struct addr *from)
{
    for (size_t i = g->suspects.count; i-- > 0;) {
        struct gossip_suspect *suspect = &g->suspects.list[i];
        const struct gossip_member *member = suspect->member;

        if (member->heartbeat > suspect->heartbeat) {
            suspect->heartbeat = member->heartbeat;
            suspect->has_new_heartbeat = true;
            if (suspect->suspicion == GOSSIP_SUSPECT_REFUSED) {
                suspect->suspicion = GOSSIP_SUSPECT_HEARD_SINCE;
            }
            if (has_answered(suspect, from)) {
                drop_suspect(&g->suspects, suspect);
                continue;
            }
        }
        suspect->has_witness_reply |= m->type == GOSSIP_SYN_ACK &&
                                      !addr_equal(&member->id.addr, from) &&
                                      gossip_digest_find(m, &member->id) != NULL;
    }
}

static bool has_other_members(const struct gossip *g, const struct gossip_suspect *suspect)
{
    for (size_t i = 0; i < g->members.count; i++) {
        const struct gossip_member *m = g->members.list[i];

        if (m->is_live && !addr_equal(&m->id.addr, &suspect->member->id.addr)) {
            return true;
        }
    }
    return false;
}

/* A suspect is dead if it has refused a connection since its latest heartbeat, and has been silent
 * for more than an interval. If other members are live, at least one of them must also have replied
 * within the last two probe steps, which shows that this node's own network works. */
static bool is_proven_dead(const struct gossip *g, const struct gossip_suspect *suspect)
{
    return suspect->suspicion == GOSSIP_SUSPECT_REFUSED &&
           suspect->silent_steps > GOSSIP_SUSPECT_STEPS &&
           (suspect->unanswered_steps < 2 || !has_other_members(g, suspect));
}

/* --- time ------------------------------------------------------------------ */

static void count_step(struct gossip_suspect *suspect, bool is_late)
{
    suspect->steps++;
    if (suspect->has_new_heartbeat) {
        suspect->silent_steps = 0;
    } else if (!is_late || suspect->has_witness_reply) {
        suspect->silent_steps++;
    }
    suspect->unanswered_steps = suspect->has_witness_reply ? 0 : suspect->unanswered_steps + 1;
    suspect->has_new_heartbeat = false;
    suspect->has_witness_reply = false;
}

static void take_step(struct gossip *g, struct gossip_suspect *suspect, bool is_late)
{
    struct gossip_member *m = suspect->member;

    count_step(suspect, is_late);
    if (!is_eligible(g, m) || suspect->steps == GOSSIP_SUSPECT_STEPS_MAX) {
        drop_suspect(&g->suspects, suspect);
        return;
    }
    if (is_proven_dead(g, suspect)) {
        gossip_failure_detector_declare_dead(&g->members, m);
        drop_suspect(&g->suspects, suspect);
        return;
    }
    if (suspect->suspicion != GOSSIP_SUSPECT_REFUSED &&
            suspect->silent_steps >= GOSSIP_SUSPECT_ASK_STEPS) {
        gossip_members_add_event(&g->members, m, GOSSIP_SUSPECTED);
    }
    probe_suspect(g, suspect);
}

void gossip_suspects_tick(struct gossip *g)
{
    struct gossip_suspects *s = &g->suspects;
    uint64_t now_ms = g->members.now_ms;
    bool is_late;

    if (now_ms < s->next_step_ms) {
        return;
    }
    is_late = now_ms - s->next_step_ms >= step_ms(g) || now_ms < g->members.suspended_until_ms;
    s->next_step_ms = now_ms + step_ms(g);
    for (size_t i = s->count; i-- > 0;) {
        take_step(g, &s->list[i], is_late);
    }
}

void gossip_suspects_check(const struct gossip *g)
{
    const struct gossip_suspects *s = &g->suspects;

    assert(s->count <= GOSSIP_SUSPECTS_MAX);
    assert((s->count == 0) == (s->next_step_ms == DEADLINE_NEVER));
    for (size_t i = 0; i < s->count; i++) {
        const struct gossip_member *m = s->list[i].member;

        assert(!m->is_self);
        assert(gossip_members_find(&g->members, &m->id) == m);
    }
}
