/* Counts and latest contents of the actions of a checkpoint core, for the assertions of
 * fixture.h and tests/sim/checkpoint/tap.h. */
#pragma once

#include "shuffle/checkpoint/checkpoint.h"
#include "tests/cmocka.h"

enum {
    SEEN_ANSWERS_MAX = 128,
    SEEN_PLACED_MAX = 8,
    SEEN_TEXT_BYTES = 8192,
};

struct seen_answer {
    uint32_t client;
    bool is_refused; /* no attempt began */
    char reason[CHECKPOINT_REASON_BYTES];
    enum shuffle_outcome_code outcome;
    uint64_t epoch;
    uint64_t at_us;
};

struct seen {
    char barrier[SEEN_TEXT_BYTES]; /* the value of `control:barrier` */
    char ack[SEEN_TEXT_BYTES]; /* the value of `control:barrier-ack` */
    unsigned sent; /* CONTROL frames */
    char last_sent[SEEN_TEXT_BYTES];

    unsigned cuts;
    struct shuffle_cut_order order; /* the latest; its lists are not valid */
    size_t order_weft; /* its members that speak Weft */
    char order_rotate[256]; /* its stages, each followed by a space */

    unsigned commits;
    unsigned aborts;
    unsigned unknowns;
    char outcome_text[CHECKPOINT_REASON_BYTES]; /* of the latest outcome */
    size_t placements_count; /* likewise */
    char placed_stage[SHUFFLE_STAGE_MAX + 1]; /* of its first placement */
    uint64_t placed_nodes[SEEN_PLACED_MAX];
    size_t placed_count;

    struct seen_answer answers[SEEN_ANSWERS_MAX];
    size_t answers_count;
    unsigned stores; /* writes of a decision */
    struct checkpoint_decision decision; /* of the latest one */
    unsigned reservations;
    unsigned drained;
    unsigned unfenced;
    unsigned rejoined;
    unsigned warnings;
    char warning[CHECKPOINT_REASON_BYTES + 128]; /* the latest */
};

#define SEEN_COPY(to, text) (void)snprintf(to, sizeof(to), "%s", text)

static inline void seen_cut(struct seen *s, const struct shuffle_cut_order *order)
{
    s->cuts++;
    s->order = *order;
    s->order_weft = 0;
    s->order_rotate[0] = '\0';
    for (size_t i = 0; i < order->members_count; i++) {
        s->order_weft += order->members[i].speaks_weft ? 1 : 0;
    }
    for (size_t i = 0; i < order->rotate_count; i++) {
        size_t used = strlen(s->order_rotate);

        (void)snprintf(s->order_rotate + used, sizeof(s->order_rotate) - used, "%.*s ",
                (int)order->rotate[i].size, (const char *)order->rotate[i].data);
    }
}

static inline void seen_outcome(struct seen *s, const struct shuffle_cut_outcome *outcome)
{
    const struct shuffle_cut_placement *first = outcome->placements;

    s->commits += outcome->code == SHUFFLE_OUTCOME_COMMITTED ? 1 : 0;
    s->aborts += outcome->code == SHUFFLE_OUTCOME_ABORTED ? 1 : 0;
    s->unknowns += outcome->code == SHUFFLE_OUTCOME_UNKNOWN ? 1 : 0;
    SEEN_COPY(s->outcome_text, outcome->text);
    s->placements_count = outcome->placements_count;
    s->placed_count = 0;
    if (outcome->placements_count == 0) {
        return;
    }
    (void)snprintf(s->placed_stage, sizeof(s->placed_stage), "%.*s", (int)first->stage.size,
            (const char *)first->stage.data);
    s->placed_count = shuffle_wire_sinks_count(&first->sinks);
    for (size_t i = 0; i < s->placed_count && i < SEEN_PLACED_MAX; i++) {
        s->placed_nodes[i] = shuffle_wire_sink_at(&first->sinks, i).node;
    }
}

static inline void seen_answer(
        struct seen *s, const struct checkpoint_action *action, uint64_t now_us)
{
    const struct checkpoint_entry *entry = action->entry;
    struct seen_answer *answer = &s->answers[s->answers_count++];

    assert_true(s->answers_count <= SEEN_ANSWERS_MAX);
    *answer = (struct seen_answer){
            .client = action->client, .is_refused = entry == NULL, .at_us = now_us};
    SEEN_COPY(answer->reason, entry == NULL ? action->text : entry->reason);
    if (entry != NULL) {
        answer->outcome = entry->outcome;
        answer->epoch = entry->epoch;
    }
}

static inline void seen_add(struct seen *s, const struct checkpoint_action *action, uint64_t now_us)
{
    switch (action->type) {
    case CHECKPOINT_PUBLISH:
        SEEN_COPY(s->barrier, action->text);
        break;
    case CHECKPOINT_PUBLISH_ACK:
        SEEN_COPY(s->ack, action->text);
        break;
    case CHECKPOINT_CONTROL:
        s->sent++;
        SEEN_COPY(s->last_sent, action->text);
        break;
    case CHECKPOINT_CUT:
        seen_cut(s, &action->order);
        break;
    case CHECKPOINT_OUTCOME:
        seen_outcome(s, &action->outcome);
        break;
    case CHECKPOINT_STORE_DECISION:
        s->stores++;
        s->decision = action->decision;
        break;
    case CHECKPOINT_RESERVE_EPOCHS:
        s->reservations++;
        break;
    case CHECKPOINT_ANSWER:
        seen_answer(s, action, now_us);
        break;
    case CHECKPOINT_SUSPENDED:
        break;
    case CHECKPOINT_DRAINED:
        s->drained++;
        break;
    case CHECKPOINT_UNFENCED:
        s->unfenced++;
        break;
    case CHECKPOINT_DECLARED_DEAD:
        s->rejoined++;
        break;
    case CHECKPOINT_LOG:
        if (action->is_warning) {
            s->warnings++;
            SEEN_COPY(s->warning, action->text);
        }
        break;
    }
}
