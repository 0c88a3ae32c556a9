/* Life cycle of the commit core, what the node reports to it, and its timers. */
#include "commit/commit.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/deadline.h"
#include "base/error.h"
#include "base/xmalloc.h"
#include "commit/acceptor/acceptor.h"
#include "commit/acceptor/disk.h"
#include "commit/acceptor/local_cut.h"
#include "commit/acceptor/messenger.h"
#include "commit/acceptor/presence.h"
#include "commit/acceptor/probes.h"
#include "commit/leader/leader.h"
#include "commit/leader/phases.h"
#include "commit/learner/catch_up.h"
#include "commit/learner/learner.h"
#include "commit/partition_claims.h"
#include "commit/policy/blocked.h"
#include "commit/policy/name_plan.h"
#include "commit/policy/voters.h"
#include "commit/state/history.h"
#include "commit/state/leadership.h"
#include "commit/state/stages.h"

enum {
    /* How long a node waits for a missing placement before it requests the leader's state. */
    ASK_MS = 500,
    /* After this many unanswered requests, a node assumes that its state is current. */
    STATE_REQUESTS_MAX = 4,
    /* After this time without an answer from the leader, a request is published in gossip too. */
    UNANSWERED_MS = 2000,
};

/* --- the node --- */

int commit_init(struct commit *c, const struct commit_options *options,
        const struct shuffle_members *members, struct error *err)
{
    assert(options->voters_max >= 1 && options->voters_max <= CONTROL_VOTERS_MAX);
    memset(c, 0, sizeof(*c));
    c->options = *options;
    c->members = members;
    shuffle_members_set(&c->own, &(struct shuffle_member){.id = options->id,
                                         .generation = options->generation,
                                         .level = SHUFFLE_LEVEL,
                                         .live = true,
                                         .can_commit = options->has_disk});
    control_epochs_set(&c->own, options->id,
            &(struct control_epochs){.is_known = true, .zone = options->zone, .can_lead = true});
    commit_agenda_add(c, COMMIT_DUE_PLAN);
    c->disk.deferred_ms = DEADLINE_NEVER;
    c->startup.request_ms = DEADLINE_NEVER;
    c->acceptor.keepalive_ms = DEADLINE_NEVER;
    c->disk_speed.begun_ms = DEADLINE_NEVER;
    c->local_cut.keepalive_ms = DEADLINE_NEVER;
    c->blocked.next_check_ms = DEADLINE_NEVER;
    c->histories.request_ms = DEADLINE_NEVER;
    c->claims.review_ms = DEADLINE_NEVER;
    c->presence.send_ms = DEADLINE_NEVER;
    c->rest_ends_ms = DEADLINE_NEVER;
    actions_init(&c->actions, sizeof(struct commit_action));
    c->text = xmalloc(COMMIT_TEXT_BYTES);
    c->log_text = xmalloc((size_t)COMMIT_RANGES_MAX * COMMIT_RANGE_BYTES);
    if (options->stored.data != NULL && !commit_disk_restore(c, options->stored)) {
        return error_set(err, ERR_INVALID,
                "the file \"commits\" in node.data_dir is damaged; move it away to start without "
                "it, but the node will forget what was committed");
    }
    if (commit_self(c)->epochs->disk == 0) {
        commit_history_renew_disk_id(c); /* It is stored with the first promise. */
    }
    return 0;
}

void commit_close(struct commit *c)
{
    commit_leadership_close(&c->lead);
    commit_blocked_close(c);
    commit_messenger_drop_postponed(c);
    commit_messenger_drop_cached_state(c);
    stage_reasons_clear(&c->local_cut.blocked);
    stage_set_clear(&c->local_cut.timed_stages);
    stage_reasons_clear(&c->waiting);
    stage_reasons_clear(&c->diagnosis.reported);
    commit_decided_close(&c->decided);
    shuffle_members_close(&c->own);
    shuffle_names_clear(&c->local_cut.named_sources);
    shuffle_names_clear(&c->requested_names);
    shuffle_partitions_clear(&c->requested_partitions);
    shuffle_partitions_clear(&c->local_cut.written_partitions);
    free(c->claims.items);
    free(c->links.items);
    stage_reasons_clear(&c->links.stalled);
    stage_set_clear(&c->diagnosis.source_stages);
    commit_value_clear(&c->acceptor.accepted);
    commit_journal_close(&c->disk.journal);
    free(c->text);
    free(c->log_text);
    actions_close(&c->actions);
}

void commit_set_generation(struct commit *c, uint64_t generation)
{
    assert(generation > c->options.generation);
    c->options.generation = generation;
    commit_self(c)->generation = generation;
    /* The other members may still commit the cut, so its outcome is unknown. */
    commit_local_cut_cancel(c, SHUFFLE_OUTCOME_UNKNOWN);
    commit_leadership_close(&c->lead);
    commit_agenda_add(c, COMMIT_DUE_PLAN);
}

static void members_changed(struct commit *c, uint64_t now_ms)
{
    commit_links_on_members_changed(c);
    commit_agenda_add(c, COMMIT_DUE_PLAN);
    commit_agenda_add(c, COMMIT_DUE_ROSTER);
    if (c->startup.request_ms == DEADLINE_NEVER) {
        c->startup.request_ms = now_ms + ASK_MS;
    }
    commit_leader_on_members_changed(c, now_ms);
    commit_tick(c, now_ms);
}

void commit_set_node_state(struct commit *c, uint64_t now_ms, bool active, bool draining)
{
    commit_self(c)->active = active && c->options.has_disk;
    commit_self(c)->draining = draining && c->options.has_disk;
    if (active && !c->startup.has_joined) {
        c->startup.has_joined = true;
        c->startup.state_requests = 0;
        c->startup.request_ms = c->startup.may_be_stale ? now_ms : c->startup.request_ms;
    }
    members_changed(c, now_ms);
}

void commit_set_sinks(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_sink *sinks, size_t count)
{
    struct shuffle_member facts = *commit_self(c);

    facts.sinks = sinks;
    facts.sinks_count = count;
    shuffle_members_set(&c->own, &facts);
    members_changed(c, now_ms);
}

void commit_set_seeds(struct commit *c, const struct commit_seeds *seeds)
{
    c->seeds = *seeds;
}

bool commit_set_program_use(struct commit *c, uint64_t now_ms, bool has_programs)
{
    if (c->options.has_disk) {
        commit_presence_review(c, now_ms, has_programs);
        commit_presence_tick(c, now_ms);
    }
    return c->presence.state == COMMIT_PRESENT;
}

void commit_set_claims(struct commit *c, uint64_t now_ms, const struct shuffle_partitions *claims)
{
    commit_partition_claims_set(c, now_ms, claims);
    commit_tick(c, now_ms);
}

void commit_on_partitions_installed(
        struct commit *c, uint64_t now_ms, const struct shuffle_partitions *claims)
{
    assert(c->claims.tables_in_transit > 0);
    c->claims.tables_in_transit--;
    commit_set_claims(c, now_ms, claims);
}

void commit_on_connection_lost(struct commit *c, uint64_t id)
{
    commit_phases_repeat_request(c, id);
}

void commit_on_contact(struct commit *c, uint64_t now_ms, uint64_t id)
{
    commit_probes_on_reply(c, id);
    commit_blocked_on_contact(c, now_ms, id);
}

/* A pause of this process must not count as silence of the members. */
void commit_on_pause(struct commit *c, uint64_t pause_ms)
{
    for (size_t i = 0; i < c->lead.participants_count; i++) {
        c->lead.participants[i].heard_ms += pause_ms;
    }
    c->lead.deadline_ms += pause_ms;
}

void commit_on_member_changed(struct commit *c, uint64_t now_ms, uint64_t id)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(c->members, id);

    if (c->options.has_disk && entry != NULL) {
        if (control_epochs_of(&entry->facts)->is_waiting &&
                commit_participants_can_commit(c, entry) && !commit_participants_is_silent(c, id)) {
            commit_agenda_add(c, COMMIT_DUE_CUT);
        }
        if (commit_keeper_learn(c, &entry->facts)) {
            commit_disk_mark_dirty(c, now_ms);
        }
        commit_catch_up_on_member_changed(c, now_ms, entry);
    }
    members_changed(c, now_ms);
}

void commit_request_outcome(struct commit *c, uint64_t now_ms, uint64_t epoch)
{
    commit_waiting_note_wanted_epoch(c, now_ms);
    commit_messenger_ask_leader(
            c, now_ms, &(struct epoch_message){EPOCH_WANT_OUTCOME, .want_outcome = {epoch}});
    commit_tick(c, now_ms);
}

void commit_request_stage(
        struct commit *c, uint64_t now_ms, struct bytes stage, uint32_t interval_ms)
{
    commit_messenger_ask_leader(c, now_ms,
            &(struct epoch_message){
                    EPOCH_WANT_CUT, .want_cut = {.stage = stage, .interval_ms = interval_ms}});
    commit_tick(c, now_ms);
}

void commit_defer_stage(struct commit *c, struct bytes stage, uint32_t interval_ms)
{
    const struct epoch_want_cut want = {
            .stage = stage, .interval_ms = interval_ms, .is_deferred = true};

    commit_messenger_send(c, commit_leadership_find_leader(c),
            &(struct epoch_message){EPOCH_WANT_CUT, .want_cut = want});
}

void commit_report_lost_sink(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink)
{
    commit_messenger_send_lost_sink(c, commit_messenger_await_leader(c, now_ms), stage, sink);
    commit_tick(c, now_ms);
}

static void explain_full_table(const struct commit *c, struct shuffle_reason *why)
{
    if (commit_archive_is_full(&c->decided.archive)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, 0,
                "waiting for room for a new source name; to forget the finished sources of a "
                "stage, which could then send again, run: weft forget source STAGE --all");
    } else if (c->decided.archive.entries_count == COMMIT_ARCHIVE_ENTRIES_MAX &&
               !commit_participants_can_extend_archive(c)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, 0,
                "waiting for room for a new source name, because some nodes still run Weft 0.16, "
                "whose archive of names is full; upgrade them");
    } else {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, 0,
                "waiting for room in the table of %d source names; list them with weft info -o "
                "json, and remove one with: weft forget source STAGE NAME",
                CONTROL_NAMES_MAX);
    }
}

void commit_request_source_name(struct commit *c, uint64_t now_ms,
        const struct shuffle_name *wanted, struct shuffle_reason *why)
{
    const struct shuffle_name *known = commit_find_name(c, wanted);
    uint64_t leader = commit_leadership_find_leader(c);
    int size = (int)wanted->name.size;
    const char *name = (const char *)wanted->name.data;

    if (known != NULL && commit_participants_hold_name(c, known)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, known->node,
                "waiting for the source on node %" PRIu64
                " that is already using the name \"%.*s\"",
                known->node, size, name);
    } else if (known == NULL && !commit_name_plan_has_room(c, wanted)) {
        explain_full_table(c, why);
    } else if (!commit_waiting_explain(c, now_ms, why)) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_SOURCE_NAME, leader,
                "waiting for node %" PRIu64 ", the leader, to register the source name \"%.*s\"",
                leader, size, name);
    }
    /* Whatever holds up the cluster, the source itself is waiting for its name. */
    why->code = SHUFFLE_WAIT_SOURCE_NAME;
    commit_request_name_change(c, now_ms, wanted);
}

void commit_request_name_change(
        struct commit *c, uint64_t now_ms, const struct shuffle_name *wanted)
{
    commit_messenger_ask_leader(
            c, now_ms, &(struct epoch_message){EPOCH_WANT_NAMES, .want_names = {wanted, 1}});
    commit_tick(c, now_ms);
}

/* --- the disk and the cut --- */

void commit_on_stored(struct commit *c, uint64_t now_ms, const char *error)
{
    struct commit_answer answer = commit_disk_end_write(c, now_ms, error);

    if (answer.to != 0) {
        commit_acceptor_send_answer(c, answer.to, answer.kind);
    }
    commit_tick(c, now_ms);
}

void commit_on_sink_written(struct commit *c, uint64_t cut_id, struct bytes stage, uint64_t took_ms)
{
    struct stage_set *stages = &c->local_cut.timed_stages;
    size_t at = stages->count;

    if (cut_id == c->local_cut.cut_id && at < COMMIT_STAGES_MAX && stage_set_add(stages, stage)) {
        c->local_cut.sink_times[at] = (struct control_stage_number){stages->names[at], took_ms};
    }
}

/* A node with a sink in the cut sends WRITTEN only after its disk is up to date (disk.h). If it has
 * promised a higher term since the cut began, WRITTEN must not replace the answer for that term. */
void commit_on_cut_written(struct commit *c, uint64_t now_ms, uint64_t cut_id,
        uint64_t stream_checksum, const struct shuffle_names *names, bool has_all_names,
        const struct shuffle_partitions *partitions)
{
    if (cut_id == 0 || cut_id != c->local_cut.cut_id) {
        return;
    }
    c->local_cut.is_written = true;
    c->local_cut.stream_checksum = stream_checksum;
    commit_local_cut_list_names(c, names, has_all_names);
    shuffle_partitions_copy(&c->local_cut.written_partitions, partitions);
    if (!c->local_cut.has_sinks || commit_is_durable(c)) {
        commit_local_cut_send_written(c);
    } else if (commit_compare_terms(c->local_cut.term, c->acceptor.promised) == 0) {
        commit_disk_answer_when_stored(c, c->local_cut.leader, EPOCH_WRITTEN);
    }
    commit_tick(c, now_ms);
}

void commit_on_cut_failed(
        struct commit *c, uint64_t now_ms, uint64_t cut_id, const struct stage_reasons *blocked)
{
    if (cut_id == 0 || cut_id != c->local_cut.cut_id) {
        return;
    }
    c->local_cut.keepalive_ms = DEADLINE_NEVER;
    commit_report_blocked(c, now_ms, blocked);
}

void commit_report_blocked(struct commit *c, uint64_t now_ms, const struct stage_reasons *blocked)
{
    uint64_t leader =
            c->local_cut.cut_id != 0 ? c->local_cut.leader : commit_leadership_find_leader(c);
    const struct shuffle_member_entry *entry = commit_participants_find_node(c, leader);
    const struct shuffle_member_entry *elected =
            commit_participants_find_node(c, c->acceptor.promised.leader);

    stage_reasons_set(&c->local_cut.blocked, blocked->items, blocked->count);
    /* A new leader may hold an earlier report before gossip shows this node that it leads. */
    if (elected != NULL && elected != entry && elected->facts.live) {
        commit_local_cut_send_blocked(c, elected->facts.id);
    }
    if (entry != NULL) {
        commit_local_cut_send_blocked(c, leader);
    }
    commit_tick(c, now_ms);
}

/* --- time and state --- */

/* Requests the leader's state, because a node that has just joined may have missed epochs. After a
 * few unanswered requests, the node assumes that its state is current. */
static void ask_for_state(struct commit *c, uint64_t now_ms)
{
    uint64_t leader = commit_leadership_find_leader(c);

    c->startup.request_ms = DEADLINE_NEVER;
    if (c->startup.has_joined && commit_catch_up_request_newer_table(c)) {
        c->startup.request_ms = now_ms + ASK_MS;
        return;
    }
    if (!c->startup.has_joined || leader == 0 ||
            (!c->startup.may_be_stale && !commit_stages_lack_placement(c))) {
        return;
    }
    if (leader == c->options.id) {
        if (c->startup.may_be_stale) {
            commit_agenda_add(c, COMMIT_DUE_CUT);
        }
        /* The election for the next epoch will reveal any missed epochs. */
    } else if (c->startup.state_requests++ < STATE_REQUESTS_MAX || !c->startup.may_be_stale) {
        commit_messenger_send_state(c, leader, EPOCH_STATE_REQUEST);
        c->startup.request_ms = now_ms + ASK_MS;
    } else {
        commit_learner_confirm_placements(c);
    }
}

/* Updates what this node publishes in gossip, which also reaches nodes that have no connection to
 * it. */
static void update_published_facts(struct commit *c, uint64_t now_ms)
{
    struct control_epochs *own = commit_self(c)->epochs;
    /* The others see such a node as active before it acts as the leader. */
    bool is_rejoining =
            c->startup.has_joined && !commit_self(c)->active && !commit_self(c)->draining;

    commit_keeper_publish(c);
    if (commit_leadership_find_leader(c) == c->options.id) {
        c->unanswered_since_ms = 0;
    }
    own->partitions_epoch = c->decided.partitions.changed_epoch;
    own->is_disk_failing = c->disk.is_failing;
    own->has_slow_disk = c->disk_speed.is_slow;
    own->can_lead = !is_rejoining && !c->disk.is_failing && !commit_links_is_isolated(c);
    own->is_waiting =
            c->unanswered_since_ms != 0 && now_ms >= c->unanswered_since_ms + UNANSWERED_MS;
}

void commit_tick(struct commit *c, uint64_t now_ms)
{
    if (!c->options.has_disk) {
        return;
    }
    commit_disk_tick(c, now_ms);
    commit_probes_tick(c, now_ms);
    update_published_facts(c, now_ms);
    commit_local_cut_report_disk(c, now_ms);
    commit_catch_up_tick(c, now_ms);
    commit_leader_tick(c, now_ms);
    commit_waiting_tick(c, now_ms);
    if (now_ms >= c->startup.request_ms) {
        ask_for_state(c, now_ms);
    }
    commit_acceptor_keep_alive(c, now_ms);
    commit_local_cut_keep_alive(c, now_ms);
    commit_presence_tick(c, now_ms);
    commit_partition_claims_tick(c, now_ms);
}

uint64_t commit_deadline_ms(const struct commit *c)
{
    uint64_t disk_ms = deadline_earlier(commit_disk_deadline_ms(c), c->acceptor.keepalive_ms);

    if (!c->options.has_disk) {
        return DEADLINE_NEVER;
    }
    return deadline_earlier(deadline_earlier(commit_leader_deadline_ms(c), disk_ms),
            deadline_earlier(deadline_earlier(c->local_cut.keepalive_ms, c->claims.review_ms),
                    deadline_earlier(commit_probes_deadline_ms(c), c->presence.send_ms)));
}

uint64_t commit_known_history(const struct commit *c)
{
    if (c->decided.roster.history != 0) {
        return c->decided.roster.history;
    }
    return commit_participants_record(c, commit_history_find_holder(c))->history;
}

bool commit_delays_shutdown(const struct commit *c)
{
    uint64_t leader = commit_leadership_find_leader(c);

    if (!c->options.has_disk || leader == 0 || leader == c->options.id) {
        return false;
    }
    return c->decided.roster.history != 0 ? commit_voters_need_node(c)
                                          : c->decided.keeper == c->options.id;
}

bool commit_next(struct commit *c, struct commit_action *action)
{
    const struct commit_action *oldest = actions_pop(&c->actions);

    if (oldest != NULL) {
        *action = *oldest;
    }
    return oldest != NULL;
}

void commit_check(const struct commit *c)
{
    uint64_t head = commit_head(c);

    assert(c->acceptor.accepted.text == NULL || c->acceptor.accepted.decoded.epoch == head + 1);
    assert(commit_compare_terms(c->acceptor.accepted.decoded.term, c->acceptor.promised) <= 0);
    assert(c->local_cut.cut_id == 0 || c->local_cut.epoch == head + 1);
    assert(c->lead.change == COMMIT_KEEPS_ROSTER || c->lead.term_progress == COMMIT_ELECTED);
    assert((c->lead.term_progress == COMMIT_UNELECTED) ==
            (c->lead.phase == COMMIT_PHASE_FOLLOWING || c->lead.phase == COMMIT_PHASE_ELECTING));
    assert(c->lead.term_progress != COMMIT_OPENING || c->lead.phase == COMMIT_PHASE_ACCEPTING);
    assert(c->disk.stored_version <= c->disk.writing_version);
    assert(c->disk.writing_version <= c->disk.changed_version);
    assert(c->disk.answer.version <= c->disk.changed_version);
    assert(c->disk.answer.to == 0 || c->disk.answer.version > c->disk.stored_version);
    commit_decided_check(&c->decided);
}
