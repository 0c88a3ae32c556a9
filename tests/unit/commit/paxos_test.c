/* Random clusters of the commit core. Nodes crash, drain or return with an empty disk, links break
 * or lose what one end sends, failure detectors err, disks fail or lose what was not synced, and
 * stages cannot be cut.
 *
 * Each epoch of a history has one value, and each member of its cut has written its part. The
 * outcome of a cut is the same on all nodes, and never changes. When the faults end, commits
 * resume; only a majority of emptied voters needs a forced recovery. */
#include "base/prng.h"
#include "commit/commit.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/unit/commit/stored_file.h"

TEST_SET(sanitized);

enum {
    NODES_MAX = 6,
    UNKNOWN_NODE = 99,
    CUTS_MAX = 4096,
    STEPS = 4000,
    CALM_STEPS = 100000,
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
    bool is_draining;
    uint64_t generation;
    struct shuffle_members members;
    struct commit commit;
    struct stored_file stored;
    struct commit_write write;
    uint8_t *writing; /* The data of `write` while it is running. */
    uint64_t cut; /* to be written */
    bool sees_live[NODES_MAX];
};

struct cut {
    uint64_t number;
    unsigned members; /* bits */
    unsigned written;
    enum shuffle_outcome_code outcome; /* as it was reported first */
};

struct decision {
    uint64_t history;
    uint64_t epoch;
    uint64_t cut;
};

struct cluster {
    struct prng prng;
    size_t count;
    uint32_t expect;
    uint32_t voters_max;
    /* Gossip lists a dead node whose disk id is unknown, so the keeper rule applies. */
    bool has_unknown_node;
    /* A forced recovery may lose epochs, so it changes the outcome of their cuts. */
    bool was_forced;
    uint64_t now_ms;
    struct node nodes[NODES_MAX];
    /* as each has published them */
    struct control_epochs epochs[NODES_MAX];
    uint64_t unreachable[NODES_MAX][NODES_MAX];
    struct link links[NODES_MAX][NODES_MAX];
    struct cut cuts[CUTS_MAX];
    size_t cuts_count;
    unsigned faults; /* that happen, as bits */
    bool is_calm; /* cuts succeed, and no answer is late */
    struct decision decided[CUTS_MAX];
    size_t decided_count;
    uint64_t decisions;
    struct control_memory memory;
};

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

    while ((m = pop(&c->links[a][b])) != NULL || (m = pop(&c->links[b][a])) != NULL) {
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
    c->cuts[c->cuts_count] = (struct cut){.number = number, .outcome = SHUFFLE_OUTCOME_UNKNOWN};
    return &c->cuts[c->cuts_count++];
}

static void begin_cut(struct cluster *c, struct node *n, const struct commit_action *action)
{
    const struct epoch_value *r = &action->value;
    struct cut *cut = cut_of(c, commit_cut_id(r->proposer, r->generation, r->attempt));

    cut->members = 0;
    for (size_t i = 0; i < action->members_count; i++) {
        cut->members |= 1U << action->members[i];
    }
    n->cut = cut->number;
}

/* One of the two stages cannot be cut, or neither. */
static void fail_cut(struct cluster *c, struct node *n, uint64_t number)
{
    struct stage_reasons blocked = {.items = NULL};

    for (size_t i = 0; i < STAGES; i++) {
        if (blocked.count == 0 || prng_below(&c->prng, 3) == 0) {
            stage_reasons_add(&blocked, bytes_text(stages[i]),
                    &(struct shuffle_reason){SHUFFLE_WAIT_SINK_SYNCING, 0, "waits"});
        }
    }
    commit_on_cut_failed(&n->commit, c->now_ms, number, &blocked);
    stage_reasons_clear(&blocked);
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
    commit_on_cut_written(&n->commit, c->now_ms, number, 0, &(struct shuffle_names){.items = NULL},
            true, &(struct shuffle_partitions){.items = NULL});
}

static void check_outcome(struct cluster *c, uint64_t number, enum shuffle_outcome_code outcome)
{
    struct cut *cut = cut_of(c, number);

    if (outcome == SHUFFLE_OUTCOME_UNKNOWN || c->was_forced) {
        return;
    }
    if (cut->outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        cut->outcome = outcome;
    }
    assert_int_equal(cut->outcome, outcome);
}

/* The table outlives crashes, which can erase a decision from every log. */
static void check_one_value(struct cluster *c, struct decision decision)
{
    for (size_t i = 0; i < c->decided_count && !c->was_forced; i++) {
        if (c->decided[i].epoch == decision.epoch) {
            assert_int_equal(c->decided[i].cut, decision.cut);
            assert_int_equal(c->decided[i].history, decision.history);
            return;
        }
    }
    if (!c->was_forced) {
        assert_true(c->decided_count < CUTS_MAX);
        c->decided[c->decided_count++] = decision;
    }
}

static void check_decided(struct cluster *c, const struct epoch_value *r)
{
    const struct cut *cut;
    uint64_t number = commit_cut_id(r->proposer, r->generation, r->attempt);

    /* The placements of a whole state come without an epoch. */
    if (r->epoch != 0) {
        check_one_value(c, (struct decision){r->roster.history, r->epoch, number});
        assert_false(r->has_cut && r->roster.epoch == r->epoch);
    }
    if (r->has_cut) {
        c->decisions++;
        cut = cut_of(c, number);
        assert_int_not_equal(cut->members, 0);
        assert_int_equal(cut->members & ~cut->written, 0);
        check_outcome(c, number, SHUFFLE_OUTCOME_COMMITTED);
    }
}

/* --- nodes --- */

static void copy_published(struct cluster *c, size_t at)
{
    c->epochs[at] = *commit_self(&c->nodes[at].commit)->epochs;
    c->epochs[at].detours = (struct control_detours){.jobs = NULL};
    /* The published reports must outlive the node. */
    c->epochs[at].unreachable = memcpy(c->unreachable[at], c->epochs[at].unreachable,
            c->epochs[at].unreachable_count * sizeof(uint64_t));
}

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
            n->writing = xmalloc(action.write.data.size);
            n->write = action.write;
            n->write.data.data = memcpy(n->writing, action.write.data.data, n->write.data.size);
            break;
        case COMMIT_INSTALL_PARTITIONS:
            commit_on_partitions_installed(
                    &n->commit, c->now_ms, &(struct shuffle_partitions){.items = NULL});
            break;
        case COMMIT_CUT:
            begin_cut(c, n, &action);
            break;
        case COMMIT_OUTCOME:
        case COMMIT_INSTALL_PLACEMENTS:
            if (action.cut_id != 0) {
                check_outcome(c, action.cut_id, action.outcome);
            }
            check_decided(c, &action.value);
            break;
        case COMMIT_DISCARDED:
        case COMMIT_MEMBERS:
        case COMMIT_NAMED:
        case COMMIT_NAME_REMOVED:
        case COMMIT_MISSED:
        case COMMIT_SINK_RELEASED:
        case COMMIT_EXPLAIN_CLAIM:
        case COMMIT_STORE_FAILED:
            break;
        }
    }
    commit_check(&n->commit);
    copy_published(c, at);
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
        shuffle_members_set(&n->members, &(struct shuffle_member){.id = other + 1,
                                                 .generation = c->nodes[other].generation,
                                                 .live = is_live,
                                                 .active = !c->nodes[other].is_draining,
                                                 .draining = c->nodes[other].is_draining,
                                                 .speaks_weft = true,
                                                 .can_commit = true,
                                                 .sinks = sinks,
                                                 .sinks_count = STAGES});
        control_epochs_set(&n->members, other + 1, &c->epochs[other]);
        commit_on_member_changed(&n->commit, c->now_ms, other + 1);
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
            .voters_max = c->voters_max,
            .seed = prng_u64(&c->prng),
            .has_disk = true,
            .journal_room_bytes = 4096,
            .stored = stored_file_bytes(&n->stored)};

    set_sinks(sinks);
    n->is_up = true;
    assert_int_equal(commit_init(&n->commit, &options, &n->members, NULL), 0);
    copy_published(c, at);
    if (c->has_unknown_node) {
        shuffle_members_set(
                &n->members, &(struct shuffle_member){.id = UNKNOWN_NODE, .can_commit = true});
    }
    for (size_t i = 0; i < c->count; i++) {
        set_view(c, at, i, c->nodes[i].is_up);
        set_view(c, i, at, true);
    }
    commit_set_sinks(&n->commit, c->now_ms, sinks, STAGES);
    commit_set_node_state(&n->commit, c->now_ms, !n->is_draining, n->is_draining);
    settle(c, at);
}

static void drain(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (n->is_up) {
        n->is_draining = true;
        commit_set_node_state(&n->commit, c->now_ms, false, true);
        settle(c, at);
    }
}

/* The node with the unknown disk id drops out of gossip, which allows the switch to voters. */
static void remove_unknown_node(struct cluster *c)
{
    c->has_unknown_node = false;
    for (size_t i = 0; i < c->count; i++) {
        if (c->nodes[i].is_up) {
            shuffle_members_remove(&c->nodes[i].members, UNKNOWN_NODE);
            commit_on_member_changed(&c->nodes[i].commit, c->now_ms, UNKNOWN_NODE);
            settle(c, i);
        }
    }
}

/* The write that was running may have reached the disk. */
static void stop(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (!n->is_up) {
        return;
    }
    if (n->writing != NULL && prng_below(&c->prng, 2) == 0) {
        stored_file_write(&n->stored, &n->write);
    }
    free(n->writing);
    n->writing = NULL;
    n->cut = 0;
    n->is_up = false;
    n->is_draining = false;
    commit_close(&n->commit);
    shuffle_members_close(&n->members);
    for (size_t i = 0; i < c->count; i++) {
        break_link(c, at, i);
    }
}

static void wipe(struct cluster *c, size_t at)
{
    stop(c, at);
    stored_file_remove(&c->nodes[at].stored);
}

static void end_write(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (n->writing != NULL) {
        stored_file_write(&n->stored, &n->write);
        free(n->writing);
        n->writing = NULL;
        commit_on_stored(&n->commit, c->now_ms, NULL);
    }
}

static void fail_write(struct cluster *c, size_t at)
{
    struct node *n = &c->nodes[at];

    if (n->is_up && n->writing != NULL) {
        free(n->writing);
        n->writing = NULL;
        commit_on_stored(&n->commit, c->now_ms, "the disk is full");
        settle(c, at);
    }
}

static void deliver(struct cluster *c, size_t from, size_t to)
{
    struct message *m = pop(&c->links[from][to]);

    if (m != NULL && c->nodes[to].is_up) {
        assert_true(commit_receive(
                &c->nodes[to].commit, c->now_ms, from + 1, &c->memory, bytes_text(m->text)));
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
            return commit_cut_id(r->leader, r->generation, r->attempt + epoch - r->first);
        }
    }
    return 0;
}

static void compare_logs(const struct cluster *c)
{
    for (size_t a = 0; a < c->count; a++) {
        for (size_t b = a + 1; b < c->count; b++) {
            const struct commit_log *x = &c->nodes[a].commit.decided.log;
            const struct commit_log *y = &c->nodes[b].commit.decided.log;

            for (uint64_t epoch = 1; c->nodes[a].is_up && c->nodes[b].is_up && !c->was_forced &&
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
        commit_request_stage(&c->nodes[at].commit, c->now_ms, bytes_text(""), 0);
        settle(c, at);
    }
}

enum fault {
    STOP,
    BREAK_LINK,
    DEAFEN_LINK,
    DECLARE_DEAD,
    FAIL_WRITE,
    DRAIN,
    WIPE,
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
    case DRAIN:
        drain(c, at);
        break;
    case WIPE:
        if (at != c->count - 1) { /* One copy of the state survives. */
            wipe(c, at);
        }
        break;
    case FAULTS:
        break;
    }
}

static void repair(struct cluster *c)
{
    size_t at = (size_t)prng_below(&c->prng, c->count);
    size_t other = (size_t)prng_below(&c->prng, c->count);

    if (c->nodes[at].is_draining && !commit_delays_shutdown(&c->nodes[at].commit)) {
        stop(c, at);
    } else if (!c->nodes[at].is_up) {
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

        if (commit_head(commit) < epoch || !commit_is_durable(commit)) {
            return false;
        }
    }
    return true;
}

/* Fails the test, and shows the state of every node. */
static void fail_as_stuck(const struct cluster *c)
{
    for (size_t i = 0; i < c->count; i++) {
        const struct commit *n = &c->nodes[i].commit;

        if (c->nodes[i].is_up) {
            printf("node %zu: epoch %" PRIu64 ", history %" PRIx64 ", %zu voters, keeper %" PRId64
                   ", leader state %d\n",
                    i + 1, commit_head(n), n->decided.roster.history,
                    n->decided.roster.voters_count, (int64_t)n->decided.keeper, n->lead.phase);
        }
    }
    fail_msg("commits do not resume by %" PRIu64 " ms", c->now_ms);
}

/* Does what the node's message advises, if emptied voters have cost the majority. */
static void recover(struct cluster *c, size_t at)
{
    struct commit *commit = &c->nodes[at].commit;
    struct commit_forget forget = {.is_forced = true};
    struct error why;
    bool is_done;

    if (commit->decided.roster.history == 0 ||
            commit_find_trouble(commit, &why) != COMMIT_TROUBLE_MAJORITY) {
        return;
    }
    for (size_t i = 0; i < commit->decided.roster.voters_count; i++) {
        if (!commit_voter_is_present(commit, &commit->decided.roster.voters[i])) {
            forget.ids[forget.count++] = commit->decided.roster.voters[i].id;
        }
    }
    c->was_forced = true;
    assert_int_equal(commit_forget_begin(commit, &forget, NULL), 0);
    assert_int_equal(commit_forget_continue(commit, c->now_ms, &forget, &is_done, NULL), 0);
    settle(c, at);
}

/* Without faults, an epoch that is asked for reaches all nodes. */
static void resume(struct cluster *c, uint64_t more)
{
    bool may_force = (c->faults & 1U << WIPE) != 0;
    uint64_t force_ms = may_force ? c->now_ms + CALM_MS : UINT64_MAX;
    uint64_t end_ms = (may_force ? force_ms : c->now_ms) + CALM_MS;
    uint64_t head = 0;

    c->is_calm = true;
    for (size_t i = 0; i < c->count; i++) {
        if (c->nodes[i].is_draining) {
            stop(c, i);
        }
        if (!c->nodes[i].is_up) {
            start(c, i);
        }
    }
    for (size_t i = 0; i < c->count; i++) {
        for (size_t k = 0; k < c->count; k++) {
            c->links[i][k].is_deaf = false;
            set_view(c, i, k, true);
        }
        if (commit_head(&c->nodes[i].commit) > head) {
            head = commit_head(&c->nodes[i].commit);
        }
    }
    for (int step = 0; !have_all(c, head + more); step++) {
        if (step == CALM_STEPS || c->now_ms >= end_ms) {
            fail_as_stuck(c);
        }
        if (step % 100 == 0) {
            want(c, 0);
        }
        if (step % 100 == 0 && c->now_ms > force_ms) {
            recover(c, 0);
        }
        work(c);
    }
    c->is_calm = false;
    compare_logs(c);
}

static struct cluster *open_cluster(uint64_t seed, size_t count, bool has_unknown_node)
{
    struct cluster *c = calloc(1, sizeof(*c));

    prng_init(&c->prng, seed);
    c->count = count;
    c->voters_max = CONTROL_VOTERS_MAX;
    c->has_unknown_node = has_unknown_node;
    return c;
}

static void close_cluster(struct cluster *c)
{
    for (size_t i = 0; i < c->count; i++) {
        wipe(c, i);
    }
    control_memory_close(&c->memory);
    free(c);
}

static void run_faults(struct cluster *c, int steps)
{
    for (int step = 0; step < steps; step++) {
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
}

/* Returns whether the leader has made the list as long as the policy demands. */
static bool has_full_roster(const struct cluster *c)
{
    size_t voters = c->nodes[0].commit.decided.roster.voters_count;
    size_t most = c->count < c->voters_max ? c->count : c->voters_max;

    if (c->has_unknown_node) {
        return voters == 0;
    }
    return most < 3 ? voters > 0 : voters == (most - 1) / 2 * 2 + 1;
}

enum rule {
    VOTERS,
    OLD_RULE,
    UPGRADE, /* the old rule for the first half of the run */
};

static void run(uint64_t seed, enum rule rule)
{
    struct cluster *c = open_cluster(seed, 2 + seed % (NODES_MAX - 1), rule != VOTERS);
    uint64_t end_ms;

    c->expect = prng_below(&c->prng, 2) == 0 ? 0 : (uint32_t)c->count;
    if (prng_below(&c->prng, 3) == 0) {
        c->voters_max = 1 + (uint32_t)prng_below(&c->prng, CONTROL_VOTERS_MAX);
    }
    resume(c, 1); /* Without `expect`, two leaders could each begin a log. */
    c->faults = (unsigned)prng_below(&c->prng, 1U << FAULTS);
    if (rule != VOTERS) {
        c->faults &= ~(1U << WIPE); /* The old rule does not survive that. */
    }
    run_faults(c, STEPS / 2);
    if (rule == UPGRADE) {
        remove_unknown_node(c);
    }
    run_faults(c, STEPS / 2);
    resume(c, 3);
    end_ms = c->now_ms + 3 * CALM_MS;
    while (!has_full_roster(c)) {
        assert_true(c->now_ms < end_ms);
        resume(c, 1);
    }
    printf("%" PRIu64 " cuts were decided%s\n", c->decisions,
            c->was_forced ? ", with a forced recovery" : "");
    close_cluster(c);
}

TEST(every_epoch_has_one_value_with_voters)
{
    for (struct seeds s = seeds_from(1, abridged(30, 80)); seeds_next(&s);) {
        run(s.seed, VOTERS);
    }
}

TEST(every_epoch_has_one_value_under_the_old_rule)
{
    for (struct seeds s = seeds_from(1001, abridged(10, 30)); seeds_next(&s);) {
        run(s.seed, OLD_RULE);
    }
}

TEST(every_epoch_has_one_value_across_the_switch_to_voters)
{
    for (struct seeds s = seeds_from(2001, abridged(10, 30)); seeds_next(&s);) {
        run(s.seed, UPGRADE);
    }
}

/* --- scripted interleavings --- */

static uint64_t head_of(const struct cluster *c, size_t at)
{
    return commit_head(&c->nodes[at].commit);
}

/* The node finishes its write and its cut, and receives one message from each node. There is no
 * gossip, so its view stays as it is. */
static void step_without_gossip(struct cluster *c, size_t at)
{
    if (!c->nodes[at].is_up) {
        return;
    }
    end_write(c, at);
    end_cut(c, at);
    for (size_t from = 0; from < c->count; from++) {
        deliver(c, from, at);
    }
    c->now_ms += 10;
    commit_tick(&c->nodes[at].commit, c->now_ms);
    settle(c, at);
}

/* Runs until the node knows that epoch, which is before it has stored it. */
static void run_until_epoch(struct cluster *c, size_t at, uint64_t epoch)
{
    for (size_t step = 0; head_of(c, at) < epoch; step++) {
        if (step == CALM_STEPS) {
            fail_as_stuck(c);
        }
        if (step % 100 == 0) {
            want(c, at);
        }
        step_without_gossip(c, step % c->count);
    }
}

/* Node 3 completes the epoch that makes node 2 the keeper, with the promise of the former keeper
 * only. Node 2 has decided the next epoch alone, and has crashed with that value merely accepted.
 * Node 3 must obtain its promise, or it would overwrite the value. */
TEST(leader_that_completes_a_handover_needs_the_promise_of_the_new_keeper)
{
    struct cluster *c = open_cluster(1, 3, true);
    uint64_t handover;

    resume(c, 3);
    c->is_calm = true;
    for (size_t step = 0; is_busy(c); step++) {
        step_without_gossip(c, step % c->count);
    }
    handover = head_of(c, 0) + 1;
    assert_int_equal(c->nodes[0].commit.decided.keeper, 1);

    set_view(c, 1, 2, false);
    set_view(c, 2, 1, false);
    drain(c, 0);
    set_view(c, 1, 0, true);
    run_until_epoch(c, 1, handover);
    break_link(c, 0, 1);
    set_view(c, 1, 0, false);
    run_until_epoch(c, 1, handover + 1);
    free(c->nodes[1].writing);
    c->nodes[1].writing = NULL;
    stop(c, 1);

    set_view(c, 2, 0, true);
    run_until_epoch(c, 2, handover);
    c->nodes[1].is_draining = true; /* so that node 3 remains the leader */
    start(c, 1);
    assert_int_equal(head_of(c, 1), handover);
    run_until_epoch(c, 2, handover + 2);
    close_cluster(c);
}

static void run_without_gossip(struct cluster *c, size_t steps)
{
    for (size_t step = 0; step < steps; step++) {
        step_without_gossip(c, step % c->count);
    }
}

static struct cluster *settled_cluster(size_t count)
{
    struct cluster *c = open_cluster(1, count, false);

    resume(c, 6);
    c->is_calm = true;
    run_without_gossip(c, 100);
    assert_int_equal(c->nodes[0].commit.decided.roster.voters_count, 3);
    return c;
}

TEST(voter_that_answered_with_an_empty_disk_is_asked_again_with_its_own)
{
    struct cluster *c = settled_cluster(3);
    uint64_t head = head_of(c, 0);
    struct stored_file disk;

    stop(c, 2);
    set_view(c, 0, 2, false);
    stop(c, 1);
    disk = c->nodes[1].stored;
    c->nodes[1].stored = (struct stored_file){.data = NULL};
    start(c, 1);
    want(c, 0);
    run_without_gossip(c, 500);
    assert_int_equal(head_of(c, 0), head);

    wipe(c, 1);
    c->nodes[1].stored = disk;
    start(c, 1);
    run_until_epoch(c, 0, head + 1);
    close_cluster(c);
}

/* Node 1 alone has accepted a list with node 4 in place of node 3. Completing that value would give
 * nodes 1 and 4 a majority in a history that nodes 2 and 3 can continue as well. */
TEST(forced_recovery_founds_a_history_despite_an_accepted_list)
{
    struct cluster *c = settled_cluster(4);
    const struct commit *leader = &c->nodes[0].commit;
    uint64_t history = leader->decided.roster.history;
    uint64_t head = head_of(c, 0);

    stop(c, 2);
    set_view(c, 0, 2, false);
    for (size_t step = 0; leader->lead.phase != COMMIT_PHASE_ACCEPTING; step++) {
        assert_true(step < CALM_STEPS);
        step_without_gossip(c, step % c->count);
    }
    stop(c, 1);
    set_view(c, 0, 1, false);
    run_without_gossip(c, 100);
    assert_int_equal(leader->acceptor.accepted.decoded.epoch, head + 1);

    recover(c, 0);
    run_until_epoch(c, 0, head + 1);
    assert_int_equal(leader->decided.roster.former_history, history);
    close_cluster(c);
}

/* With `expect` = 1, the old rule lets each node decide alone, as it does without a keeper. */
TEST(histories_that_share_all_their_cuts_become_one)
{
    struct cluster *c = open_cluster(1, 2, true);
    uint64_t histories[2];

    c->expect = 1;
    resume(c, 6);
    assert_int_not_equal(c->nodes[0].commit.decided.cut_epoch, 0);
    c->is_calm = true;
    run_without_gossip(c, 100);
    c->has_unknown_node = false;
    stop(c, 0);
    stop(c, 1);
    for (size_t at = 0; at < 2; at++) {
        start(c, at);
        commit_set_sinks(&c->nodes[at].commit, c->now_ms, NULL, 0);
        run_without_gossip(c, 100);
        histories[at] = c->nodes[at].commit.decided.roster.history;
        stop(c, at);
        c->epochs[at].history = 0; /* The other node does not hear of it. */
        c->decided_count = 0;
    }
    assert_int_not_equal(histories[0], histories[1]);
    resume(c, 3);
    assert_int_equal(
            c->nodes[0].commit.decided.roster.history, c->nodes[1].commit.decided.roster.history);
    close_cluster(c);
}
