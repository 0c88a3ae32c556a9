#include "tests/sim/groups/members.h"

#include "base/hash.h"
#include "base/macros.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/wire/record.h"

enum {
    RECORDS_PER_FRAME_MAX = 8,
    IDLE_BUDGET_BYTES = 12 << 20, /* What a simulated node reserves when it starts. */
};

static const char group_name[] = "ranks";

static uint64_t below(const struct member *m, uint64_t limit)
{
    return prng_below(world_rng(m->all->w), limit);
}

static void expect(const struct member *m, bool is_so, const char *what)
{
    if (!is_so) {
        world_fail(m->all->w, m->program->node,
                "member %" PRIu32 " (program %zu), after %" PRIu64 " barriers, %s (%s)", m->rank,
                m->program->number, m->passes, what, m->program->text);
    }
}

/* --- sending --- */

static struct bytes record_of(const struct member *from, uint32_t to, uint64_t number, size_t size)
{
    const uint64_t words[] = {from->program->number, to, number};

    return bytes_of(
            from->all->noise + hash_words(words, COUNT_OF(words)) % MEMBER_NOISE_OFFSETS, size);
}

static void add_record(struct member *m, struct writer *frame, uint32_t rank, size_t size)
{
    struct member_traffic *sent = &m->peers[rank].sent;

    shuffle_record_put_whole(frame, record_of(m, rank, sent->records, size));
    sent->records++;
    sent->bytes += size;
}

static void put_records(struct member *m, uint32_t rank, const struct writer *frame)
{
    world_put(m->all->w, m->program, SHUFFLE_TAG_RECORDS,
            &(struct shuffle_wire_records){rank, writer_bytes(frame)});
}

void member_send(struct member *m, uint32_t rank, size_t frames, size_t record_bytes)
{
    for (size_t i = 0; i < frames; i++) {
        struct writer frame = writer_of(m->all->frame, sizeof(m->all->frame));

        add_record(m, &frame, rank, record_bytes);
        put_records(m, rank, &frame);
    }
}

static void send_random_frame(struct member *m)
{
    struct writer frame = writer_of(m->all->frame, sizeof(m->all->frame));
    uint32_t rank = (uint32_t)below(m, m->size);

    for (uint64_t left = 1 + below(m, RECORDS_PER_FRAME_MAX); left > 0; left--) {
        size_t size = below(m, 4) == 0 ? m->plan.record_max : below(m, m->plan.record_max + 1);

        size >>= below(m, 4) == 0 ? below(m, 16) : 0;
        if (frame.size + SHUFFLE_WHOLE_HEAD_BYTES + size > SHUFFLE_GROUP_RECORDS_MAX) {
            break;
        }
        add_record(m, &frame, rank, size);
    }
    put_records(m, rank, &frame);
}

void member_meet(struct member *m, uint64_t id, enum shuffle_meet_kind kind)
{
    for (uint32_t i = 0; i < m->size; i++) {
        m->peers[i].marked[m->arrivals % 2] = m->peers[i].sent;
    }
    m->arrivals++;
    m->meet = (struct shuffle_wire_meet){id, (uint8_t)kind};
    world_put(m->all->w, m->program, SHUFFLE_TAG_MEET, &m->meet);
}

/* --- computing --- */

static void on_computed(struct world *w, const struct world_event *event)
{
    struct world_program *c = world_program(w, event->about);
    const struct member *m = c->owner;

    if (w->now_us >= m->busy_until_us) {
        c->hangs = false;
        world_schedule(w, c, w->now_us);
    }
}

static void compute_us(struct member *m, uint64_t us)
{
    struct world *w = m->all->w;

    if (us > 0) {
        m->busy_until_us = w->now_us + us;
        m->program->hangs = true;
        world_at(w, m->busy_until_us, on_computed)->about = m->program->number;
    }
}

void member_compute(struct member *m, uint64_t ms)
{
    compute_us(m, ms * 1000);
}

/* --- receiving --- */

struct member *members_find_attempt(const struct members *all, uint64_t run, uint64_t node)
{
    for (size_t i = all->attempts_count; i > 0; i--) {
        const struct member_attempt *attempt = &all->attempts[i - 1];

        if (attempt->run == run && attempt->member->program->node == node) {
            return attempt->member;
        }
    }
    return NULL;
}

static void begin_round(struct member *m)
{
    m->frames_left = below(m, m->plan.frames_max + 1);
}

static void on_members(struct member *m, const struct shuffle_wire_members *members)
{
    struct reader r = reader_of(members->nodes);
    uint64_t previous = 0;

    expect(m, !m->has_joined && members->nodes.size == m->size * sizeof(uint64_t),
            "was sent an unexpected MEMBERS");
    for (uint32_t i = 0; i < m->size; i++) {
        uint64_t node = reader_u64le(&r);

        m->peers[i].member = members_find_attempt(m->all, m->run, node);
        expect(m, node > previous, "was sent ranks that are out of order");
        expect(m, m->peers[i].member != NULL, "has started a run that another member never formed");
        previous = node;
    }
    expect(m, members->rank < m->size && m->peers[members->rank].member == m, "has a wrong rank");
    m->rank = members->rank;
    m->has_joined = true;
    m->program->state = WORLD_RUNNING;
    begin_round(m);
}

static void on_records(struct member *m, const struct shuffle_wire_records *frame)
{
    struct shuffle_records records =
            shuffle_records_of(frame->records, SHUFFLE_FORMAT_WHOLE, SHUFFLE_GROUP_RECORDS_MAX);
    struct shuffle_record record;
    const struct member_peer *back;
    const struct member *from;
    struct member_traffic *received;
    uint64_t limit;

    expect(m, m->has_joined && frame->rank < m->size, "was sent records of an unknown rank");
    from = m->peers[frame->rank].member;
    expect(m, from->has_joined && from->run == m->run, "was sent records of another run");
    back = &from->peers[m->rank];
    received = &m->peers[frame->rank].received;
    limit = from->arrivals > m->passes ? back->marked[m->passes % 2].records : back->sent.records;
    while (shuffle_records_next(&records, &record)) {
        expect(m, received->records < limit, "was sent a record too early, or twice");
        expect(m,
                bytes_equal(
                        record.body, record_of(from, m->rank, received->records, record.body.size)),
                "was sent a record out of order");
        received->records++;
        received->bytes += record.body.size;
    }
    expect(m, !records.failed, "was sent a part of a record");
}

static void check_barrier(const struct member *m, const struct shuffle_wire_meet *meet)
{
    expect(m, m->arrivals > m->passes && meet->id == m->meet.id && meet->kind == m->meet.kind,
            "passes a barrier at which it does not wait");
    for (uint32_t i = 0; i < m->size; i++) {
        const struct member *other = m->peers[i].member;
        const struct member_traffic *marked = &other->peers[m->rank].marked[m->passes % 2];
        const struct member_traffic *received = &m->peers[i].received;

        expect(m, other->run == m->run && other->arrivals > m->passes,
                "passes a barrier before all members have arrived");
        expect(m, received->records == marked->records && received->bytes == marked->bytes,
                "passes a barrier without all of its records");
        expect(m, meet->kind != SHUFFLE_MEET_FINAL || other->has_everything,
                "succeeds although another member lacks records");
    }
}

static void on_meet(struct member *m, const struct shuffle_wire_meet *meet)
{
    check_barrier(m, meet);
    m->passes++;
    if (meet->kind == SHUFFLE_MEET_FINAL) {
        world_exit_program(m->all->w, m->program, WORLD_DONE, bytes_of(NULL, 0));
    } else if (meet->kind == SHUFFLE_MEET_FINISH) {
        m->has_everything = true;
        member_meet(m, 0, SHUFFLE_MEET_FINAL);
    } else {
        begin_round(m);
    }
}

static void on_state(struct member *m, const struct shuffle_wire_state *state)
{
    struct world_program *c = m->program;

    (void)snprintf(c->state_text, sizeof(c->state_text), "%.*s", (int)state->text.size,
            (const char *)state->text.data);
    world_trace(
            m->all->w, c->node, "member %zu: state %d, %s", c->number, state->code, c->state_text);
    if (state->code == SHUFFLE_STATE_REFUSED) {
        world_exit_program(m->all->w, c, WORLD_FAILED, state->text);
    }
}

static void on_frame(struct member *m, const struct frame *frame)
{
    union {
        struct shuffle_wire_members members;
        struct shuffle_wire_records records;
        struct shuffle_wire_meet meet;
        struct shuffle_wire_reason reason;
        struct shuffle_wire_state state;
        struct shuffle_wire_fail fail;
    } message;

    expect(m, shuffle_wire_decode(frame->tag, frame->payload, &message),
            "was sent a malformed frame");
    switch (frame->tag) {
    case SHUFFLE_TAG_MEMBERS:
        on_members(m, &message.members);
        break;
    case SHUFFLE_TAG_RECORDS:
        on_records(m, &message.records);
        compute_us(m, m->plan.pace_us);
        break;
    case SHUFFLE_TAG_MEET:
        on_meet(m, &message.meet);
        break;
    case SHUFFLE_TAG_REASON:
        m->program->reason = message.reason;
        break;
    case SHUFFLE_TAG_STATE:
        on_state(m, &message.state);
        break;
    case SHUFFLE_TAG_FAIL:
        world_exit_program(m->all->w, m->program, WORLD_FAILED, message.fail.text);
        break;
    default:
        expect(m, false, "was sent a frame that is not meant for members");
    }
}

/* --- the program --- */

static bool receive_frame(struct member *m)
{
    struct world_program *c = m->program;
    struct frame frame;
    size_t size;

    if (frame_peek(byte_queue_peek(&c->from_node), &frame, &size) != FRAME_WHOLE) {
        return false;
    }
    on_frame(m, &frame);
    world_bytes_drop(&c->from_node, size);
    world_wake(m->all->w, world_node_at(m->all->w, c->node));
    return true;
}

static bool follow_plan(struct member *m)
{
    if (m->plan.rounds == 0 || !m->has_joined || m->arrivals > m->passes ||
            byte_queue_size(&m->program->to_node) >= WORLD_LOCAL_BYTES / 2) {
        return false;
    }
    if (m->frames_left > 0) {
        m->frames_left--;
        send_random_frame(m);
        compute_us(m, m->plan.pace_us);
    } else if (m->passes + 1 < m->plan.rounds) {
        member_meet(m, m->passes + 1, SHUFFLE_MEET_BARRIER);
    } else {
        member_meet(m, 0, SHUFFLE_MEET_FINISH);
    }
    return true;
}

/* Like a member of the library, it receives at the latest when it cannot send. */
static bool step(struct world *w, struct world_program *c)
{
    (void)w;
    return follow_plan(c->owner) || receive_frame(c->owner);
}

static bool names_lost_member(const struct member *m)
{
    uint32_t rank = 0;

    for (uint64_t node = 1; node <= m->all->w->options.nodes; node++) {
        const struct member *other = members_find_attempt(m->all, m->run, node);
        char start[WORLD_TEXT_BYTES];

        if (other == NULL) {
            continue;
        }
        (void)snprintf(start, sizeof(start),
                "member %" PRIu32 " (node %" PRIu64 ") of group %s was lost", rank++, node,
                group_name);
        if (strstr(m->program->text, start) == m->program->text) {
            return other->lost_us != 0 && other->lost_us <= m->released_us;
        }
    }
    return false;
}

/* A small budget may have no room for a member while the previous run lingers. */
static void on_ended(struct world *w, struct world_program *c)
{
    const struct member *m = c->owner;

    (void)w;
    if (c->state == WORLD_FAILED && !m->all->expects_errors && m->lost_us == 0 &&
            c->reason.code != SHUFFLE_REFUSED_LIMIT) {
        expect(m, names_lost_member(m), "fails without naming a lost member");
    }
}

struct member *member_start(
        struct members *all, uint64_t node, uint32_t size, const struct member_plan *plan)
{
    struct member *m = xcalloc(1, sizeof(*m));

    m->all = all;
    m->size = size;
    m->life = world_node_at(all->w, node)->life;
    if (plan != NULL) {
        m->plan = *plan;
    }
    m->program = world_add_program(all->w, WORLD_CALLER, node, group_name);
    m->program->owner = m;
    m->program->on = (struct world_handlers){.step = step, .ended = on_ended};
    all->items = array_grow(all->items, all->count, sizeof(all->items[0]));
    all->items[all->count++] = m;
    world_put(all->w, m->program, SHUFFLE_TAG_ATTACH,
            &(struct shuffle_wire_attach){.role = SHUFFLE_ROLE_MEMBER,
                    .format = SHUFFLE_FORMAT_WHOLE,
                    .want = size,
                    .stage = bytes_text(group_name),
                    .name = bytes_text(all->launch == NULL ? "" : all->launch)});
    return m;
}

/* --- losses --- */

static void note_loss(struct member *m)
{
    if (m->lost_us == 0) {
        m->lost_us = m->all->w->now_us;
    }
}

void member_kill(struct member *m)
{
    note_loss(m);
    world_kill_program(m->all->w, m->program->number);
}

static bool runs_on(const struct member *m, uint64_t node)
{
    return m->program->node == node && m->life == world_node_at(m->all->w, node)->life;
}

void members_stop_node(struct members *all, uint64_t node)
{
    for (size_t i = 0; i < all->count; i++) {
        if (runs_on(all->items[i], node)) {
            note_loss(all->items[i]);
        }
    }
    world_apply(all->w, node, WORLD_STOP);
}

/* This includes the members that have exited, because the others may still need their node. */
static void on_node_ended(void *owner, uint64_t node, enum world_fault why)
{
    struct members *all = owner;

    (void)why;
    for (size_t i = 0; i < all->count; i++) {
        struct member *m = all->items[i];

        if (runs_on(m, node)) {
            note_loss(m);
            m->vanished_us = all->w->now_us;
            m->is_attached = false;
        }
    }
}

/* --- watching the nodes --- */

static const struct shuffle_group *group_of(const struct member *m, const struct world_node *n)
{
    const struct world_program *c = m->program;

    if (!c->is_accepted || world_client(n, c->client) != c) {
        return NULL;
    }
    for (const struct shuffle_group *g = n->core.groups.first; g != NULL; g = g->next) {
        if (g->client == node_program_of(c->client)) {
            return g;
        }
    }
    return NULL;
}

static void watch_member(struct member *m, const struct shuffle_group *g)
{
    struct members *all = m->all;

    if (m->is_attached && g == NULL) {
        m->released_us = all->w->now_us;
    }
    m->is_attached = g != NULL;
    if (g == NULL || g->state == SHUFFLE_GROUP_WAITING || g->run == m->run) {
        return;
    }
    expect(m, !m->has_joined && members_find_attempt(all, g->run, m->program->node) == NULL,
            "forms a second run, or one that its node has formed before");
    all->abandoned += m->run != 0 ? 1 : 0;
    m->run = g->run;
    all->attempts = array_grow(all->attempts, all->attempts_count, sizeof(all->attempts[0]));
    all->attempts[all->attempts_count++] = (struct member_attempt){g->run, m};
}

/* The frames of a run that has ended may still be queued for a link or for a program. */
static void check_memory(const struct members *all, const struct world_node *n, size_t members)
{
    const struct shuffle_group *g = n->core.groups.first;
    size_t used = n->core.streams.window_budget.used_bytes;

    if (g != NULL && used > MIN(members, 2) * shuffle_group_bytes(g->size, g->window)) {
        world_fail(all->w, n->number, "holds %zu bytes for a group that has reserved %zu", used,
                shuffle_group_bytes(g->size, g->window));
    }
}

static void watch_node(void *owner, uint64_t node)
{
    struct members *all = owner;
    const struct world_node *n = world_node_at(all->w, node);
    size_t members = 0;

    for (size_t i = 0; i < all->count; i++) {
        struct member *m = all->items[i];

        if (runs_on(m, node)) {
            watch_member(m, group_of(m, n));
            members++;
        }
    }
    check_memory(all, n, members);
}

void members_check_idle(struct members *all)
{
    char key[sizeof(NODE_GROUP_PREFIX) + sizeof(group_name)];

    (void)snprintf(key, sizeof(key), NODE_GROUP_PREFIX "%s", group_name);
    for (uint64_t i = 1; i <= all->w->options.nodes; i++) {
        const struct node *n = world_node(all->w, i);

        if (n != NULL && (n->groups.first != NULL || n->streams.windows.out_count > 0 ||
                                 n->budget.used_bytes != IDLE_BUDGET_BYTES ||
                                 node_member_value(n->gossip.self, key).size > 0)) {
            world_fail(all->w, i, "is not idle: it has %s group, %zu frames and %zu bytes",
                    n->groups.first != NULL ? "a" : "no", n->streams.windows.out_count,
                    n->budget.used_bytes);
        }
    }
}

/* --- life cycle --- */

struct node_options members_settings(uint32_t size, uint32_t window)
{
    struct node_options settings = *harness_settings(500, NULL);
    size_t bytes = IDLE_BUDGET_BYTES + shuffle_group_bytes(size, window);

    /* budget_can_spare keeps a thirty-second free. */
    settings.memory_budget_bytes = bytes + bytes / 30;
    settings.pool.max_frame_bytes = 1 << 20;
    settings.streams.max_frame_bytes = 1 << 20;
    return settings;
}

struct members *members_new(struct world *w)
{
    struct members *all = xcalloc(1, sizeof(*all));

    all->w = w;
    for (size_t i = 0; i < sizeof(all->noise); i++) {
        all->noise[i] = (uint8_t)prng_u64(world_rng(w));
    }
    w->options.owner = all;
    w->options.hook = watch_node;
    w->options.ended = on_node_ended;
    return all;
}

void members_free(struct members *all)
{
    world_free(all->w);
    for (size_t i = 0; i < all->count; i++) {
        free(all->items[i]);
    }
    free(all->items);
    free(all->attempts);
    free(all);
}
