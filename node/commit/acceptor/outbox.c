/* Actions, and the messages that this node sends or stores. */
#include "node/commit/internal.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

void commit_message_free_value(struct commit_value *value)
{
    free(value->text);
    *value = (struct commit_value){.text = NULL};
}

static struct bytes copy_bytes(struct commit *c, struct bytes bytes)
{
    return bytes_of(actions_copy(&c->actions, bytes.data, bytes.size), bytes.size);
}

static const struct stage_reason *copy_waits(
        struct commit *c, const struct stage_reason *waits, size_t count)
{
    struct stage_reason *copy = actions_copy(&c->actions, waits, count * sizeof(*copy));

    for (size_t i = 0; i < count; i++) {
        copy[i].stage = copy_bytes(c, copy[i].stage);
        copy[i].text = copy_bytes(c, copy[i].text);
    }
    return copy;
}

static const struct shuffle_name *copy_names(
        struct commit *c, const struct shuffle_name *names, size_t count)
{
    struct shuffle_name *copy = actions_copy(&c->actions, names, count * sizeof(*copy));

    for (size_t i = 0; i < count; i++) {
        copy[i].stage = copy_bytes(c, copy[i].stage);
        copy[i].name = copy_bytes(c, copy[i].name);
        copy[i].position = copy_bytes(c, copy[i].position);
    }
    return copy;
}

static const struct control_commit *copy_message(struct commit *c, const struct control_commit *msg)
{
    struct control_commit copy = *msg;
    struct shuffle_cut_placement *placements =
            actions_copy(&c->actions, msg->placements, msg->placements_count * sizeof(*placements));

    for (size_t i = 0; i < msg->placements_count; i++) {
        placements[i].stage = copy_bytes(c, placements[i].stage);
        placements[i].sinks.packed = copy_bytes(c, placements[i].sinks.packed);
        placements[i].sinks.owners = copy_bytes(c, placements[i].sinks.owners);
    }
    copy.placements = placements;
    copy.names = copy_names(c, msg->names, msg->names_count);
    copy.skipped_stages = copy_waits(c, msg->skipped_stages, msg->skipped_stages_count);
    copy.members =
            actions_copy(&c->actions, msg->members, msg->members_count * sizeof(*msg->members));
    copy.lagging_count = 0;
    copy.partitions_count = 0;
    copy.passed_epochs_count = 0;
    copy.voters_count = 0;
    copy.leaving_count = 0;
    copy.log = bytes_of(NULL, 0);
    copy.accepted = bytes_of(NULL, 0);
    copy.reason = bytes_of(NULL, 0);
    return actions_copy(&c->actions, &copy, sizeof(copy));
}

void commit_message_emit_action(struct commit *c, struct commit_action action)
{
    if (action.message != NULL) {
        action.message = copy_message(c, action.message);
    }
    if (action.spared != NULL) {
        action.spared = copy_waits(c, action.spared, action.spared_count);
    }
    if (action.name != NULL) {
        action.name = copy_names(c, action.name, 1);
    }
    if (action.previous_name != NULL) {
        action.previous_name = copy_names(c, action.previous_name, 1);
    }
    if (action.partitions.items != NULL) {
        action.partitions.items = actions_copy(&c->actions, action.partitions.items,
                action.partitions.count * sizeof(*action.partitions.items));
    }
    if (action.text != NULL) {
        action.text = actions_copy(&c->actions, action.text, strlen(action.text) + 1);
    }
    *(struct commit_action *)actions_push(&c->actions) = action;
}

static bool encode_message(struct commit *c, const struct control_commit *msg)
{
    return control_write_commit(msg, c->text, COMMIT_TEXT_BYTES) == 0;
}

void commit_message_send(struct commit *c, uint64_t peer, const struct control_commit *msg)
{
    if (encode_message(c, msg)) {
        commit_message_emit_action(
                c, (struct commit_action){.type = COMMIT_SEND, .peer = peer, .text = c->text});
    }
}

void commit_message_emit_members(struct commit *c, const struct control_commit *msg)
{
    commit_message_emit_action(c, (struct commit_action){.type = COMMIT_MEMBERS, .message = msg});
}

static bool encode_state(
        struct commit *c, enum control_step step, uint64_t attempt, const char *reason)
{
    struct shuffle_cut_placement placements[COMMIT_STAGES_MAX];
    struct control_stage_epoch lagging[COMMIT_STAGES_MAX];
    struct writer log = writer_of(c->log_text, (size_t)COMMIT_RANGES_MAX * COMMIT_RANGE_BYTES);
    struct control_commit state = {.step = step,
            .round = c->acceptor.promised.round,
            .term_leader = c->acceptor.promised.leader,
            .epoch = commit_log_head(&c->log),
            .attempt = attempt,
            .keeper = c->keeper,
            .keeper_epoch = c->keeper_epoch,
            .placements = placements,
            .placements_count = c->placements_count,
            .cut_epoch = c->cut_epoch,
            .lagging = lagging,
            .names = c->named_sources.items,
            .names_count = c->named_sources.count,
            .removal_epoch = c->removal_epoch,
            .accepted =
                    bytes_text(c->acceptor.accepted.text == NULL ? "" : c->acceptor.accepted.text),
            .reason = bytes_text(reason),
            .disk = commit_self(c)->epochs.disk};

    for (size_t i = 0; i < c->placements_count; i++) {
        const struct commit_placement *placement = &c->placements[i];
        struct bytes stage = bytes_text(placement->stage);

        placements[i] = (struct shuffle_cut_placement){stage, placement->sinks};
        if (placement->cut_epoch < c->cut_epoch) {
            lagging[state.lagging_count++] =
                    (struct control_stage_epoch){stage, placement->cut_epoch};
        }
    }
    commit_roster_write(&c->roster, &state);
    commit_partition_table_write(&c->partitions, &state);
    commit_log_write(&c->log, &log);
    state.log = writer_bytes(&log);
    return encode_message(c, &state);
}

bool commit_message_encode_state(struct commit *c)
{
    const uint64_t no_attempt = 0;
    const char *no_reason = "";

    return encode_state(c, CONTROL_STATE, no_attempt, no_reason);
}

void commit_message_send_state(struct commit *c, uint64_t peer, enum control_step step,
        uint64_t attempt, const char *reason)
{
    if (encode_state(c, step, attempt, reason)) {
        commit_message_emit_action(
                c, (struct commit_action){.type = COMMIT_SEND, .peer = peer, .text = c->text});
    }
}

void commit_message_request_state(struct commit *c, uint64_t peer)
{
    commit_message_send_state(c, peer, CONTROL_REFUSE, 0, "");
}

static bool can_decode(const char *text)
{
    struct control_memory memory;
    struct control_commit msg;
    bool ok;

    control_memory_init(&memory);
    ok = control_read_commit(&memory, bytes_text(text), &msg);
    control_memory_close(&memory);
    return ok;
}

bool commit_message_copy_value(
        struct commit *c, struct commit_value *value, const struct control_commit *msg)
{
    struct control_commit accept = *msg;

    accept.step = CONTROL_ACCEPT;
    if (!encode_message(c, &accept) || !can_decode(c->text)) {
        return false;
    }
    commit_message_free_value(value);
    value->text = strcpy(xmalloc(strlen(c->text) + 1), c->text);
    value->epoch = msg->epoch;
    value->keeper = msg->keeper;
    value->term = commit_term_of(msg);
    return true;
}

struct control_commit commit_message_read_value(struct commit *c, const struct commit_value *value)
{
    struct control_commit msg;
    bool ok = control_read_commit(&c->memory, bytes_text(value->text), &msg);

    assert(ok); /* commit_message_copy_value has decoded the same text. */
    (void)ok;
    return msg;
}

/* Returns the leader, or 0, and starts to measure how long it takes to answer. */
static uint64_t await_leader(struct commit *c, uint64_t now_ms)
{
    uint64_t leader = commit_participants_find_leader(c);

    if (leader != c->options.id && c->unanswered_since_ms == 0) {
        c->unanswered_since_ms = now_ms;
    }
    return leader;
}

void commit_message_ask_leader(struct commit *c, uint64_t now_ms, const struct control_commit *want)
{
    uint64_t leader = await_leader(c, now_ms);

    if (leader != 0) {
        commit_message_send(c, leader, want);
    }
}

void commit_message_send_lost_sink(
        struct commit *c, uint64_t peer, struct bytes stage, const struct shuffle_sink_id *sink)
{
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_cut_placement lost = {.stage = stage};

    shuffle_wire_put_sink(&w, sink);
    lost.sinks.packed = writer_bytes(&w);
    commit_message_send(c, peer,
            &(struct control_commit){
                    .step = CONTROL_WANT, .placements = &lost, .placements_count = 1});
}

void commit_message_report_lost_sink(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink)
{
    uint64_t leader = await_leader(c, now_ms);

    if (leader != 0) {
        commit_message_send_lost_sink(c, leader, stage, sink);
    }
}
