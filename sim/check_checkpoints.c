/* Invariants 5 to 7 and 9 of sim/check.c: checkpoints, as nodes announce, ack and
 * record them. */
#include "sim/internal.h"

#include "base/macros.h"

enum {
    END_MS = 2000, /* The time that a checkpoint may take beyond its deadline. */
    LATE_US = 20000, /* The time by which a turn may begin after its timer is due. */
    HISTORY_CHECKED = 4, /* How many of the latest history entries are checked. */
};

/* --- attempts ----------------------------------------------------------------------- */

/* Returns NULL if the checkpoint has not been seen yet. */
static struct world_attempt *find_attempt(const struct world *w, uint64_t checkpoint)
{
    for (size_t i = w->attempts_count; i > 0; i--) {
        if (w->attempts[i - 1].checkpoint == checkpoint) {
            return &w->attempts[i - 1];
        }
    }
    return NULL;
}

/* Returns the attempt with this id, adding it if it is new. The id is derived from the leader, its
 * generation and the epoch. */
static struct world_attempt *find_or_add(
        struct world *w, uint64_t checkpoint, uint64_t leader, uint64_t epoch)
{
    struct world_attempt *a = find_attempt(w, checkpoint);

    if (a == NULL) {
        a = ARRAY_PUSH(w->attempts, w->attempts_count);
        *a = (struct world_attempt){.checkpoint = checkpoint, .leader = leader, .epoch = epoch};
    }
    return a;
}

/* Checks that every listed member except the leader has acked a committed attempt. */
static void check_quorum(struct world *w, const struct world_attempt *a)
{
    for (size_t i = 0; i < a->members_count; i++) {
        const struct world_listed *m = &a->members[i];

        if (m->id != a->leader && !m->has_acked) {
            world_fail(w, 0,
                    "epoch %" PRIu64 " of leader %" PRIu64 " is committed without node %" PRIu64,
                    a->epoch, a->leader, m->id);
        }
    }
}

static void on_prepare(
        struct world *w, const struct world_node *n, const struct control_announcement *p)
{
    struct world_attempt *a = find_or_add(w, p->checkpoint_id, p->leader, p->epoch);

    if (a->number != 0 && a->number != p->attempt) {
        world_fail(w, n->number,
                "announces epoch %" PRIu64 " of leader %" PRIu64 " with two contents", a->epoch,
                a->leader);
    }
    if (a->number != 0) {
        return;
    }
    a->number = p->attempt;
    a->members_count = p->members_count;
    a->members = xcalloc(p->members_count + 1, sizeof(a->members[0]));
    for (size_t i = 0; i < p->members_count; i++) {
        a->members[i].id = p->members[i];
        a->members[i].generation = p->generations[i];
    }
    world_trace(w, n->number, "prepares epoch %" PRIu64 " (%" PRIx64 ")", a->epoch, a->checkpoint);
    if (a->outcome == SHUFFLE_OUTCOME_COMMITTED) {
        check_quorum(w, a);
    }
}

/* --- outcomes ------------------------------------------------------------------------ */

/* With `expect` and durable disks, an epoch is committed once in the whole cluster. */
static void check_epoch_is_unique(const struct world *w, const struct world_attempt *a)
{
    bool is_expected = false;
    bool was_lost = !w->options.has_disk;

    for (uint64_t id = 1; id <= w->options.nodes; id++) {
        const struct world_node *n = w->nodes[id];

        was_lost = was_lost || n->store.was_lost;
        is_expected = is_expected || (n->is_up && n->core.options.checkpoint.expect > 0);
    }
    for (size_t i = 0; is_expected && !was_lost && i < w->attempts_count; i++) {
        const struct world_attempt *other = &w->attempts[i];

        if (other != a && other->epoch == a->epoch && other->outcome == SHUFFLE_OUTCOME_COMMITTED) {
            world_fail(w, 0,
                    "epoch %" PRIu64 " is committed by leader %" PRIu64 " and by leader %" PRIu64,
                    a->epoch, other->leader, a->leader);
        }
    }
}

static void on_commit(struct world *w, const struct world_attempt *a)
{
    w->commits++;
    w->committed_epoch = MAX(w->committed_epoch, a->epoch);
    check_quorum(w, a);
    check_epoch_is_unique(w, a);
    for (size_t i = 0; i < w->programs_count; i++) {
        world_check_cut(w, w->programs[i], a->checkpoint);
    }
}

/* Checks an outcome, which was seen in `where` on `node`. A leader without other members
 * announces only the outcome. Otherwise Prepare is published, and therefore seen here, before
 * any outcome. */
static void on_outcome(struct world *w, struct world_attempt *a, enum shuffle_outcome_code outcome,
        const char *where, uint64_t node)
{
    bool is_commit = outcome == SHUFFLE_OUTCOME_COMMITTED;
    const char *name = is_commit ? "committed" : "aborted";

    if (outcome == SHUFFLE_OUTCOME_UNKNOWN || a->outcome == outcome) {
        return;
    }
    if (a->outcome != 0 || (is_commit && a->number == 0 && node != world_number_of(w, a->leader))) {
        world_fail(w, 0,
                "epoch %" PRIu64 " of leader %" PRIu64
                " has two outcomes, or no Prepare: %s of node %" PRIu64 " says %s",
                a->epoch, a->leader, where, node, name);
    }
    a->outcome = outcome;
    world_trace(w, 0, "epoch %" PRIu64 " of leader %" PRIu64 " is %s", a->epoch, a->leader, name);
    if (is_commit) {
        on_commit(w, a);
    }
}

/* Returns true if some sink of the source's stage has had no mark of the checkpoint. */
static bool has_unmarked_sink(
        const struct world *w, const struct world_program *source, uint64_t checkpoint)
{
    for (size_t i = 0; i < w->programs_count; i++) {
        const struct world_program *sink = w->programs[i];

        if (sink->role == WORLD_SINK && strcmp(sink->stage, source->stage) == 0 &&
                world_mark_of(sink, checkpoint) == NULL) {
            return true;
        }
    }
    return false;
}

void world_check_outcome(
        struct world *w, const struct world_program *c, const struct shuffle_wire_outcome *outcome)
{
    struct world_attempt *a = w->shares_ids ? NULL : find_attempt(w, outcome->cut_id);

    /* A source is also told of an abort if the checkpoint was committed without one of its sinks. */
    if (c->role == WORLD_SOURCE && outcome->code == SHUFFLE_OUTCOME_ABORTED &&
            has_unmarked_sink(w, c, outcome->cut_id)) {
        return;
    }
    if (a != NULL) {
        on_outcome(w, a, (enum shuffle_outcome_code)outcome->code, "a program", c->node);
    }
}

bool world_is_committed(const struct world *w, uint64_t checkpoint)
{
    const struct world_attempt *a = find_attempt(w, checkpoint);

    return a != NULL && a->outcome == SHUFFLE_OUTCOME_COMMITTED;
}

/* --- acks ---------------------------------------------------------------------------- */

/* Checks that a node acks each epoch once, in ascending order. With a data directory, that must
 * also hold across generations. */
static void check_epoch(
        struct world *w, struct world_node *n, uint64_t generation, const struct control_ack *ack)
{
    const struct world_acked *past = &n->acked;
    bool has_disk = w->options.has_disk && n->core.options.checkpoint.has_disk;
    bool remembers = past->generation == generation || (past->is_stored && has_disk);

    if (remembers && past->epoch >= ack->epoch) {
        world_fail(w, n->number,
                "acks epoch %" PRIu64 " for %" PRIx64 ", after epoch %" PRIu64 " for %" PRIx64,
                ack->epoch, ack->checkpoint_id, past->epoch, past->checkpoint);
    }
    n->acked = (struct world_acked){.is_stored = has_disk,
            .generation = generation,
            .epoch = ack->epoch,
            .checkpoint = ack->checkpoint_id};
}

/* Returns true if the attempt's Prepare was never seen, because the leader aborted the attempt
 * and published the next Prepare within one call. */
static bool was_replaced(const struct world_attempt *a)
{
    return a != NULL && a->number == 0 && a->outcome == SHUFFLE_OUTCOME_ABORTED;
}

static void read_ack(struct world *w, struct world_node *n, struct bytes text)
{
    struct world_listed *me;
    struct world_attempt *a;
    struct control_ack ack;

    if (!control_read_ack(&w->control, text, &ack) || !ack.is_weft) {
        world_fail(w, n->number, "publishes a malformed ack: %.*s", (int)text.size,
                (const char *)text.data);
    }
    a = find_attempt(w, ack.checkpoint_id);
    if (was_replaced(a)) {
        return;
    }
    if (a == NULL || a->number == 0) {
        world_fail(w, n->number, "acks %" PRIx64 ", which has no Prepare", ack.checkpoint_id);
    }
    me = array_find_id(a->members, a->members_count, sizeof(a->members[0]), n->settings.id);
    if (!ack.ok || (me != NULL && me->has_acked)) {
        return;
    }
    /* The node may have raised its generation since it decided on the ack. */
    if (me == NULL || me->generation < n->first_generation ||
            me->generation > n->core.options.generation) {
        world_fail(w, n->number, "acks epoch %" PRIu64 ", which does not list its generation",
                ack.epoch);
    }
    check_epoch(w, n, me->generation, &ack);
    me->has_acked = true;
}

/* --- KV entries --- */

static void read_announcement(struct world *w, const struct world_node *n, struct bytes text)
{
    struct control_announcement a;

    if (!control_read_announcement(&w->control, text, &a) || !a.is_weft) {
        world_fail(w, n->number, "publishes a malformed announcement: %.*s", (int)text.size,
                (const char *)text.data);
    }
    if (a.phase == CHECKPOINT_PREPARE) {
        on_prepare(w, n, &a);
    } else {
        on_outcome(w, find_or_add(w, a.checkpoint_id, a.leader, a.epoch),
                a.phase == CHECKPOINT_COMMIT ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED,
                "an announcement", n->number);
    }
}

void world_check_key(struct world *w, struct world_node *n, const struct kv_entry *e)
{
    if (w->shares_ids || !kv_entry_is_visible(e)) {
        return;
    }
    if (bytes_equal_text(e->node.key, NODE_ANNOUNCEMENT_KEY)) {
        read_announcement(w, n, e->value);
    } else if (bytes_equal_text(e->node.key, NODE_ACK_KEY)) {
        read_ack(w, n, e->value);
    }
}

/* --- checkpoint histories --- */

static void check_deadline(
        struct world *w, const struct world_node *n, const struct checkpoint_entry *e)
{
    uint64_t began_us = e->prepared_us - n->clock_us;
    uint64_t from_us = MAX(began_us, n->resumed_us);
    uint64_t most_us = (n->core.options.checkpoint.align_timeout_ms + END_MS) * 1000;

    if (w->now_us > from_us + most_us + LATE_US) {
        world_fail(w, 0,
                "epoch %" PRIu64 " of leader %" PRIu64 " has not ended at node %" PRIu64
                " in %" PRIu64 " ms",
                e->epoch, e->leader, n->number, (w->now_us - began_us) / 1000);
    }
}

void world_check_checkpoints(struct world *w, struct world_node *n)
{
    const struct checkpoint_history *l = &n->core.checkpoint.history;

    if (w->shares_ids) {
        return;
    }
    for (size_t age = 0; age < HISTORY_CHECKED && age < l->count; age++) {
        const struct checkpoint_entry *e = checkpoint_history_at(l, age);

        if (e->is_running) {
            check_deadline(w, n, e);
        } else {
            on_outcome(w, find_or_add(w, e->checkpoint_id, e->leader, e->epoch), e->outcome,
                    "the ledger", n->number);
        }
    }
}
