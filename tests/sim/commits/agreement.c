#include "tests/sim/commits/agreement.h"

#include "commit/acceptor/disk.h"

void agreement_init(struct agreement *a)
{
    *a = (struct agreement){.terms = NULL};
}

void agreement_close(struct agreement *a)
{
    for (size_t i = 0; i <= AGREEMENT_NODES_MAX; i++) {
        commit_journal_reader_close(&a->nodes[i].journal);
    }
    free(a->terms);
    free(a->proposals);
    control_memory_close(&a->state_memory);
    control_memory_close(&a->value_memory);
}

/* --- terms and votes --- */

static bool is_same_term(struct epoch_term a, struct epoch_term b)
{
    return a.round == b.round && a.leader == b.leader;
}

static bool is_same_roster(const struct commit_roster *a, const struct commit_roster *b)
{
    return a->history == b->history && a->epoch == b->epoch && commit_roster_has_same_voters(a, b);
}

/* Adds the term if it is new. The result is valid until the next call. */
static struct agreement_term *term_of(struct agreement *a, struct epoch_term id)
{
    for (size_t i = a->terms_count; i > 0; i--) {
        if (is_same_term(a->terms[i - 1].id, id)) {
            return &a->terms[i - 1];
        }
    }
    a->terms = array_grow(a->terms, a->terms_count, sizeof(a->terms[0]));
    a->terms[a->terms_count] = (struct agreement_term){.id = id};
    return &a->terms[a->terms_count++];
}

/* Before there is a history, any nodes count, and more than half of `expect` are needed. */
static bool is_majority(const struct world *w, const struct commit_roster *roster,
        const struct agreement_votes *votes)
{
    size_t needed = roster->history == 0 ? w->options.node_template->checkpoint.expect
                                         : roster->voters_count;
    size_t count = 0;

    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (votes->disks[i] != 0 &&
                (roster->history == 0 || commit_roster_has_voter(roster, w->nodes[i]->settings.id,
                                                 votes->disks[i]))) {
            count++;
        }
    }
    return 2 * count > needed;
}

/* --- proposals --- */

static void check_proposal(struct agreement *a, const struct world *w,
        const struct agreement_proposal *p, bool has_cut)
{
    const struct agreement_term *term = term_of(a, p->term);

    for (size_t i = 0; i < a->proposals_count; i++) {
        const struct agreement_proposal *other = &a->proposals[i];

        if (!is_same_term(other->term, p->term)) {
            continue;
        }
        if (other->epoch == p->epoch) {
            world_fail(w, p->term.leader, "proposes two values for epoch %" PRIu64 " in one term",
                    p->epoch);
        }
        if (!is_same_roster(&other->before, &p->before)) {
            world_fail(w, p->term.leader,
                    "proposes epoch %" PRIu64 " in a term that began with another roster",
                    p->epoch);
        }
    }
    if (!term->is_forced && !is_majority(w, &p->before, &term->promises)) {
        world_fail(w, p->term.leader,
                "proposes epoch %" PRIu64 " without the promises of a majority", p->epoch);
    }
    if (has_cut && !is_same_roster(&p->before, &p->after)) {
        world_fail(
                w, p->term.leader, "changes the roster with the cut of epoch %" PRIu64, p->epoch);
    }
}

/* Checks and adds the proposal if it is new. `text` is an ACCEPT record, and `before` is the roster
 * of the node that holds it. The result is valid until the next call. */
static struct agreement_proposal *note_proposal(struct agreement *a, const struct world *w,
        struct bytes text, const struct commit_roster *before)
{
    struct agreement_proposal p = {.before = *before};
    struct epoch_message msg;
    const struct epoch_value *value = &msg.accept;

    if (!epoch_message_read(&a->value_memory, text, &msg) || msg.kind != EPOCH_ACCEPT) {
        world_fail(w, 0, "a proposed value cannot be read");
    }
    p.term = value->term;
    p.epoch = value->epoch;
    p.cut = commit_cut_id(value->proposer, value->generation, value->attempt);
    commit_roster_read(&p.after, &value->roster);
    for (size_t i = a->proposals_count; i > 0; i--) {
        struct agreement_proposal *known = &a->proposals[i - 1];

        if (known->cut == p.cut && is_same_term(known->term, p.term)) {
            return known;
        }
    }
    check_proposal(a, w, &p, value->has_cut);
    a->proposals = array_grow(a->proposals, a->proposals_count, sizeof(p));
    a->proposals[a->proposals_count] = p;
    return &a->proposals[a->proposals_count++];
}

static void note_votes(struct agreement *a, const struct world *w, uint64_t node,
        struct epoch_term promised, struct bytes accepted)
{
    const struct agreement_node *seen = &a->nodes[node];

    term_of(a, promised)->promises.disks[node] = seen->stored_disk;
    if (accepted.size > 0) {
        note_proposal(a, w, accepted, &seen->stored_roster)->acceptances.disks[node] =
                seen->stored_disk;
    }
}

static void read_snapshot(struct agreement *a, const struct world *w, const struct world_node *n)
{
    struct agreement_node *seen = &a->nodes[n->number];
    struct epoch_message msg;

    commit_journal_reader_close(&seen->journal);
    if (!commit_journal_reader_init(
                &seen->journal, bytes_of(n->store.commits, n->store.commits_size)) ||
            !epoch_message_read(
                    &a->state_memory, commit_disk_state_in(seen->journal.snapshot), &msg) ||
            msg.kind != EPOCH_STATE) {
        world_fail(w, n->number, "has stored a state that cannot be read");
    }
    seen->stored_disk = msg.state.disk;
    commit_roster_read(&seen->stored_roster, &msg.state.roster);
    note_votes(a, w, n->number, msg.state.promised, msg.state.accepted);
}

static void read_new_entries(struct agreement *a, const struct world *w, uint64_t node)
{
    struct commit_journal_reader *journal = &a->nodes[node].journal;
    enum commit_journal_item item;
    struct epoch_message msg;

    while ((item = commit_journal_read(journal)) != COMMIT_JOURNAL_END) {
        if (item == COMMIT_JOURNAL_ACCEPTOR) {
            note_votes(a, w, node, journal->acceptor.promised, journal->acceptor.accepted);
        } else if (item == COMMIT_JOURNAL_DECIDED &&
                   epoch_message_read(&a->state_memory, journal->value, &msg)) {
            commit_roster_read(&a->nodes[node].stored_roster, &msg.accept.roster);
        } else {
            world_fail(w, node, "has stored an entry that cannot be read");
        }
    }
}

/* A write can still reach the disk of a node that has crashed, so all disks are examined. */
static void read_disks(struct agreement *a, const struct world *w)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct world_store *store = &w->nodes[i]->store;
        struct agreement_node *seen = &a->nodes[i];

        if (store->commits == NULL ||
                (store->commits_files == seen->files && store->commits_writes == seen->writes)) {
            continue;
        }
        if (store->commits_files != seen->files) {
            read_snapshot(a, w, w->nodes[i]);
        }
        read_new_entries(a, w, i);
        seen->files = store->commits_files;
        seen->writes = store->commits_writes;
    }
}

static void check_leader(struct agreement *a, const struct world *w, const struct world_node *n)
{
    const struct commit_lead *lead = &n->core.commit.lead;
    struct agreement_node *seen = &a->nodes[n->number];

    if (lead->is_forced) {
        if (!a->allows_force) {
            world_fail(w, n->number, "forces a recovery without a request");
        }
        term_of(a, lead->term)->is_forced = true;
    }
    if (lead->phase == COMMIT_PHASE_ACCEPTING &&
            (!is_same_term(seen->term, lead->term) ||
                    seen->proposed_epoch != lead->value.decoded.epoch)) {
        seen->term = lead->term;
        seen->proposed_epoch = lead->value.decoded.epoch;
        (void)note_proposal(a, w, bytes_text(lead->value.text), &n->core.commit.decided.roster);
    }
}

/* --- decisions --- */

static void check_only_value(struct agreement *a, const struct world *w, uint64_t node,
        const struct agreement_proposal *p)
{
    if (a->allows_histories && (p->before.history == 0 || term_of(a, p->term)->is_forced)) {
        return;
    }
    for (size_t i = 0; i < a->proposals_count; i++) {
        const struct agreement_proposal *other = &a->proposals[i];

        if (other->is_decided && other->epoch == p->epoch &&
                other->before.history == p->before.history) {
            world_fail(w, node, "decides a second value for epoch %" PRIu64, p->epoch);
        }
    }
}

/* Returns the proposal that justifies this entry of a node's log. */
static const struct agreement_proposal *note_decision(
        struct agreement *a, const struct world *w, uint64_t node, uint64_t epoch, uint64_t cut)
{
    struct agreement_proposal *chosen = NULL;

    for (size_t i = a->proposals_count; i > 0; i--) {
        struct agreement_proposal *p = &a->proposals[i - 1];

        if (p->cut != cut || p->epoch != epoch) {
            continue;
        }
        if (p->is_decided) {
            return p;
        }
        if (is_majority(w, &p->before, &p->acceptances) || term_of(a, p->term)->is_forced) {
            chosen = p;
        }
    }
    if (chosen == NULL) {
        world_fail(w, node, "decides epoch %" PRIu64 ", which no majority has stored", epoch);
    }
    check_only_value(a, w, node, chosen);
    chosen->is_decided = true;
    a->roster = chosen->after;
    a->epoch = epoch;
    return chosen;
}

static uint64_t latest_cut(const struct commit_log *log)
{
    const struct commit_range *r = &log->ranges[log->count - 1];

    return commit_cut_id(r->leader, r->generation, r->attempt + (r->last - r->first));
}

/* A node may give up its log only together with its disk id. */
static void check_log(struct agreement *a, const struct world *w, const struct world_node *n)
{
    const struct commit *c = &n->core.commit;
    struct agreement_node *seen = &a->nodes[n->number];
    uint64_t head = commit_head(c);
    uint64_t disk = commit_self(c)->epochs->disk;
    bool is_same_log = seen->life == n->life && seen->disk == disk;

    if (is_same_log && head == seen->epoch) {
        return;
    }
    if (is_same_log && seen->epoch > 0 &&
            (head < seen->epoch || commit_log_find(&c->decided.log, seen->epoch, seen->cut) ==
                                           SHUFFLE_OUTCOME_ABORTED)) {
        world_fail(w, n->number, "has revoked epoch %" PRIu64, seen->epoch);
    }
    seen->life = n->life;
    seen->disk = disk;
    seen->epoch = head;
    if (head == 0) {
        return;
    }
    seen->cut = latest_cut(&c->decided.log);
    if (!is_same_roster(
                &c->decided.roster, &note_decision(a, w, n->number, head, seen->cut)->after)) {
        world_fail(w, n->number, "has another roster than epoch %" PRIu64 " has decided", head);
    }
}

void agreement_check_node(struct agreement *a, struct world *w, const struct world_node *n)
{
    read_disks(a, w);
    if (!n->core.commit.options.has_disk) {
        assert(commit_head(&n->core.commit) == 0);
        return;
    }
    check_log(a, w, n);
    check_leader(a, w, n);
}

void agreement_print(struct world *w)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct commit *c = &w->nodes[i]->core.commit;

        if (!w->nodes[i]->is_up) {
            continue;
        }
        (void)fprintf(w->options.out,
                "node %" PRIu64 " is at epoch %" PRIu64 " of history %" PRIx64
                ", in leader state %d; voters since epoch %" PRIu64 ":",
                i, commit_head(c), c->decided.roster.history, (int)c->lead.phase,
                c->decided.roster.epoch);
        for (size_t k = 0; k < c->decided.roster.voters_count; k++) {
            const struct control_node *voter = &c->decided.roster.voters[k];

            (void)fprintf(w->options.out, " %" PRIu64 "%s", voter->id,
                    commit_voter_is_present(c, voter) ? "" : " (absent)");
        }
        (void)fputc('\n', w->options.out);
    }
    world_print_nodes(w);
}

/* --- departures --- */

/* The remaining nodes need a majority of the latest voters, and also of the latest voters that they
 * have stored, because a crash would set them back to those. Draining nodes still vote, and are
 * checked again when they exit. */
void agreement_check_departure(const struct agreement *a, struct world *w, uint64_t node)
{
    struct agreement_votes running = {{0}};
    struct commit_roster stored = {.epoch = 0};
    bool has_active = false;

    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct node *n = world_node(w, i);
        const struct commit_roster *own = &a->nodes[i].stored_roster;

        if (n == NULL || !n->commit.options.has_disk) {
            continue;
        }
        running.disks[i] = commit_self(&n->commit)->epochs->disk;
        has_active |= !n->is_stopping;
        if (own->history == a->roster.history && own->epoch > stored.epoch) {
            stored = *own;
        }
    }
    if (a->checks_departures && has_active &&
            !(is_majority(w, &a->roster, &running) && is_majority(w, &stored, &running))) {
        world_fail(w, node, "has left, and the voters have lost their majority");
    }
}
