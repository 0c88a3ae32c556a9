/* Writes the state to disk, and holds back the answers that depend on it. */
#include "node/commit/internal.h"

enum {
    STORE_RETRY_MS = 1000,
};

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
void commit_disk_answer_when_stored(
        struct commit *c, uint64_t now_ms, uint64_t to, enum control_step answer)
{
    c->answer_to = to;
    c->answer = answer;
    c->has_changed = true;
    commit_store_state(c, now_ms);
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
        commit_part_send_written(c);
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
