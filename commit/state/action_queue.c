#include "commit/state/action_queue.h"

#include <string.h>

static const struct stage_reason *copy_waits(
        struct commit *c, const struct stage_reason *waits, size_t count)
{
    struct stage_reason *copy = actions_copy(&c->actions, waits, count * sizeof(*copy));

    for (size_t i = 0; i < count; i++) {
        copy[i].stage = actions_copy_bytes(&c->actions, copy[i].stage);
        copy[i].text = actions_copy_bytes(&c->actions, copy[i].text);
    }
    return copy;
}

static struct epoch_value copy_value(struct commit *c, struct epoch_value value)
{
    value.placements =
            control_copy_placements(&c->actions, value.placements, value.placements_count);
    value.skipped_stages = copy_waits(c, value.skipped_stages, value.skipped_stages_count);
    value.only_stages =
            control_copy_stages(&c->actions, value.only_stages, value.only_stages_count);
    value.names_count = 0;
    value.partitions_count = 0;
    value.roster.voters_count = 0;
    value.roster.leaving_count = 0;
    return value;
}

void commit_action_queue_push(struct commit *c, struct commit_action action)
{
    action.value = copy_value(c, action.value);
    action.members = actions_copy(
            &c->actions, action.members, action.members_count * sizeof(*action.members));
    action.spared = control_copy_stages(&c->actions, action.spared, action.spared_count);
    action.name = commit_copy_name(&c->actions, action.name);
    action.previous_name = commit_copy_name(&c->actions, action.previous_name);
    action.partitions.items = actions_copy(&c->actions, action.partitions.items,
            action.partitions.count * sizeof(*action.partitions.items));
    action.write.data = actions_copy_bytes(&c->actions, action.write.data);
    if (action.reason != NULL) {
        action.reason = actions_copy(&c->actions, action.reason, sizeof(*action.reason));
    }
    if (action.text != NULL) {
        action.text = actions_copy(&c->actions, action.text, strlen(action.text) + 1);
    }
    *(struct commit_action *)actions_push(&c->actions) = action;
}

void commit_action_queue_push_members(struct commit *c, const struct epoch_blocked *report)
{
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_MEMBERS,
                                        .members = report->members,
                                        .members_count = report->members_count});
}
