/* Random cuts: clients attach and leave and change their pace, links break and
 * nodes die, while one attempt follows another and reaches each node at a
 * different time; some rotate a stage. For every cut that all nodes have
 * written, the sinks got exactly the records before their MARK that the
 * sources' MARKs counted. In the end everything heals and ends. */
#include "tests/unit/shuffle/streams_faults.h"
#include "tests/repeat.h"

enum {
    RUNS = 10,
    EVENTS = 50,
    LATEST_MS = 300, /* of one node behind another */
};

/* One attempt, as its leader sees it. */
struct attempt {
    uint64_t epoch; /* 0 = none yet */
    unsigned listed;
    const char *rotate;
    bool is_decided;
    enum shuffle_outcome_code code;
    struct h_next_place place;
    uint64_t deadline_ms;
    uint64_t begin_ms[H_NODES_MAX]; /* 0 = done */
    uint64_t outcome_ms[H_NODES_MAX]; /* 0 = done, or not yet */
    bool is_unknown[H_NODES_MAX]; /* at first */
};

struct run {
    struct harness *h;
    struct attempt now;
    struct attempt before; /* some nodes may not have its outcome yet */
    uint64_t epoch;
    unsigned committed;
    unsigned aborted;
    unsigned rotated;
};

static uint64_t below(struct harness *h, uint64_t bound)
{
    return prng_below(&h->prng, bound);
}

/* ---- the leader ---- */

static void start(struct run *r)
{
    struct harness *h = r->h;
    struct attempt *a = &r->now;

    r->before = *a;
    *a = (struct attempt){.epoch = ++r->epoch,
            .deadline_ms = h->now_ms + 3000 + below(h, 5000)};
    if (below(h, 2) == 0) {
        a->rotate = h_stage(below(h, H_STAGES));
    }
    for (size_t n = 0; n < h->nodes_count; n++) {
        if (h->nodes[n].alive && below(h, 20) != 0) {
            a->listed |= 1U << n;
            a->begin_ms[n] = h->now_ms + 1 + below(h, LATEST_MS);
        }
    }
}

static void decide(struct run *r, enum shuffle_outcome_code code)
{
    struct harness *h = r->h;
    struct attempt *a = &r->now;

    a->is_decided = true;
    a->code = code;
    if (code == SHUFFLE_OUTCOME_COMMITTED && a->rotate != NULL) {
        a->place = h_gather(h, a->rotate, a->epoch);
        r->rotated += a->place.count > 0;
    }
    r->committed += code == SHUFFLE_OUTCOME_COMMITTED;
    r->aborted += code == SHUFFLE_OUTCOME_ABORTED;
    for (size_t n = 0; n < h->nodes_count; n++) {
        if ((a->listed & (1U << n)) != 0) {
            a->outcome_ms[n] = h->now_ms + 1 + below(h, LATEST_MS);
            a->is_unknown[n] = below(h, 20) == 0;
        }
    }
}

static void deliver_outcome(struct run *r, struct attempt *a, size_t n)
{
    struct harness *h = r->h;

    if (!h->nodes[n].alive) {
        a->outcome_ms[n] = 0;
        return;
    }
    a->outcome_ms[n] = a->is_unknown[n] ? h->now_ms + 1 + below(h, 1000) : 0;
    if (a->is_unknown[n]) {
        a->is_unknown[n] = false;
        h_decide(h, n, a->epoch, SHUFFLE_OUTCOME_UNKNOWN, NULL);
    } else {
        h_decide(h, n, a->epoch, a->code, &a->place);
    }
}

/* Delivers what is due at each node; usually the outcome before the next
 * Prepare. */
static void carry(struct run *r)
{
    struct harness *h = r->h;

    for (size_t n = 0; n < h->nodes_count; n++) {
        struct attempt *old = &r->before;
        struct attempt *a = &r->now;

        if (old->outcome_ms[n] != 0 && h->now_ms >= old->outcome_ms[n]) {
            deliver_outcome(r, old, n);
        }
        if (a->begin_ms[n] != 0 && h->now_ms >= a->begin_ms[n]) {
            a->begin_ms[n] = 0;
            if (h->nodes[n].alive &&
                    !(a->is_decided && a->outcome_ms[n] == 0)) {
                h_begin(h, n, a->epoch, a->listed, a->rotate);
            }
        }
        if (a->outcome_ms[n] != 0 && h->now_ms >= a->outcome_ms[n]) {
            a->begin_ms[n] = 0;
            deliver_outcome(r, a, n);
        }
    }
}

/* The listed nodes that have written the cut. */
static bool is_written(const struct run *r, bool *has_failed)
{
    const struct harness *h = r->h;
    bool all = true;

    *has_failed = false;
    for (size_t n = 0; n < h->nodes_count; n++) {
        const struct h_node *node = &h->nodes[n];

        if ((r->now.listed & (1U << n)) == 0) {
            continue;
        }
        *has_failed = *has_failed || !node->alive ||
                      (r->now.begin_ms[n] == 0 && node->cut.has_failed) ||
                      node->cut.checkpoint > h_checkpoint(r->now.epoch);
        all = all && r->now.begin_ms[n] == 0 && node->cut.is_written &&
              node->cut.checkpoint == h_checkpoint(r->now.epoch);
    }
    return all && !*has_failed;
}

static void lead(struct run *r)
{
    bool has_failed;

    if (r->now.epoch == 0 || r->now.is_decided) {
        if (below(r->h, 40) == 0) {
            start(r);
        }
    } else if (is_written(r, &has_failed)) {
        h_check_cut(r->h, r->now.epoch, r->now.listed);
        decide(r, SHUFFLE_OUTCOME_COMMITTED);
    } else if (has_failed || r->h->now_ms >= r->now.deadline_ms) {
        decide(r, SHUFFLE_OUTCOME_ABORTED);
    }
    carry(r);
}

static void run_ms(struct run *r, uint64_t ms)
{
    uint64_t until = r->h->now_ms + ms;

    while (r->h->now_ms < until) {
        lead(r);
        h_turn(r->h);
        r->h->now_ms += H_STEP_MS;
    }
}

/* ---- a run ---- */

static void happen(struct harness *h)
{
    static h_fault *const faults[] = {h_change_pace, h_change_pace,
            h_change_pace, h_change_pace, h_end_client, h_disturb_link,
            h_disturb_node};
    const struct choices c = {.prng = &h->prng};
    uint64_t choice = choose(c, 12);

    if (choice < 5) {
        h_add_client(h, c, (uint32_t)choose(c, 2), choose(c, 10000));
    } else {
        faults[choice - 5](h, c);
    }
}

static void run_once(uint64_t seed, unsigned counts[3])
{
    struct prng prng;
    struct run r = {0};

    prng_init(&prng, seed);
    r.h = h_new(2 + prng_below(&prng, 3), seed);
    r.h->is_random = true;
    for (size_t i = 0; i < EVENTS; i++) {
        happen(r.h);
        run_ms(&r, H_STEP_MS * below(r.h, 40));
    }
    h_heal(r.h);
    run_ms(&r, 30000);
    if (!r.now.is_decided && r.now.epoch != 0) {
        decide(&r, SHUFFLE_OUTCOME_ABORTED);
    }
    for (size_t i = 0; i < 1000; i++) {
        carry(&r);
        h_run(r.h, H_STEP_MS);
    }
    h_end_sources(r.h);
    h_check_idle(r.h, 200);
    counts[0] += r.committed;
    counts[1] += r.aborted;
    counts[2] += r.rotated;
    h_end(r.h);
}

TEST(written_cuts_are_exact)
{
    struct seeds s = seeds_from(1, RUNS);
    unsigned counts[3] = {0};

    while (seeds_next(&s)) {
        run_once(s.seed, counts);
    }
    print_message("%u committed, %u aborted, %u placed a stage anew\n",
            counts[0], counts[1], counts[2]);
    assert_true(counts[0] > 0 || s.is_replay);
}
