/* Streams between a few nodes, in an order that the input chooses: clients
 * attach, leave and change their pace, links break, freeze and return, nodes
 * die and drain, while checkpoints reach each node at a different time and
 * rotate stages. The harness asserts that no stream exceeds its credit and that
 * no client gets a record twice or out of order. For every cut that all its
 * nodes have written, the sinks have exactly the records that the sources'
 * MARKs counted. In the end everything heals, every record has arrived once or
 * is counted as lost, and no memory is leaked. */
#include "tests/unit/shuffle/streams_faults.h"

enum {
    STEPS_MAX = 80,
    HEAL_MS = 40000,
};

/* One attempt, as its leader sees it. */
struct attempt {
    uint64_t epoch;
    unsigned listed; /* one bit a node, as below */
    unsigned begun;
    unsigned decided;
    const char *rotate;
    bool is_open; /* not decided yet */
    enum shuffle_outcome_code code;
    struct h_next_place place;
};

struct fuzz {
    struct harness *h;
    struct reader r;
    struct attempt attempt;
};

/* --- checkpoints --- */

static void deliver_outcome(struct fuzz *f, size_t n)
{
    struct attempt *a = &f->attempt;
    unsigned bit = 1U << n;

    if (a->epoch == 0 || a->is_open || (a->listed & ~a->decided & bit) == 0) {
        return;
    }
    if (!f->h->nodes[n].alive) {
        a->decided |= bit;
    } else if (fuzz_below(&f->r, 8) == 7) {
        h_decide(f->h, n, a->epoch, SHUFFLE_OUTCOME_UNKNOWN, NULL);
    } else {
        a->decided |= bit;
        h_decide(f->h, n, a->epoch, a->code, &a->place);
    }
}

/* True if every node has the outcome of the attempt before, or will never get
 * it. */
static void start_attempt(struct fuzz *f)
{
    struct attempt *a = &f->attempt;
    size_t mask = fuzz_below(&f->r, 256);

    for (size_t n = 0; n < f->h->nodes_count; n++) {
        deliver_outcome(f, n);
    }
    *a = (struct attempt){.epoch = a->epoch + 1, .is_open = true};
    if ((mask & 0x80) != 0) {
        a->rotate = h_stage(mask >> 6 & 1);
    }
    for (size_t n = 0; n < f->h->nodes_count; n++) {
        /* most attempts list all nodes */
        if (f->h->nodes[n].alive &&
                ((mask & 0x20) == 0 || (mask >> n & 1) != 0)) {
            a->listed |= 1U << n;
        }
    }
}

static void begin(struct fuzz *f, size_t n)
{
    struct attempt *a = &f->attempt;
    unsigned bit = 1U << n;

    if (a->is_open && f->h->nodes[n].alive &&
            (a->listed & ~a->begun & bit) != 0) {
        a->begun |= bit;
        h_begin(f->h, n, a->epoch, a->listed, a->rotate);
    }
}

static bool is_written(const struct fuzz *f)
{
    const struct attempt *a = &f->attempt;

    for (size_t n = 0; n < f->h->nodes_count; n++) {
        const struct h_node *node = &f->h->nodes[n];

        if ((a->listed & (1U << n)) != 0 &&
                (!node->alive || (a->begun & (1U << n)) == 0 ||
                        node->cut.checkpoint != h_checkpoint(a->epoch) ||
                        node->cut.has_failed || !node->cut.is_written)) {
            return false;
        }
    }
    return true;
}

static void decide(struct fuzz *f)
{
    struct attempt *a = &f->attempt;

    if (!a->is_open) {
        return;
    }
    a->is_open = false;
    a->code = SHUFFLE_OUTCOME_ABORTED;
    if (is_written(f)) {
        h_check_cut(f->h, a->epoch, a->listed);
        a->code = SHUFFLE_OUTCOME_COMMITTED;
        if (a->rotate != NULL) {
            a->place = h_gather(f->h, a->rotate, a->epoch);
        }
    }
}

static void go_on_with_attempt(struct fuzz *f)
{
    size_t n = fuzz_below(&f->r, f->h->nodes_count);

    switch (fuzz_below(&f->r, 6)) {
    case 0:
        if (!f->attempt.is_open) {
            start_attempt(f);
        }
        break;
    case 1:
        for (size_t i = 0; i < f->h->nodes_count; i++) {
            begin(f, i);
        }
        break;
    case 2:
        begin(f, n);
        break;
    case 3:
        if (is_written(f)) {
            decide(f);
        }
        break;
    case 4:
        deliver_outcome(f, n);
        break;
    case 5:
        decide(f);
        break;
    }
}

/* --- a run --- */

static void step(struct fuzz *f)
{
    static const uint64_t steps[] = {1, 2, 5, 20, 50, 600};
    static const uint64_t totals[] = {0, 1, 50, 3000};
    const struct choices c = {.input = &f->r};
    size_t size;

    switch (fuzz_below(&f->r, 16)) {
    case 0:
    case 1:
    case 2:
        size = fuzz_below(&f->r, 4);
        h_add_client(f->h, c, (uint32_t)size % 2, totals[size]);
        break;
    case 3:
        h_end_client(f->h, c);
        break;
    case 4:
        h_change_pace(f->h, c);
        break;
    case 5:
    case 6:
        h_disturb_link(f->h, c);
        break;
    case 7:
        h_disturb_node(f->h, c);
        break;
    case 8:
    case 9:
    case 10:
        h_run(f->h, H_STEP_MS * steps[fuzz_below(&f->r, 6)]);
        break;
    default:
        go_on_with_attempt(f);
        break;
    }
    h_run(f->h, H_STEP_MS);
}

static void heal(struct fuzz *f)
{
    struct harness *h = f->h;

    h_heal(h);
    f->r.rest.size = 0; /* the input chooses no more outcomes */
    decide(f);
    for (size_t n = 0; n < h->nodes_count; n++) {
        deliver_outcome(f, n);
    }
}

/* Only sources that want more sinks than there are still wait. */
static bool is_over(const struct harness *h)
{
    for (size_t c = 0; c < h->clients_count; c++) {
        const struct h_client *client = &h->clients[c];

        if (!client->is_sink && client->attached &&
                (client->sent > 0 || client->state < 0)) {
            return false;
        }
    }
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz f = {.r = reader_of(bytes_of(data, size))};
    size_t nodes = 2 + fuzz_below(&f.r, 2);

    fuzz_fail_aloud();
    f.h = h_new(nodes, reader_u8(&f.r));
    f.h->is_random = fuzz_is(&f.r);
    for (size_t i = 0; i < STEPS_MAX && fuzz_goes_on(&f.r); i++) {
        step(&f);
    }
    heal(&f);
    h_run(f.h, 500);
    for (uint64_t ms = 0; ms < HEAL_MS && !is_over(f.h); ms += 100) {
        h_run(f.h, 100);
    }
    assert(is_over(f.h));
    h_end_sources(f.h);
    h_check_idle(f.h, 200);
    h_end(f.h);
    return 0;
}
