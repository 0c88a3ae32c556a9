/* What the nodes of harness.h send, publish, cut and store. */
#pragma once

#include "tests/unit/node/checkpoint/facts.h"

static inline size_t h_index(const struct harness *h, uint64_t id)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        if (h->nodes[i]->id == id) {
            return i;
        }
    }
    return H_NODES_MAX;
}

static inline void h_send(
        struct harness *h, size_t from, const struct checkpoint_action *action)
{
    size_t to = h_index(h, action->peer);
    struct h_message m = {.type = H_CONTROL,
            .from = from,
            .to = to,
            .from_id = h->nodes[from]->id,
            .kind = action->kind};
    unsigned copies = h_chance(h, h->repeat) ? 2 : 1;

    h->nodes[from]->sent++;
    (void)snprintf(h->nodes[from]->last_sent, H_TEXT_MAX, "%s", action->text);
    if (to == H_NODES_MAX || h->cut_off[from][to] || h_chance(h, h->lose)) {
        return;
    }
    if (!h->nodes[to]->is_up) {
        m.type = H_UNREACHABLE;
        m.to = from;
        m.to_run = h->nodes[from]->run;
        m.from_id = action->peer;
        m.due_us = h->now_us + H_REFUSE_US;
        h_push(h, m);
        return;
    }
    m.to_run = h->nodes[to]->run;
    for (unsigned i = 0; i < copies; i++) {
        m.due_us = h->now_us + H_FRAME_US + h->nodes[from]->slow_us;
        if (h->delay_us > 0) {
            m.due_us += prng_below(&h->prng, h->delay_us);
        }
        m.text = h_copy(action->text);
        h_push(h, m);
    }
}

static inline void h_begin_cut(
        struct harness *h, size_t i, const struct shuffle_cut_order *order)
{
    struct h_node *n = h->nodes[i];
    struct h_message m = {.type = H_EVENT,
            .from = i,
            .to = i,
            .to_run = n->run,
            .due_us = h->now_us + n->cut_us,
            .cut = order->checkpoint};

    n->cuts++;
    n->order = *order;
    n->order_weft = 0;
    n->order_rotate[0] = '\0';
    for (size_t k = 0; k < order->members_count; k++) {
        n->order_weft += order->members[k].speaks_weft ? 1 : 0;
    }
    for (size_t k = 0; k < order->rotate_count; k++) {
        (void)strncat(n->order_rotate, (const char *)order->rotate[k].data,
                order->rotate[k].size);
        (void)strcat(n->order_rotate, " ");
    }
    if (n->is_stuck) {
        return;
    }
    for (int event = SHUFFLE_CUT_MARKED; event <= SHUFFLE_CUT_WRITTEN;
            event++) {
        m.event = (enum shuffle_cut_event)event;
        if (n->cut_fails_with != NULL && event == SHUFFLE_CUT_WRITTEN) {
            m.event = SHUFFLE_CUT_FAILED;
        }
        h_push(h, m);
    }
}

static inline void h_end_cut(
        struct harness *h, size_t i, const struct shuffle_cut_outcome *outcome)
{
    struct h_node *n = h->nodes[i];

    switch (outcome->code) {
    case SHUFFLE_OUTCOME_COMMITTED:
        n->commits++;
        break;
    case SHUFFLE_OUTCOME_ABORTED:
        n->aborts++;
        break;
    case SHUFFLE_OUTCOME_UNKNOWN:
        n->unknowns++;
        break;
    }
    (void)snprintf(
            n->outcome_text, sizeof(n->outcome_text), "%s", outcome->text);
    n->places_count = outcome->places_count;
    n->placed_count = 0;
    if (outcome->places_count > 0) {
        const struct shuffle_wire_sinks *sinks = &outcome->places[0].sinks;

        n->placed_count = shuffle_wire_sinks_count(sinks);
        (void)snprintf(n->placed_stage, sizeof(n->placed_stage), "%.*s",
                (int)outcome->places[0].stage.size,
                (const char *)outcome->places[0].stage.data);
        for (size_t k = 0; k < n->placed_count && k < H_MEMBERS_MAX; k++) {
            n->placed_nodes[k] = shuffle_wire_sink_at(sinks, k).node;
        }
    }
    for (size_t age = 0; age < n->cp.history.count; age++) {
        const struct checkpoint_entry *e =
                checkpoint_history_at(&n->cp.history, age);

        if (e->epoch == outcome->epoch && !e->is_laminar &&
                e->checkpoint_id == outcome->checkpoint &&
                outcome->code != SHUFFLE_OUTCOME_UNKNOWN) {
            h_note_outcome(h, e->leader, e->generation, e->epoch,
                    outcome->code == SHUFFLE_OUTCOME_COMMITTED);
        }
    }
}

static inline void h_answer(struct harness *h, struct h_node *n,
        const struct checkpoint_action *action)
{
    struct h_answer *answer = &n->answers[n->answers_count++];

    assert_true(n->answers_count <= H_ANSWERS_MAX);
    *answer = (struct h_answer){.client = action->client,
            .is_refused = action->entry == NULL,
            .at_us = h->now_us};
    if (action->entry == NULL) {
        (void)snprintf(
                answer->reason, sizeof(answer->reason), "%s", action->text);
    } else {
        (void)snprintf(answer->reason, sizeof(answer->reason), "%.255s",
                action->entry->reason);
        answer->outcome = action->entry->outcome;
        answer->epoch = action->entry->epoch;
    }
}

static inline void h_publish(
        struct h_node *n, struct h_slot *slot, const char *text)
{
    if (strcmp(slot->text, text) != 0) {
        (void)snprintf(slot->text, sizeof(slot->text), "%s", text);
        slot->version = ++n->versions;
    }
}

static inline void h_store_decision(
        struct harness *h, size_t i, const struct checkpoint_decision *kept)
{
    struct h_node *n = h->nodes[i];

    n->stores++;
    if (n->store_fails_with == NULL) {
        assert_true(n->disk_count < H_FACTS_MAX / 16);
        n->disk[n->disk_count++] = *kept;
    }
    h_push(h, (struct h_message){.type = H_STORED,
                      .from = i,
                      .to = i,
                      .to_run = n->run,
                      .due_us = h->now_us + n->store_us});
}

static inline void h_write_reservation(
        struct harness *h, size_t i, uint64_t epoch)
{
    struct h_node *n = h->nodes[i];

    assert_true(n->options.has_disk);
    if (n->reserve_hangs) {
        return;
    }
    if (n->reserve_fails_with == NULL && epoch > n->reserved) {
        n->reserved = epoch;
    }
    n->reservations++;
    h_push(h, (struct h_message){.type = H_RESERVED,
                      .from = i,
                      .to = i,
                      .to_run = n->run,
                      .due_us = h->now_us + n->reserve_us});
}

static inline void h_rejoin(struct harness *h, size_t i)
{
    struct h_node *n = h->nodes[i];

    n->rejoined++;
    n->generation++;
    checkpoint_generation(&n->cp, h->now_us, n->generation);
}

static inline void h_perform(
        struct harness *h, size_t i, const struct checkpoint_action *action)
{
    struct h_node *n = h->nodes[i];

    switch (action->type) {
    case CHECKPOINT_PUBLISH:
        h_note_announcement(h, n, action->text);
        h_publish(n, &n->barrier, action->text);
        break;
    case CHECKPOINT_PUBLISH_ACK:
        if (action->text[0] != '\0') {
            h_note_ack(h, n, action->text);
        }
        h_publish(n, &n->ack, action->text);
        break;
    case CHECKPOINT_CONTROL:
        h_send(h, i, action);
        break;
    case CHECKPOINT_CUT:
        h_begin_cut(h, i, &action->order);
        break;
    case CHECKPOINT_OUTCOME:
        h_end_cut(h, i, &action->outcome);
        break;
    case CHECKPOINT_STORE_DECISION:
        h_store_decision(h, i, &action->decision);
        break;
    case CHECKPOINT_RESERVE_EPOCHS:
        h_write_reservation(h, i, action->epoch);
        break;
    case CHECKPOINT_ANSWER:
        h_answer(h, n, action);
        break;
    case CHECKPOINT_SUSPENDED:
        break;
    case CHECKPOINT_DRAINED:
        n->drained++;
        n->is_active = false;
        n->is_draining = true;
        checkpoint_state(&n->cp, h->now_us, false, true);
        break;
    case CHECKPOINT_UNFENCED:
        n->unfenced++;
        break;
    case CHECKPOINT_DECLARED_DEAD:
        h_rejoin(h, i);
        break;
    case CHECKPOINT_LOG:
        if (action->is_warning) {
            n->warnings++;
            (void)snprintf(n->warning, sizeof(n->warning), "%s", action->text);
        }
        break;
    }
}

static inline void h_pause(struct harness *h, size_t i, uint64_t us)
{
    struct h_node *n = h->nodes[i];

    n->paused_at_us = h->now_us;
    n->paused_until_us = h->now_us + us;
    n->pause_after = 0;
}

static inline void h_drain(struct harness *h, size_t i)
{
    struct h_node *n = h->nodes[i];
    struct checkpoint_action action;

    while (n->is_up && n->paused_until_us == 0) {
        if (checkpoint_needs_blockers(&n->cp)) {
            struct shuffle_cut_blockers blockers = {
                    .nodes = n->blocking, .nodes_count = n->blocking_count};

            (void)snprintf(blockers.text, sizeof(blockers.text), "%s",
                    n->blockers == NULL ? "" : n->blockers);
            checkpoint_blockers(&n->cp, h->now_us, &blockers);
        }
        if (!checkpoint_next(&n->cp, &action)) {
            break;
        }
        h_perform(h, i, &action);
        if (n->pause_after > 0 && --n->pause_after == 0) {
            h_pause(h, i, n->pause_us);
        }
    }
    h_check(h, n);
}

/* --- gossip --- */

static inline void h_deliver_keys(struct harness *h, size_t from, size_t to)
{
    struct h_node *n = h->nodes[from];
    struct h_node *m = h->nodes[to];
    struct h_view *view = &m->views[from];
    struct control_announcement a;
    struct control_ack ack;

    if (n->barrier.version > view->barrier_seen) {
        view->barrier_seen = n->barrier.version;
        assert_true(control_read_announcement(
                &h->memory, bytes_text(n->barrier.text), &a));
        checkpoint_announced(&m->cp, h->now_us, n->id, n->barrier.version, &a);
        h_drain(h, to);
    }
    if (n->ack.version > view->ack_seen && m->is_up) {
        view->ack_seen = n->ack.version;
        if (n->ack.text[0] == '\0') {
            return;
        }
        assert_true(
                control_read_ack(&h->memory, bytes_text(n->ack.text), &ack));
        checkpoint_acked(&m->cp, h->now_us, n->id, n->ack.version, &ack);
        h_drain(h, to);
    }
}

static inline bool h_same_facts(
        const struct checkpoint_member *a, const struct checkpoint_member *b)
{
    return a->id == b->id && a->generation == b->generation &&
           a->live == b->live && a->active == b->active &&
           a->draining == b->draining && a->speaks_weft == b->speaks_weft;
}

static inline void h_gossip(struct harness *h, size_t of, size_t to)
{
    struct h_node *n = h->nodes[of];
    struct h_node *m = h->nodes[to];
    struct h_view *view = &m->views[of];
    struct checkpoint_member facts = {.id = n->id,
            .generation = n->generation,
            .live = true,
            .active = n->is_active,
            .draining = n->is_draining,
            .speaks_weft = true};

    view->heard_us = h->now_us;
    if (view->facts.generation != facts.generation) {
        view->barrier_seen = 0;
        view->ack_seen = 0;
    } else {
        facts.declared_dead = view->facts.declared_dead;
    }
    if (!view->is_known || !h_same_facts(&view->facts, &facts)) {
        view->is_known = true;
        view->facts = facts;
        checkpoint_epoch_floor(
                &m->cp, h->now_us, n->id, n->options.epoch_floor);
        checkpoint_member_changed(&m->cp, h->now_us, &view->facts);
        h_drain(h, to);
    }
}

static inline bool h_runs(const struct h_node *n)
{
    return n->is_up && n->paused_until_us == 0;
}

static inline void h_detect(struct harness *h, size_t of, size_t by)
{
    struct h_node *m = h->nodes[by];
    struct h_view *view = &m->views[of];

    if (view->is_known && view->facts.live &&
            h->now_us - view->heard_us > H_DETECT_US) {
        view->facts.live = false;
        view->facts.declared_dead = true;
        checkpoint_member_changed(&m->cp, h->now_us, &view->facts);
        h_drain(h, by);
    }
}

static inline void h_round(struct harness *h)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        for (size_t j = 0; j < h->nodes_count; j++) {
            if (i == j || !h_runs(h->nodes[j])) {
                continue;
            }
            if (h_runs(h->nodes[i]) && !h->cut_off[i][j] &&
                    !h_chance(h, h->lose)) {
                h_gossip(h, i, j);
                if (h_runs(h->nodes[i]) && h_runs(h->nodes[j])) {
                    h_deliver_keys(h, i, j);
                }
            } else {
                h_detect(h, i, j);
            }
        }
    }
}
