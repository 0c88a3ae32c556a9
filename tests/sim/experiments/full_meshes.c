/* Groups (P18) and peers (P27) on full links. See full_links.h. */
#include "tests/sim/experiments/full_links.h"
#include "tests/sim/groups/members.h"
#include "tests/sim/peers/handles.h"

enum {
    OUTAGE_MAX_MS = 8000, /* A group survives a pause or a cut of this length. */
    ROUND_FRAMES = 8, /* A sender has this many records for each member between two barriers. */
    LOSS_REPORT_MS = 20000,
};

/* --- groups --- */

static struct member *member_at(const struct full_links *f, uint64_t node)
{
    const struct members *all = f->w->options.owner;

    return all->items[node - 1];
}

static bool has_passed_barrier(struct full_links *f)
{
    for (uint64_t node = 1; node <= f->nodes; node++) {
        const struct member *m = member_at(f, node);

        if (!m->has_joined || m->passes < m->arrivals) {
            return false;
        }
    }
    return true;
}

static bool have_members_ended(struct full_links *f)
{
    for (uint64_t node = 1; node <= f->nodes; node++) {
        if (!world_has_ended(member_at(f, node)->program)) {
            return false;
        }
    }
    return true;
}

static void begin_round(struct full_links *f, enum shuffle_meet_kind kind)
{
    for (size_t i = 0; i < f->senders_count; i++) {
        for (uint64_t k = 0; k < ROUND_FRAMES * f->nodes; k++) {
            member_send(member_at(f, f->senders[i]), (uint32_t)(k % f->nodes), 1,
                    SHUFFLE_GROUP_RECORD_MAX);
        }
    }
    for (uint64_t node = 1; node <= f->nodes; node++) {
        member_meet(member_at(f, node), 0, kind);
    }
}

/* The members themselves check that they fail only after a loss, and name the lost member. */
static void run_groups(struct trial *t)
{
    struct full_links f;
    struct members *all;

    full_links_open(&f, t, false);
    all = members_new(f.w);
    full_links_settle(&f);
    for (uint64_t node = 1; node <= f.nodes; node++) {
        (void)member_start(all, node, (uint32_t)f.nodes, NULL);
    }
    (void)full_links_await(&f, has_passed_barrier, FULL_LIMIT_MS, "the group forms");
    begin_round(&f, SHUFFLE_MEET_BARRIER);
    full_links_run_calm(&f, has_passed_barrier, "all members pass a barrier");
    begin_round(&f, SHUFFLE_MEET_FINISH);
    full_links_begin_fault(&f);
    if (full_links_is_crash(&f)) {
        (void)full_links_await(&f, have_members_ended, LOSS_REPORT_MS, "the loss is reported");
    } else {
        full_links_run(&f, prng_below(trial_chance(t), OUTAGE_MAX_MS));
        full_links_end_fault(&f);
        (void)full_links_await(&f, have_members_ended, FULL_LIMIT_MS, "the group finishes");
    }
    members_free(all);
}

/* --- peers --- */

struct peer_trial {
    struct full_links f; /* This comes first, so that conditions can find the rest. */
    struct handles all;
    struct outlet *outlets[FULL_SENDERS_MAX * HANDLES_NODES_MAX];
    size_t outlets_count;
};

static struct peer_trial *peer_trial_of(struct full_links *f)
{
    return (struct peer_trial *)f;
}

static bool are_peers_listed(struct full_links *f)
{
    for (uint64_t node = 1; node <= f->nodes; node++) {
        if (peer_trial_of(f)->all.latest[node]->listed != (UINT64_C(2) << f->nodes) - 2) {
            return false;
        }
    }
    return true;
}

static void open_outlets(struct peer_trial *p)
{
    for (size_t i = 0; i < p->f.senders_count; i++) {
        for (uint64_t to = 1; to <= p->f.nodes; to++) {
            if (to != p->f.senders[i]) {
                p->outlets[p->outlets_count++] = outlet_open(p->all.latest[p->f.senders[i]], to);
            }
        }
    }
}

static void check_outlet(const struct full_links *f, const struct outlet *o)
{
    if (o->program->state == WORLD_FAILED && o->program->node != f->victim && o->to != f->victim) {
        world_fail(f->w, o->program->node, "has lost a stream to the healthy node %" PRIu64 ": %s",
                o->to, o->program->text);
    }
}

static void send_messages(struct full_links *f)
{
    const struct peer_trial *p = peer_trial_of(f);

    for (size_t i = 0; i < p->outlets_count; i++) {
        struct outlet *o = p->outlets[i];

        check_outlet(f, o);
        if (o->program->state != WORLD_RUNNING || byte_queue_size(&o->program->to_node) > 0) {
            continue;
        }
        while (byte_queue_size(&o->program->to_node) < SHUFFLE_DATA_FRAME_MAX) {
            outlet_send(o, f->record_bytes, false);
        }
        outlet_send_barrier(o);
    }
}

static bool have_outlets_delivered(struct full_links *f)
{
    const struct peer_trial *p = peer_trial_of(f);

    for (size_t i = 0; i < p->outlets_count; i++) {
        if (p->outlets[i]->received == 0) {
            return false;
        }
    }
    return true;
}

static bool have_streams_ended(struct full_links *f)
{
    const struct peer_trial *p = peer_trial_of(f);

    for (size_t i = 0; i < p->outlets_count; i++) {
        if (!world_has_ended(p->outlets[i]->program) ||
                world_node(f->w, p->outlets[i]->to)->streams.instreams_count > 0) {
            return false;
        }
    }
    return true;
}

static void finish_outlets(struct peer_trial *p)
{
    for (size_t i = 0; i < p->outlets_count; i++) {
        if (!world_has_ended(p->outlets[i]->program)) {
            outlet_finish(p->outlets[i]);
        }
    }
    (void)full_links_await(&p->f, have_streams_ended, FULL_LIMIT_MS, "all streams end");
    full_links_run(&p->f, 100);
    for (size_t i = 0; i < p->outlets_count; i++) {
        const struct outlet *o = p->outlets[i];

        check_outlet(&p->f, o);
        if (!world_has_ended(o->receiver->program)) {
            handle_check_gaps(o->receiver, o);
        }
    }
}

static void run_peers(struct trial *t)
{
    struct peer_trial p = {.outlets_count = 0};
    struct full_links *f = &p.f;

    full_links_open(
            f, t, trial_row(t)->nodes <= FULL_SENDERS_MAX && prng_below(trial_chance(t), 2) == 0);
    full_links_settle(f);
    p.all.w = f->w;
    for (uint64_t node = 1; node <= f->nodes; node++) {
        (void)handle_open(&p.all, node);
    }
    (void)full_links_await(f, are_peers_listed, FULL_LIMIT_MS, "the peers list each other");
    open_outlets(&p);
    f->on_step = send_messages;
    full_links_run_calm(f, have_outlets_delivered, "every sender reaches every peer");
    full_links_begin_fault(f);
    full_links_run(f, prng_below(trial_chance(t), OUTAGE_MAX_MS));
    f->on_step = NULL;
    full_links_end_fault(f);
    finish_outlets(&p);
    handles_close(&p.all);
}

static const struct experiment_row rows[] = {
        {"full links, 1 fault", 3, 0, 4000, 0, 10, false},
        {"full links, 1 fault", 6, 0.02, 4000, 0, 2, false},
        {"full links, 1 fault", 30, 0, 4000, 0, 2, true},
};

const struct experiment full_mesh_experiments[] = {
        {.name = "full-groups",
                .promise = "P18",
                .claim = "a group on full links fails only after a loss, and learns of it in time",
                .run = run_groups,
                .events = full_fault_names,
                .events_count = FULL_FAULTS,
                EXPERIMENT_ROWS(rows)},
        {.name = "full-peers",
                .promise = "P27",
                .claim = "healthy peers lose nothing on full links, and every gap is reported",
                .run = run_peers,
                .events = full_fault_names,
                .events_count = FULL_FAULTS,
                EXPERIMENT_ROWS(rows)},
        {.name = NULL},
};
