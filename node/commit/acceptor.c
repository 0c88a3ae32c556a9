/* Paxos acceptor: answers ELECT, PREPARE and ACCEPT when its state is on disk. */
#include "node/commit/internal.h"

#include "node/commit/stages.h"

enum {
    STORE_RETRY_MS = 1000,
    REPORTED_MS = 3000, /* that the leader's list of waiting stages is valid */
};

/* --- the disk --- */

void commit_store_state(struct commit *c, uint64_t now_ms)
{
    if (c->is_storing || !c->has_changed || now_ms < c->store_ms) {
        return;
    }
    if (!commit_write_state(c, CONTROL_STATE, 0, "")) {
        commit_emit(c, (struct commit_action){.type = COMMIT_LOG,
                               .text = "the placements of all stages and the names of their "
                                       "sources exceed the limit of 1 MiB"});
        c->is_disk_failing = true;
        c->store_ms = now_ms + STORE_RETRY_MS;
        return;
    }
    c->is_storing = true;
    c->store_begun_ms = now_ms;
    c->has_changed = false;
    c->stored_to = c->answer_to;
    c->stored = c->answer;
    c->answer_to = 0;
    commit_emit(c, (struct commit_action){.type = COMMIT_STORE, .text = c->text});
}

/* Sends PROMISE, WRITTEN or ACCEPTED when the present state is on disk. A later answer
 * replaces an earlier one, which belongs to a lower term or an earlier step. */
static void answer_when_stored(
        struct commit *c, uint64_t now_ms, uint64_t to, enum control_step answer)
{
    c->answer_to = to;
    c->answer = answer;
    c->has_changed = true;
    commit_store_state(c, now_ms);
}

static void send_written(struct commit *c)
{
    const struct control_commit written = {.step = CONTROL_WRITTEN,
            .round = c->promised.round,
            .by = c->promised.leader,
            .epoch = c->epoch,
            .attempt = c->attempt,
            .difference = c->difference,
            .names = c->counted.items,
            .names_count = c->counted.count};

    if (c->cut != 0 && c->is_written) {
        c->sign_ms = UINT64_MAX;
        commit_send(c, c->cut_by, &written);
    }
}

void commit_send_blocked(struct commit *c, uint64_t to)
{
    const struct shuffle_member *self = commit_self(c);
    struct shuffle_waits waits = {.items = NULL};
    struct control_commit blocked = {.step = CONTROL_BLOCKED,
            .round = c->promised.round,
            .by = c->promised.leader,
            .epoch = commit_log_head(&c->log),
            .attempt = c->cut == 0 ? 0 : c->attempt};

    shuffle_waits_set(&waits, c->blocked.items, c->blocked.count);
    for (size_t i = 0; c->is_disk_failing && i < self->sinks_count; i++) {
        shuffle_waits_add(&waits, self->sinks[i].stage,
                "waiting for node %" PRIu64
                ", which cannot write to its node.data_dir; check that disk",
                self->id);
    }
    commit_stages_trim(c, &waits);
    blocked.without = waits.items;
    blocked.without_count = waits.count;
    commit_send(c, to, &blocked);
    shuffle_waits_clear(&waits);
}

static void answer_step(struct commit *c, uint64_t to, enum control_step step)
{
    const struct control_commit accepted = {.step = CONTROL_ACCEPTED,
            .round = c->accepted.term.round,
            .by = c->accepted.term.leader,
            .epoch = c->accepted.epoch,
            .disk = commit_self(c)->epochs.disk};

    if (to != c->promised.leader) {
        return; /* another leader has a higher term now */
    }
    if (step == CONTROL_PROMISE) {
        commit_send_state(c, to, step, 0, "");
    } else if (step == CONTROL_WRITTEN) {
        send_written(c);
    } else if (c->accepted.text != NULL) {
        commit_send(c, to, &accepted);
    }
}

void commit_stored(struct commit *c, uint64_t now_ms, const char *error)
{
    assert(c->is_storing);
    c->is_storing = false;
    c->is_disk_failing = error != NULL;
    if (error == NULL) {
        /* If a later answer waits, the state that this one reports is not on disk. */
        if (c->stored_to != 0 && c->answer_to == 0) {
            answer_step(c, c->stored_to, c->stored);
        }
    } else {
        commit_emit(c, (struct commit_action){.type = COMMIT_LOG, .text = error});
        c->store_ms = now_ms + STORE_RETRY_MS;
        c->has_changed = true;
        if (c->answer_to == 0) {
            c->answer_to = c->stored_to;
            c->answer = c->stored;
        }
    }
    c->stored_to = 0;
    commit_tick(c, now_ms);
}

/* --- messages of leaders --- */

void commit_send_refusal(struct commit *c, uint64_t to, uint64_t attempt)
{
    commit_send_state(c, to, CONTROL_REFUSE, attempt, "");
}

/* Returns whether the value continues this node's state. Otherwise the node answers with its state,
 * so that whichever side knows less can catch up. */
static bool continues_state(const struct commit *c, const struct control_commit *value)
{
    return value->epoch == commit_log_head(&c->log) + 1 &&
           commit_history_of_proposer(value) == c->roster.history;
}

static bool is_next(const struct commit *c, const struct control_commit *r)
{
    return commit_compare_terms(commit_term_of(r), c->promised) >= 0 && continues_state(c, r);
}

/* A node with a history promises only to leaders of that history. Leaders of earlier releases name
 * none, and learn from the refusal that they can no longer decide. */
static void on_elect(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (commit_compare_terms(commit_term_of(r), c->promised) < 0 ||
            (c->roster.history != 0 && r->history != c->roster.history)) {
        commit_send_refusal(c, from, 0);
        return;
    }
    c->promised = commit_term_of(r);
    answer_when_stored(c, now_ms, from, CONTROL_PROMISE);
}

/* Returns whether the cut includes a placed stage that has a sink on this node. */
static bool has_sinks(const struct commit *c, const struct control_commit *r)
{
    const struct shuffle_member *self = commit_self(c);

    for (size_t i = 0; i < self->sinks_count; i++) {
        if (!commit_leaves_out(r, self->sinks[i].stage) &&
                commit_find_place(c, self->sinks[i].stage) != NULL) {
            return true;
        }
    }
    return false;
}

static void on_prepare(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    uint64_t cut = commit_cut_number(r->leader, r->generation, r->attempt);

    if (!is_next(c, r)) {
        commit_send_refusal(c, from, r->attempt);
        return;
    }
    if (c->cut == cut) {
        if (!c->has_changed && !c->is_storing) {
            send_written(c); /* the first one may be lost */
        }
        return;
    }
    c->promised = commit_term_of(r);
    /* its leader has given it up */
    commit_cancel_cut(c, SHUFFLE_OUTCOME_ABORTED);
    c->cut = cut;
    c->is_written = false;
    c->epoch = r->epoch;
    c->attempt = r->attempt;
    c->cut_by = from;
    c->has_sinks = has_sinks(c, r);
    c->is_split = r->wait_ms != 0;
    c->sign_ms = c->is_split ? now_ms + COMMIT_SIGN_MS : UINT64_MAX;
    commit_emit(c, (struct commit_action){.type = COMMIT_CUT, .record = r});
}

/* WRITTEN waits until the log is stored: a restarted node without the latest epochs would
 * not know which nodes to ask for the outcome of its files. */
void commit_written(struct commit *c, uint64_t now_ms, uint64_t cut, uint64_t difference,
        const struct shuffle_names *names)
{
    if (cut == 0 || cut != c->cut) {
        return;
    }
    c->is_written = true;
    c->difference = difference;
    commit_names_count(c, names);
    if (c->has_sinks && (c->has_changed || c->is_storing)) {
        answer_when_stored(c, now_ms, c->cut_by, CONTROL_WRITTEN);
    } else {
        send_written(c);
    }
    commit_tick(c, now_ms);
}

void commit_not_written(
        struct commit *c, uint64_t now_ms, uint64_t cut, const struct shuffle_waits *blocked)
{
    if (cut == 0 || cut != c->cut) {
        return;
    }
    c->sign_ms = UINT64_MAX;
    if (c->is_split) {
        commit_blocked(c, now_ms, blocked);
    } else {
        commit_send_state(
                c, c->cut_by, CONTROL_REFUSE, c->attempt, "a stage is not ready to commit");
        commit_tick(c, now_ms);
    }
}

void commit_blocked(struct commit *c, uint64_t now_ms, const struct shuffle_waits *blocked)
{
    uint64_t leader = c->cut != 0 ? c->cut_by : commit_leader(c);
    const struct shuffle_member_entry *entry = commit_find_node(c, leader);

    shuffle_waits_set(&c->blocked, blocked->items, blocked->count);
    if (entry != NULL && entry->facts.epochs.is_known) {
        commit_send_blocked(c, leader);
    }
    commit_tick(c, now_ms);
}

static void on_accept(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (!is_next(c, r) || !commit_copy_value(c, &c->accepted, r)) {
        commit_send_refusal(c, from, r->attempt);
        return;
    }
    c->promised = commit_term_of(r);
    answer_when_stored(c, now_ms, from, CONTROL_ACCEPTED);
}

static void on_decided(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    bool is_newer = r->epoch > commit_log_head(&c->log);

    if (is_newer && commit_history_of_proposer(r) == c->roster.history &&
            commit_compare_terms(commit_term_of(r), c->lead.term) != 0) {
        commit_lead_superseded(c, r->round);
    }
    if (continues_state(c, r)) {
        commit_apply(c, now_ms, r);
    } else if (is_newer) {
        commit_send_refusal(c, from, 0);
    }
}

static void on_cancel(struct commit *c, const struct control_commit *r)
{
    if (c->cut == commit_cut_number(r->leader, r->generation, r->attempt)) {
        commit_cancel_cut(c, SHUFFLE_OUTCOME_ABORTED);
    }
}

/* Another node's state may have more epochs: then that node follows another leader. */
static void on_member_state(struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    if (r->history == c->roster.history && r->epoch > commit_log_head(&c->log)) {
        commit_lead_superseded(c, r->round);
    }
    commit_catch_up(c, now_ms, r);
}

/* BLOCKED of the leader lists the stages that wait; that of a member, those it cannot cut. */
static void on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (commit_leader(c) == c->options.id) {
        commit_lead_receive(c, now_ms, from, r);
    } else {
        shuffle_waits_set(&c->reported, r->without, r->without_count);
        c->reported_until_ms = now_ms + REPORTED_MS;
        commit_set_members(c, r);
    }
}

bool commit_receive(struct commit *c, uint64_t now_ms, uint64_t from, struct control_memory *memory,
        struct bytes text)
{
    struct control_commit r;

    if (!control_read_commit(memory, text, &r)) {
        return false;
    }
    if (!c->options.has_disk) {
        return true;
    }
    if (from == commit_leader(c)) {
        c->unanswered_ms = 0;
    }
    switch (r.step) {
    case CONTROL_ELECT:
        on_elect(c, now_ms, from, &r);
        break;
    case CONTROL_PREPARE_CUT:
        on_prepare(c, now_ms, from, &r);
        break;
    case CONTROL_ACCEPT:
        on_accept(c, now_ms, from, &r);
        break;
    case CONTROL_DECIDED:
        on_decided(c, now_ms, from, &r);
        break;
    case CONTROL_CANCEL:
        on_cancel(c, &r);
        break;
    case CONTROL_STATE:
        on_member_state(c, now_ms, &r);
        break;
    case CONTROL_BLOCKED:
        on_blocked(c, now_ms, from, &r);
        break;
    case CONTROL_PROMISE:
    case CONTROL_WRITTEN:
    case CONTROL_ACCEPTED:
    case CONTROL_REFUSE:
    case CONTROL_WANT:
        commit_lead_receive(c, now_ms, from, &r);
        break;
    }
    commit_tick(c, now_ms);
    return true;
}
