#include "shuffle/tables/actions.h"

struct item {
    struct shuffle_streams_action action;
    struct bytes copied;
};

void shuffle_actions_init(struct actions *q)
{
    actions_init(q, sizeof(struct item));
}

void shuffle_actions_close(struct actions *q)
{
    struct shuffle_streams_action action;

    while (shuffle_actions_pop(q, &action)) {
        block_free(action.block);
    }
    actions_close(q);
}

void shuffle_actions_push(
        struct actions *q, const struct shuffle_streams_action *action, struct bytes copied)
{
    if (copied.size > 0) {
        copied.data = actions_copy(q, copied.data, copied.size);
    }
    *(struct item *)actions_push(q) = (struct item){.action = *action, .copied = copied};
}

/* Points all variable-length fields of the action into the copied data. Only the fields that belong
 * to the action's type are meaningful. */
static void point_at_copy(struct shuffle_streams_action *action, struct bytes copied)
{
    action->payload = copied;
    action->text = bytes_of(copied.data, copied.size - 1);
    action->rows = (const void *)copied.data;
    action->stage.data = copied.data;
    action->name = bytes_skip(copied, action->stage.size);
    action->sinks.packed = action->name;
}

bool shuffle_actions_pop(struct actions *q, struct shuffle_streams_action *action)
{
    const struct item *item = actions_pop(q);

    if (item == NULL) {
        return false;
    }
    *action = item->action;
    if (item->copied.size > 0) {
        point_at_copy(action, item->copied);
    }
    return true;
}
