/* A full memory budget slows a shuffle down, but never stops it.
 *
 * In each trial, all senders begin at the same moment. Every record must arrive, no connection may
 * be closed, and each node must stay within its memory. The only permitted refusal is an immediate
 * one that names the budget.
 *
 * By default only a few corners run. WEFT_SWEEP=1 runs all combinations, WEFT_SWEEP=N runs every
 * Nth, and WEFT_TRIAL=N begins with the combination of that number. */
#include "base/macros.h"
#include "tests/sim/expect.h"
#include "tests/sim/groups/members.h"
#include "tests/sim/peers/library.h"

TEST_SET(extended);

enum {
    KIB = 1 << 10,
    MIB = 1 << 20,
    LARGEST = 16 * MIB, /* A trial lowers its record size to the limit that applies to it. */
    STRIDE_MS = 2,
    LATE_MS = 2000,
    STALL_MS = 6000, /* This is shorter than the timeouts that could break a deadlock. */
    PAIR_BYTES = 3 * MIB, /* This exceeds what a peer accepts from a paused sender. */
    PAIR_RECORDS_MAX = 800,
    USUAL_TRIAL_BYTES = 96 * MIB,
    TRIAL_MAX_BYTES = 1300 * MIB,
};

enum programs {
    PEERS,
    ALIGNED_PEERS,
    GROUP,
    AT_MOST_ONCE,
    EXACTLY_ONCE,
    PROGRAM_KINDS
};

enum shape {
    GATHER,
    SCATTER,
    ALL_TO_ALL,
    SHAPES
};

enum memory {
    DEFAULT_BUDGET,
    SMALLEST_BUDGET,
    OCCUPIED_BUDGET, /* Other stages keep the smallest budget and the reserve for windows. */
    MEMORY_KINDS,
};

struct trial {
    enum programs programs;
    enum shape shape;
    size_t width; /* The number of senders, or of receivers in a scatter. */
    size_t record_bytes;
    enum memory memory;
    bool is_encrypted;
};

/* The programs of one node. */
struct host {
    struct library *library;
    uint64_t sent[LIBRARY_NODES_MAX + 1]; /* A peer's messages to each receiver. */
    uint64_t barriers;
    uint64_t received;
    struct member *member;
    struct world_program *source;
    struct world_program *sink;
    size_t occupied_bytes;
};

struct run {
    struct trial t;
    struct node_options settings;
    struct world *w;
    struct members *members;
    uint64_t nodes;
    uint64_t senders;
    uint64_t receivers;
    uint64_t pair_records;
    uint64_t received;
    uint64_t began_ms;
    uint8_t *record;
    struct host hosts[LIBRARY_NODES_MAX + 1];
};

/* The receivers are the first nodes, and the senders are the last. */
static bool is_sender(const struct run *r, uint64_t node)
{
    return node > r->nodes - r->senders;
}

/* --- peers --- */

/* An aligned peer sends its barrier first, so all its records wait for the last sender. */
static bool send_next(struct run *r, struct host *h, uint64_t to)
{
    static const uint8_t barrier[SHUFFLE_BARRIER_BYTES] = {1};
    uint64_t barriers = r->t.programs == ALIGNED_PEERS ? 1 : 0;
    struct peer_send send = {.node = to, .content = bytes_of(r->record, r->t.record_bytes)};
    int rc;

    if (h->sent[to] == barriers + r->pair_records) {
        return false;
    }
    if (h->sent[to] < barriers) {
        send.kind = SHUFFLE_ENVELOPE_BARRIER;
        send.content = bytes_of(barrier, sizeof(barrier));
    }
    rc = library_begin(h->library,
            &(struct peer_call){.kind = PEER_CALL_SEND, .sends = &send, .sends_count = 1});
    if (rc != WEFT_OK && rc != WEFT_AGAIN) {
        fail_msg("%s", h->library->call.outcome.reason.text);
    }
    return rc == WEFT_OK;
}

static void receive_all(const struct run *r, struct host *h)
{
    struct weft_message m;
    const struct peer_call receive = {.kind = PEER_CALL_RECEIVE, .message = &m};

    while (library_begin(h->library, &receive) == WEFT_OK) {
        if (m.kind != WEFT_MESSAGE_BARRIER) {
            assert_int_equal(m.kind, WEFT_MESSAGE_RECORD);
            assert_int_equal(m.record.size, r->t.record_bytes);
            h->received++;
        } else {
            h->barriers++;
        }
    }
}

static void step_peer(struct run *r, uint64_t node)
{
    struct host *h = &r->hosts[node];
    uint64_t for_others = r->senders * (r->receivers - 1) * r->pair_records;
    bool is_late = r->t.programs == ALIGNED_PEERS && node == r->nodes &&
                   world_now_ms(r->w) < r->began_ms + LATE_MS;

    receive_all(r, h);
    /* The first receiver resumes last, so its records must not block those of the others. */
    if (h->barriers == r->senders && (node > 1 || r->received >= for_others)) {
        peer_handle_resume(&h->library->handle, 0);
    }
    for (uint64_t to = 1; to <= r->receivers && is_sender(r, node) && !is_late; to++) {
        while (send_next(r, h, to)) {
            h->sent[to]++;
        }
    }
    peer_sources_write(&h->library->handle.sources);
}

/* --- all programs --- */

static void attach(struct run *r, uint64_t node)
{
    const struct world_sink_options sink = {.node = node,
            .stage = HANDLES_STAGE,
            .window_bytes = MIB,
            .commits = r->t.programs == EXACTLY_ONCE};
    struct host *h = &r->hosts[node];

    if (r->t.programs == PEERS || r->t.programs == ALIGNED_PEERS) {
        h->library = library_open(r->w, node, r->t.programs == PEERS ? 0 : WEFT_PEERS_ALIGN);
        receive_all(r, h);
    } else if (r->t.programs == GROUP) {
        h->member = member_start(r->members, node, (uint32_t)r->nodes, NULL);
    } else if (node <= r->receivers) {
        h->sink = world_program(r->w, world_sink(r->w, &sink));
    }
}

static void start_sending(struct run *r, uint64_t node)
{
    const struct world_source_options source = {.node = node,
            .stage = HANDLES_STAGE,
            .sinks = (uint32_t)r->receivers,
            .records = r->receivers * r->pair_records,
            .record_bytes = r->t.record_bytes};
    struct host *h = &r->hosts[node];

    if (h->member != NULL) {
        assert_true(h->member->has_joined);
        for (uint32_t rank = 0; rank < r->receivers && is_sender(r, node); rank++) {
            member_send(h->member, rank, r->pair_records, r->t.record_bytes);
        }
        member_meet(h->member, 0, SHUFFLE_MEET_FINISH);
    } else if (h->library == NULL && is_sender(r, node)) {
        h->source = world_program(r->w, world_source(r->w, &source));
    }
}

static uint64_t count_received(const struct run *r, const struct host *h)
{
    uint64_t records = h->sink != NULL ? h->sink->taken : h->received;

    for (size_t rank = 0; h->member != NULL && rank < r->nodes; rank++) {
        records += h->member->peers[rank].received.records;
    }
    return records;
}

static bool has_finished(const struct host *h)
{
    const struct world_program *program = h->member != NULL ? h->member->program : h->source;

    return program == NULL || program->state == WORLD_DONE;
}

/* --- memory --- */

/* Checks the blocks outside the budget against the reservations that back them, plus one read and
 * one frame for each source. Also checks the only reserve that has no limit of its own. */
static void check_memory(const struct run *r, uint64_t node)
{
    const struct node *n = world_node(r->w, node);
    const struct shuffle_streams *st = &n->streams;
    size_t allowed = st->granted_budget.max_bytes / 2;

    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        allowed += MIB + SHUFFLE_RECORD_COMMON_MAX;
    }
    assert_in_range(st->window_budget.used_bytes, 0, allowed + allowed / 8 + MIB);
    assert_in_range(
            st->minimum_budget.used_bytes, 0, r->senders * 3 * SHUFFLE_QUIET_WINDOW_BYTES + MIB);
}

static void occupy_budget(struct run *r, uint64_t node)
{
    struct node *n = world_node(r->w, node);

    r->hosts[node].occupied_bytes = n->budget.max_bytes - n->budget.used_bytes;
    assert_true(budget_take(&n->budget, r->hosts[node].occupied_bytes));
    n->streams.commit_budget.max_bytes = 0;
}

/* --- trials --- */

static void plan(struct run *r)
{
    struct trial *t = &r->t;
    uint64_t pairs;

    r->settings = *harness_settings(500, NULL);
    r->settings.keys = t->is_encrypted ? harness_keys() : NULL;
    if (t->memory != DEFAULT_BUDGET) {
        r->settings.memory_budget_bytes = 17 * MIB;
        r->settings.pool.max_frame_bytes = MIB;
        r->settings.streams.max_frame_bytes = MIB;
        t->record_bytes =
                MIN(t->record_bytes, MIB - SHUFFLE_DATA_HEAD_BYTES - SHUFFLE_WHOLE_HEAD_BYTES);
    }
    r->nodes = t->shape == ALL_TO_ALL ? t->width : t->width + 1;
    if (t->programs == GROUP) {
        r->nodes = MIN(r->nodes, SHUFFLE_GROUP_SIZE_MAX);
        t->record_bytes = MIN(t->record_bytes, SHUFFLE_GROUP_RECORD_MAX);
    }
    r->senders = t->shape == SCATTER ? 1 : t->width;
    r->receivers = t->shape == GATHER ? 1 : t->width;
    pairs = r->senders * r->receivers;
    t->record_bytes = MIN(t->record_bytes, TRIAL_MAX_BYTES / pairs);
    r->pair_records = 1 + MIN(PAIR_BYTES, USUAL_TRIAL_BYTES / pairs) /
                                  MAX(t->record_bytes, PAIR_BYTES / PAIR_RECORDS_MAX);
}

static void run_shuffle(struct run *r)
{
    uint64_t progress_ms = world_now_ms(r->w);
    bool is_finished = false;

    r->began_ms = progress_ms;
    for (uint64_t node = 1; node <= r->nodes; node++) {
        if (r->t.memory == OCCUPIED_BUDGET) {
            occupy_budget(r, node);
        }
        start_sending(r, node);
    }
    while (!is_finished || r->received != r->senders * r->receivers * r->pair_records) {
        uint64_t received = 0;

        world_run(r->w, STRIDE_MS);
        is_finished = true;
        for (uint64_t node = 1; node <= r->nodes; node++) {
            if (r->hosts[node].library != NULL) {
                step_peer(r, node);
            }
            check_memory(r, node);
            received += count_received(r, &r->hosts[node]);
            is_finished &= has_finished(&r->hosts[node]);
        }
        if (received > r->received) {
            r->received = received;
            progress_ms = world_now_ms(r->w);
        } else if (world_now_ms(r->w) > progress_ms + STALL_MS) {
            fail_msg("the shuffle has stalled after %" PRIu64 " records", received);
        }
    }
    printf("  %" PRIu64 " records in %" PRIu64 " ms\n", r->received, progress_ms - r->began_ms);
}

/* Only a group reserves all its memory in advance. */
static bool is_refused(const struct run *r)
{
    const struct member *m = r->hosts[1].member;

    return m != NULL && r->t.memory != DEFAULT_BUDGET && m->program->state == WORLD_FAILED &&
           strstr(m->program->text, "shuffle.memory_budget") != NULL;
}

static void close_run(struct run *r)
{
    for (uint64_t node = 1; node <= r->nodes; node++) {
        struct node *n = world_node(r->w, node);

        assert_int_equal(n->pool.drops[SHUFFLE_DROP_MEMORY], 0);
        budget_release(&n->budget, r->hosts[node].occupied_bytes);
        if (r->hosts[node].library != NULL) {
            library_close(r->hosts[node].library, true);
        }
    }
    if (r->members != NULL) {
        members_free(r->members);
    } else {
        world_free(r->w);
    }
    free(r->record);
}

/* Returns how long the shuffle has taken, in milliseconds. */
static uint64_t run_trial(struct trial t)
{
    struct run r = {.t = t};
    uint64_t ms = 0;

    plan(&r);
    printf("programs %d, shape %d, width %zu, %zu bytes, memory %d, encryption %d\n", t.programs,
            t.shape, t.width, r.t.record_bytes, t.memory, t.is_encrypted);
    (void)fflush(stdout);
    r.record = xcalloc(1, r.t.record_bytes + 1);
    r.w = agreed(&(struct world_options){.nodes = r.nodes,
            .seed = 1,
            .link = {.delay_us = 500},
            .buffer_bytes = 200 * KIB,
            .has_disk = t.programs == EXACTLY_ONCE,
            .node_template = &r.settings});
    if (t.programs == GROUP) {
        r.members = members_new(r.w);
    }
    for (uint64_t node = 1; node <= r.nodes; node++) {
        attach(&r, node);
    }
    world_run(r.w, 100);
    if (!is_refused(&r)) {
        world_run(r.w, 4000);
        run_shuffle(&r);
        ms = world_now_ms(r.w) - r.began_ms;
    }
    close_run(&r);
    return ms;
}

static uint64_t run_corner(struct trial t)
{
    if (getenv("WEFT_SWEEP") != NULL) {
        skip();
    }
    return run_trial(t);
}

TEST(records_whose_credit_fills_the_budget_arrive)
{
    run_corner((struct trial){PEERS, GATHER, 8, 15 * MIB, DEFAULT_BUDGET, false});
    run_corner((struct trial){PEERS, GATHER, 16, 256 * KIB - 4, SMALLEST_BUDGET, true});
}

TEST(paused_senders_do_not_lock_out_the_last_barrier)
{
    run_corner((struct trial){ALIGNED_PEERS, GATHER, 3, 4000, OCCUPIED_BUDGET, false});
    run_corner((struct trial){ALIGNED_PEERS, GATHER, 9, 256 * KIB - 4, OCCUPIED_BUDGET, false});
    run_corner((struct trial){ALIGNED_PEERS, SCATTER, 3, 300 * KIB, OCCUPIED_BUDGET, false});
}

TEST(all_kinds_of_program_finish_while_other_stages_keep_the_budget)
{
    for (enum programs programs = 0; programs < PROGRAM_KINDS; programs++) {
        run_corner((struct trial){programs, ALL_TO_ALL, 3, LARGEST, OCCUPIED_BUDGET, false});
    }
}

TEST(small_records_for_several_sinks_share_frames_although_the_budget_is_full)
{
    const struct trial t = {AT_MOST_ONCE, SCATTER, 3, 0, OCCUPIED_BUDGET, false};

    assert_in_range(run_corner(t), 0, 200);
}

/* Removes the lowest digit of a number in a mixed base, and returns that digit. */
static size_t pop_digit(size_t *number, size_t base)
{
    size_t digit = *number % base;

    *number /= base;
    return digit;
}

/* Returns false if the number lies beyond the last combination. */
static bool find_trial(size_t number, struct trial *t)
{
    static const size_t sizes[] = {0, 4000, 60 * KIB, 256 * KIB - 4, 300 * KIB, LARGEST};
    static const size_t widths[] = {3, 9, 24, 64};

    t->programs = (enum programs)pop_digit(&number, PROGRAM_KINDS);
    t->shape = (enum shape)pop_digit(&number, SHAPES);
    t->memory = (enum memory)pop_digit(&number, MEMORY_KINDS);
    t->record_bytes = sizes[pop_digit(&number, COUNT_OF(sizes))];
    t->is_encrypted = pop_digit(&number, 2) == 1;
    t->width = widths[pop_digit(&number, COUNT_OF(widths))];
    return number == 0;
}

static size_t number_from(const char *variable, size_t otherwise)
{
    const char *text = getenv(variable);

    return text == NULL ? otherwise : strtoul(text, NULL, 10);
}

/* Without WEFT_SWEEP, this runs a single combination. */
TEST(every_combination_finishes_or_is_refused_at_once)
{
    size_t step = number_from("WEFT_SWEEP", UINT16_MAX);
    struct trial t;

    assert_true(step > 0);
    for (size_t i = number_from("WEFT_TRIAL", 0); find_trial(i, &t); i += step) {
        printf("WEFT_TRIAL=%zu: ", i);
        run_trial(t);
    }
}
