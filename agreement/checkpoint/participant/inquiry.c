#include "agreement/checkpoint/participant/inquiry.h"

#include "agreement/checkpoint/state/outgoing.h"

enum {
    /* The number of older unknown outcomes that are requested in each round. */
    OLDER_OUTCOMES_PER_ROUND = 3,
};

/* Returns whether this node should request the attempt's outcome. Attempts of LaminarDB leaders are
 * never requested, because those leaders reuse epochs and an answer could be about another
 * attempt. */
static bool is_unknown(const struct checkpoint_entry *entry)
{
    return !entry->is_running && !entry->is_laminar && entry->outcome == SHUFFLE_OUTCOME_UNKNOWN;
}

bool checkpoint_inquiry_is_needed(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->history.used; i++) {
        if (is_unknown(&c->history.entries[i])) {
            return true;
        }
    }
    return false;
}

/* Each call requests the latest unknown outcome and a few older outcomes. The older outcomes are
 * selected in round-robin order, so that all of them are eventually requested. */
void checkpoint_inquiry_send(struct checkpoint *c, uint64_t now_us)
{
    size_t unknown_count = 0;

    for (size_t age = 0; age < c->history.count; age++) {
        const struct checkpoint_entry *entry = checkpoint_history_at(&c->history, age);

        if (!is_unknown(entry)) {
            continue;
        }
        if (unknown_count == 0 ||
                (unknown_count > c->inquiry.offset &&
                        unknown_count <= c->inquiry.offset + OLDER_OUTCOMES_PER_ROUND)) {
            checkpoint_send_all(c, &(struct control_request){.why = CONTROL_WHY_OUTCOME,
                                           .leader = entry->leader,
                                           .generation = entry->generation,
                                           .epoch = entry->epoch});
        }
        unknown_count++;
    }
    c->inquiry.offset += OLDER_OUTCOMES_PER_ROUND;
    if (c->inquiry.offset + 1 >= unknown_count) {
        c->inquiry.offset = 0;
    }
    c->inquiry.due_us = now_us + checkpoint_us(CHECKPOINT_PROBE_MS);
}

/* Applies the "presumed abort" rule of two-phase commit. A *generation* is one run of a node.
 * Earlier generations of this node stored each Commit before they announced it, so an attempt of
 * theirs that is not on the disk was aborted. The rule holds only if that generation used this
 * disk, and if the attempt is too recent to have been dropped from a full history. */
static bool is_presumed_aborted(const struct checkpoint *c, const struct control_request *request)
{
    if (!c->options.has_disk || c->store.is_running || request->leader != c->options.id ||
            request->generation < c->options.first_generation ||
            request->generation >= c->options.generation) {
        return false;
    }
    for (size_t i = 0; i < c->history.used; i++) {
        const struct checkpoint_entry *entry = &c->history.entries[i];

        if (entry->leader == c->options.id && !entry->is_running && entry->epoch < request->epoch) {
            return true;
        }
    }
    return c->history.used < CHECKPOINT_HISTORY_MAX;
}

static bool record_answers_request(
        const struct checkpoint_record *record, const struct control_request *request)
{
    return record->text != NULL && record->leader == request->leader &&
           record->generation == request->generation && record->epoch == request->epoch;
}

/* The original record is sent if this node still has it, because only the original contains the
 * placements. Otherwise the answer is rebuilt from the history, or is a presumed abort. */
void checkpoint_inquiry_answer(
        struct checkpoint *c, uint64_t from, const struct control_request *request)
{
    const struct checkpoint_entry *entry = checkpoint_history_find(
            &c->history, request->leader, request->generation, request->epoch, 0);
    const struct checkpoint_record *const kept[] = {&c->lead.outcome, &c->placement};
    bool is_decided = checkpoint_entry_is_decided(entry);
    struct control_announcement outcome = {
            .epoch = request->epoch,
            .checkpoint_id =
                    checkpoint_attempt_id(request->leader, request->generation, request->epoch),
            .phase = CHECKPOINT_ABORT,
            .reason = bytes_text("its leader restarted before committing it"),
            .is_weft = true,
            .leader = request->leader,
            .generation = request->generation,
            .attempt = 1,
    };

    if (!is_decided && !is_presumed_aborted(c, request)) {
        return;
    }
    for (size_t i = 0; i < 2; i++) {
        if (record_answers_request(kept[i], request)) {
            checkpoint_send(c, from, SHUFFLE_CONTROL_ANNOUNCEMENT, kept[i]->text);
            return;
        }
    }
    if (is_decided) {
        outcome.phase =
                entry->outcome == SHUFFLE_OUTCOME_COMMITTED ? CHECKPOINT_COMMIT : CHECKPOINT_ABORT;
        outcome.reason = bytes_text(entry->reason);
    }
    checkpoint_encode_announcement(c, &outcome);
    checkpoint_send(c, from, SHUFFLE_CONTROL_ANNOUNCEMENT, c->text);
}
