#include "node/commit/leader/stall_watch.h"

#include <stdlib.h>

#include "base/deadline.h"
#include "base/xmalloc.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/diagnosis/waiting.h"
#include "node/commit/leader/phases.h"
#include "node/commit/policy/blocked.h"
#include "node/commit/state/action_queue.h"
#include "node/commit/state/lost_sinks.h"
#include "node/commit/state/participants.h"
#include "node/commit/state/stages.h"
#include "node/control/compat.h"

/* Tells the node of each lost sink that is still attached. A new placement would tell that node
 * as well, but there is none as long as the stage has no other sink. */
static void report_attached_lost(struct commit *c)
{
    for (size_t i = 0; i < c->lost_count; i++) {
        if (commit_lost_sinks_is_attached(c, &c->lost[i])) {
            commit_messenger_send_lost_sink(
                    c, c->lost[i].sink.node, bytes_text(c->lost[i].stage), &c->lost[i].sink);
        }
    }
}

/* Probes the silent members with the ELECT of the current term, which they answer with a
 * promise. */
static void probe_silent(struct commit *c)
{
    const struct epoch_message elect = commit_phases_make_elect_message(c);

    for (size_t i = 0; i < c->blocked.silent_count; i++) {
        commit_messenger_send(c, c->blocked.silent[i].id, &elect);
    }
}

/* Each member sees in its own table which partitions are missing, and a report about them would
 * outlast their return. */
static void add_waits_to_report(const struct commit *c, struct stage_reasons *waits)
{
    for (size_t i = 0; i < c->waiting.count; i++) {
        const struct stage_reason *wait = &c->waiting.items[i];
        const struct shuffle_partition *first = commit_find_partitions(c, wait->stage);

        if (first == NULL || commit_partition_count_held(first) == first->count) {
            stage_reasons_copy(waits, wait);
        }
    }
}

/* Sends the waiting stages to all members. The report also lists the members of the next cut, so
 * that a stage that was held up by a silent member can proceed. */
static void report_waiting(struct commit *c)
{
    uint64_t *ids = xcalloc(c->members->count + 1, sizeof(*ids));
    struct epoch_blocked blocked = {.term = c->lead.term, .epoch = commit_head(c), .members = ids};
    struct stage_reasons waits = {.items = NULL};

    add_waits_to_report(c, &waits);
    commit_stages_trim(c, &waits);
    blocked.stages = waits.items;
    blocked.stages_count = waits.count;
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);

        if (commit_participants_include(c, entry) &&
                !commit_participants_is_silent(c, entry->facts.id)) {
            ids[blocked.members_count++] = entry->facts.id;
        }
    }
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (commit_participants_include(c, entry) && compat_knows_blocked(&entry->facts)) {
            commit_messenger_send(
                    c, entry->facts.id, &(struct epoch_message){EPOCH_BLOCKED, .blocked = blocked});
        }
    }
    commit_action_queue_push_members(c, &blocked);
    stage_reasons_clear(&waits);
    free(ids);
}

void commit_stall_watch_tick(struct commit *c, uint64_t now_ms)
{
    bool was_waiting = c->waiting.count > 0;

    if (now_ms >= c->blocked.review_ms) {
        c->blocked.review_ms = DEADLINE_NEVER;
        commit_agenda_add(c, COMMIT_DUE_ROSTER);
    }
    if (c->lead.phase == COMMIT_PHASE_FOLLOWING) {
        commit_blocked_mark_unreachable(c, now_ms);
    }
    if (c->blocked.must_announce_members && c->blocked.skipped_stages.count > 0 &&
            c->lead.phase == COMMIT_PHASE_IDLE && !commit_term_is_new(c)) {
        c->blocked.must_announce_members = false;
        report_waiting(c);
    }
    if (now_ms < c->blocked.next_check_ms) {
        return;
    }
    c->blocked.next_check_ms = DEADLINE_NEVER;
    commit_blocked_check_silent(c, now_ms);
    report_attached_lost(c);
    commit_blocked_update(c, now_ms);
    commit_waiting_update(c, now_ms);
    if (was_waiting || c->waiting.count > 0) {
        report_waiting(c);
        c->blocked.next_check_ms = now_ms + COMMIT_WATCH_MS;
    }
    if (c->lead.phase >= COMMIT_PHASE_IDLE) {
        probe_silent(c);
    } else if (c->lead.phase == COMMIT_PHASE_FOLLOWING && c->blocked.silent_count > 0) {
        /* A leader without a term cannot probe, so a member would stay silent for ever, and its
         * sinks would never be placed. The next election finds out who answers. */
        commit_blocked_clear_silent(c);
        commit_agenda_add(c, COMMIT_DUE_PLAN);
    }
}
