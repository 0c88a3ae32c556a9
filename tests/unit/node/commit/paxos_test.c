/* Random clusters of the commit core: nodes crash, links break or lose what one end sends,
 * failure detectors err, disks fail or lose what was not synced, and stages cannot be cut.
 *
 * Every epoch has one cut on all nodes, and each of its members had written its part. The
 * outcome of a cut is the same for all, and for ever. At the end of the faults the cluster
 * goes on. */
#include "base/prng.h"
#include "node/commit/commit.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

enum {
    NODES_MAX = 5,
    CUTS_MAX = 4096,
    STEPS = 4000,
    CALM_STEPS = 20000,
    /* for the epochs of a calm period, after a cut that times out */
    CALM_MS = 20000,
    ALIGN_MS = 10000,
    STAGES = 2,
};

static const char *const stages[STAGES] = {"lines", "words"};

struct message {
    struct message *next;
    char text[];
};

struct link {
    struct message *first;
    struct message **last;
    bool is_deaf; /* what is sent is lost */
};

struct node {
    bool is_up;
    uint64_t generation;
    struct shuffle_members members;
    struct commit commit;
    char *stored;
    char *writing;
    uint64_t cut; /* to be written */
    bool sees_live[NODES_MAX];
};

struct cut {
    uint64_t number;
    unsigned members; /* bits */
    unsigned written;
    enum shuffle_outcome_code outcome; /* as it was reported first */
};

struct cluster {
    struct prng prng;
    size_t count;
    uint32_t expect;
    uint64_t now_ms;
    struct node nodes[NODES_MAX];
    /* as each has published them */
    struct shuffle_member_epochs epochs[NODES_MAX];
    struct link links[NODES_MAX][NODES_MAX];
    struct cut cuts[CUTS_MAX];
    size_t cuts_count;
    unsigned faults; /* that happen, as bits */
    bool is_calm; /* cuts succeed, and no answer is late */
    uint64_t decisions;
    struct control_memory memory;
};

static char *copy(const char *text)
{
    return strcpy(malloc(strlen(text) + 1), text);
}

/* --- links --- */

static void push(struct link *link, const char *text)
{
    struct message *m;

    if (link->is_deaf) {
        return;
    }
    m = malloc(sizeof(*m) + strlen(text) + 1);
    m->next = NULL;
    strcpy(m->text, text);
    if (link->first == NULL) {
        link->last = &link->first;
    }
    *link->last = m;
    link->last = &m->next;
}

static struct message *pop(struct link *link)
{
    struct message *m = link->first;

    if (m != NULL) {
        link->first = m->next;
    }
    return m;
}

static void break_link(struct cluster *c, size_t a, size_t b)
{
    struct message *m;

    while ((m = pop(&c->links[a][b])) != NULL ||
            (m = pop(&c->links[b][a])) != NULL) {
        free(m);
    }
}

/* --- cuts --- */

static struct cut *cut_of(struct cluster *c, uint64_t number)
{
    for (size_t i = 0; i < c->cuts_count; i++) {
        if (c->cuts[i].number == number) {
            return &c->cuts[i];
        }
    }
    assert_true(c->cuts_count < CUTS_MAX);
    c->cuts[c->cuts_count] =
            (struct cut){.number = number, .outcome = SHUFFLE_OUTCOME_UNKNOWN};
    return &c->cuts[c->cuts_count++];
}

static void begin_cut(
        struct cluster *c, struct node *n, const struct control_commit *r)
{
    struct cut *cut =
            cut_of(c, commit_cut_number(r->leader, r->generation, r->attempt));

    cut->members = 0;
    for (size_t i = 0; i < r->members_count; i++) {
        cut->members |= 1U << r->members[i];
    }
    n->cut = cut->number;
}

/* One of the two stages cannot be cut, or neither. */
static void fail_cut(struct cluster *c, struct node *n, uint64_t number)
{
    struct shuffle_waits blocked = {.items = NULL};

    for (size_t i = 0; i < STAGES; i++) {
        if (blocked.count == 0 || prng_below(&c->prng, 3) == 0) {
            shuffle_waits_add(&blocked, bytes_text(stages[i]), "waits");
        }
    }
    commit_not_written(&n->commit, c->now_ms, number, &blocked);
    shuffle_waits_clear(&blocked);
}

static void end_cut(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];
    uint64_t number = n->cut;

    if (number == 0) {
        return;
    }
    n->cut = 0;
    if (!c->is_calm && prng_below(&c->prng, 8) == 0) {
        fail_cut(c, n, number);
        return;
    }
    cut_of(c, number)->written |= 1U << (at + 1);
    commit_written(&n->commit, c->now_ms, number, 0,
            &(struct shuffle_names){.items = NULL});
}

static void check_outcome(
        struct cluster *c, uint64_t number, enum shuffle_outcome_code outcome)
{
    struct cut *cut = cut_of(c, number);

    if (outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        return;
    }
    if (cut->outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        cut->outcome = outcome;
    }
    assert_int_equal(cut->outcome, outcome);
}

static void check_decided(struct cluster *c, const struct control_commit *r)
{
    const struct cut *cut;
    uint64_t number = commit_cut_number(r->leader, r->generation, r->attempt);

    if (r->step == CONTROL_DECIDED && r->has_cut) {
        c->decisions++;
        cut = cut_of(c, number);
        assert_int_not_equal(cut->members, 0);
        assert_int_equal(cut->members & ~cut->written, 0);
        check_outcome(c, number, SHUFFLE_OUTCOME_COMMITTED);
    }
}

/* --- nodes --- */

static void settle(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];
    struct commit_action action;

    while (commit_next(&n->commit, &action)) {
        switch (action.type) {
        case COMMIT_SEND:
            push(&c->links[at][action.peer - 1], action.text);
            break;
        case COMMIT_STORE:
            assert_null(n->writing);
            n->writing = copy(action.text);
            break;
        case COMMIT_CUT:
            begin_cut(c, n, action.record);
            break;
        case COMMIT_DECIDED:
            if (action.cut != 0) {
                check_outcome(c, action.cut, action.outcome);
            }
            if (action.record != NULL) {
                check_decided(c, action.record);
            }
            break;
        case COMMIT_MEMBERS:
        case COMMIT_NAMED:
        case COMMIT_NAME_REMOVED:
        case COMMIT_MISSED:
        case COMMIT_LOG:
            break;
        }
    }
    commit_check(&n->commit);
    c->epochs[at] = commit_self(&n->commit)->epochs;
}

static void set_sinks(struct shuffle_member_sink sinks[static STAGES])
{
    for (size_t i = 0; i < STAGES; i++) {
        sinks[i] = (struct shuffle_member_sink){
                .stage = bytes_text(stages[i]), .number = 1, .commits = true};
    }
}

/* What node `at` knows of node `other`: gossip also has the keys of dead nodes. */
static void set_view(struct cluster *c, size_t at, size_t other, bool is_live)
{
    struct node *n = &c->nodes[at];
    struct shuffle_member_sink sinks[STAGES];

    set_sinks(sinks);
    n->sees_live[other] = is_live;
    if (at != other && n->is_up) {
        shuffle_members_set(
                &n->members, &(struct shuffle_member){.id = other + 1,
                                     .generation = c->nodes[other].generation,
                                     .live = is_live,
                                     .active = true,
                                     .speaks_weft = true,
                                     .can_commit = true,
                                     .epochs = c->epochs[other],
                                     .sinks = sinks,
                                     .sinks_count = STAGES});
        commit_member_changed(&n->commit, c->now_ms, other + 1);
        settle(c, at);
    }
}

static void start(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];
    struct shuffle_member_sink sinks[STAGES];
    const struct commit_options options = {.id = at + 1,
            .generation = ++n->generation,
            .align_timeout_ms = ALIGN_MS,
            .expect = c->expect,
            .has_disk = true,
            .stored = n->stored};

    set_sinks(sinks);
    n->is_up = true;
    assert_int_equal(commit_init(&n->commit, &options, &n->members, NULL), 0);
    for (size_t i = 0; i < c->count; i++) {
        set_view(c, at, i, c->nodes[i].is_up);
        set_view(c, i, at, true);
    }
    commit_sinks(&n->commit, c->now_ms, sinks, STAGES);
    commit_state(&n->commit, c->now_ms, true, false);
    settle(c, at);
}

/* The write that was running may have reached the disk. */
static void stop(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (!n->is_up) {
        return;
    }
    if (n->writing != NULL && prng_below(&c->prng, 2) == 0) {
        free(n->stored);
        n->stored = n->writing;
        n->writing = NULL;
    }
    free(n->writing);
    n->writing = NULL;
    n->cut = 0;
    n->is_up = false;
    commit_close(&n->commit);
    shuffle_members_close(&n->members);
    for (size_t i = 0; i < c->count; i++) {
        break_link(c, at, i);
    }
}

static void end_write(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (n->writing != NULL) {
        free(n->stored);
        n->stored = n->writing;
        n->writing = NULL;
        commit_stored(&n->commit, c->now_ms, NULL);
    }
}

static void fail_write(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (n->is_up && n->writing != NULL) {
        free(n->writing);
        n->writing = NULL;
        commit_stored(&n->commit, c->now_ms, "the disk is full");
        settle(c, at);
    }
}

static void deliver(struct cluster *c, size_t from, size_t to)
{
    struct message *m = pop(&c->links[from][to]);

    if (m != NULL && c->nodes[to].is_up) {
        assert_true(commit_receive(&c->nodes[to].commit, c->now_ms, from + 1,
                &c->memory, bytes_text(m->text)));
    }
    free(m);
}

/* --- runs --- */

/* The cut of an epoch in a node's log; 0 if it is not there. */
static uint64_t cut_at(const struct commit_log *log, uint64_t epoch)
{
    for (size_t i = 0; i < log->count; i++) {
        const struct commit_range *r = &log->ranges[i];

        if (epoch >= r->first && epoch <= r->last) {
            return commit_cut_number(
                    r->leader, r->generation, r->attempt + epoch - r->first);
        }
    }
    return 0;
}

static void compare_logs(const struct cluster *c)
{
    for (size_t a = 0; a < c->count; a++) {
        for (size_t b = a + 1; b < c->count; b++) {
            const struct commit_log *x = &c->nodes[a].commit.log;
            const struct commit_log *y = &c->nodes[b].commit.log;

            for (uint64_t epoch = 1;
                    c->nodes[a].is_up && c->nodes[b].is_up &&
                    epoch <= commit_log_head(x) && epoch <= commit_log_head(y);
                    epoch++) {
                assert_int_equal(cut_at(x, epoch), cut_at(y, epoch));
            }
        }
    }
}

/* A message, a write or a cut is under way. */
static bool is_busy(const struct cluster *c)
{
    for (size_t i = 0; i < c->count; i++) {
        for (size_t k = 0; k < c->count; k++) {
            if (c->links[i][k].first != NULL) {
                return true;
            }
        }
        if (c->nodes[i].writing != NULL || c->nodes[i].cut != 0) {
            return true;
        }
    }
    return false;
}

static void work(struct cluster *c)
{
    size_t at = (size_t)prng_below(&c->prng, c->count);
    size_t other = (size_t)prng_below(&c->prng, c->count);

    if (!c->nodes[at].is_up) {
        return;
    }
    switch (prng_below(&c->prng, 9)) {
    case 0:
        end_write(c, at);
        break;
    case 3:
        set_view(c, at, other, c->nodes[at].sees_live[other]);
        break;
    case 1:
        end_cut(c, at);
        break;
    case 2:
        c->now_ms += prng_below(&c->prng, c->is_calm && is_busy(c) ? 5 : 100);
        commit_tick(&c->nodes[at].commit, c->now_ms);
        break;
    default:
        deliver(c, other, at);
        break;
    }
    settle(c, at);
}

static void want(struct cluster *c, size_t at)
{
    if (c->nodes[at].is_up) {
        commit_want(&c->nodes[at].commit, c->now_ms, bytes_text(""), NULL);
        settle(c, at);
    }
}

enum fault {
    STOP,
    BREAK_LINK,
    DEAFEN_LINK,
    DECLARE_DEAD,
    FAIL_WRITE,
    FAULTS,
};

static void disturb(struct cluster *c)
{
    size_t at = (size_t)prng_below(&c->prng, c->count);
    size_t other = (size_t)prng_below(&c->prng, c->count);
    enum fault fault = (enum fault)prng_below(&c->prng, FAULTS);

    if ((c->faults & 1U << fault) == 0) {
        return;
    }
    switch (fault) {
    case STOP:
        stop(c, at);
        break;
    case BREAK_LINK:
        break_link(c, at, other);
        break;
    case DEAFEN_LINK:
        c->links[at][other].is_deaf = true;
        break;
    case DECLARE_DEAD:
        set_view(c, at, other, false);
        break;
    case FAIL_WRITE:
        fail_write(c, at);
        break;
    case FAULTS:
        break;
    }
}

static void repair(struct cluster *c)
{
    size_t at = (size_t)prng_below(&c->prng, c->count);
    size_t other = (size_t)prng_below(&c->prng, c->count);

    if (!c->nodes[at].is_up) {
        start(c, at);
    }
    c->links[at][other].is_deaf = false;
    set_view(c, at, other, c->nodes[other].is_up);
}

/* On disk. */
static bool have_all(const struct cluster *c, uint64_t epoch)
{
    for (size_t i = 0; i < c->count; i++) {
        const struct commit *commit = &c->nodes[i].commit;

        if (commit_log_head(&commit->log) < epoch || commit->has_changed ||
                commit->is_storing) {
            return false;
        }
    }
    return true;
}

/* Without faults, an epoch that is asked for reaches all nodes. */
static void go_on(struct cluster *c, uint64_t more)
{
    uint64_t end_ms = c->now_ms + CALM_MS;
    uint64_t head = 0;

    c->is_calm = true;
    for (size_t i = 0; i < c->count; i++) {
        if (!c->nodes[i].is_up) {
            start(c, i);
        }
    }
    for (size_t i = 0; i < c->count; i++) {
        for (size_t k = 0; k < c->count; k++) {
            c->links[i][k].is_deaf = false;
            set_view(c, i, k, true);
        }
        if (commit_log_head(&c->nodes[i].commit.log) > head) {
            head = commit_log_head(&c->nodes[i].commit.log);
        }
    }
    for (int step = 0; !have_all(c, head + more); step++) {
        assert_true(step < CALM_STEPS && c->now_ms < end_ms);
        if (step % 100 == 0) {
            want(c, 0);
        }
        work(c);
    }
    c->is_calm = false;
    compare_logs(c);
}

static void run(uint64_t seed, uint32_t expect)
{
    struct cluster *c = calloc(1, sizeof(*c));

    prng_init(&c->prng, seed);
    c->count = 2 + (size_t)prng_below(&c->prng, NODES_MAX - 1);
    c->expect = expect == 0 ? 0 : (uint32_t)c->count;
    control_memory_init(&c->memory);
    go_on(c, 1); /* two leaders could begin a log if none decides alone yet */
    c->faults = (unsigned)prng_below(&c->prng, 1U << FAULTS);
    for (int step = 0; step < STEPS; step++) {
        switch (prng_below(&c->prng, 50)) {
        case 0:
            disturb(c);
            break;
        case 1:
            repair(c);
            break;
        case 2:
            want(c, (size_t)prng_below(&c->prng, c->count));
            break;
        default:
            work(c);
            break;
        }
        if (step % 50 == 0) {
            compare_logs(c);
        }
    }
    go_on(c, 3);
    for (size_t i = 0; i < c->count; i++) {
        stop(c, i);
        free(c->nodes[i].stored);
    }
    control_memory_close(&c->memory);
    printf("%" PRIu64 " cuts were decided\n", c->decisions);
    free(c);
}

TEST(every_epoch_has_one_cut_with_a_majority)
{
    for (struct seeds s = seeds_from(1, 60); seeds_next(&s);) {
        run(s.seed, 1);
    }
}

TEST(every_epoch_has_one_cut_with_a_keeper)
{
    for (struct seeds s = seeds_from(1001, 60); seeds_next(&s);) {
        run(s.seed, 0);
    }
}
