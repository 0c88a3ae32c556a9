#include "shuffle/tables/actions.h"

void shuffle_actions_init(struct actions *q)
{
    actions_init(q, sizeof(struct shuffle_streams_action));
}

void shuffle_actions_close(struct actions *q)
{
    struct shuffle_streams_action action;

    while (shuffle_actions_pop(q, &action)) {
        block_free(action.block);
    }
    actions_close(q);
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

void shuffle_actions_push(
        struct actions *q, const struct shuffle_streams_action *action, struct bytes copied)
{
    struct bytes copy = copied.size > 0 ? actions_copy_bytes(q, copied) : copied;
    struct shuffle_streams_action *item = actions_push(q);

    *item = *action;
    if (copy.size > 0) {
        point_at_copy(item, copy);
    }
}

bool shuffle_actions_pop(struct actions *q, struct shuffle_streams_action *action)
{
    const struct shuffle_streams_action *item = actions_pop(q);

    if (item == NULL) {
        return false;
    }
    *action = *item;
    return true;
}
