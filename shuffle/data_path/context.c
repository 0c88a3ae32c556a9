#include "shuffle/data_path/context.h"

#include "base/macros.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/member_table.h"

void shuffle_streams_enter(struct shuffle_streams *st, uint64_t now_ms)
{
    st->now_ms = now_ms;
    shuffle_programs_make_all_due(st);
}

/* Replaces borrowed bytes with a copy that belongs to the queue. */
static void keep(struct actions *q, struct bytes *field)
{
    if (field->size > 0) {
        *field = actions_copy_bytes(q, *field);
    }
}

void shuffle_streams_emit(struct shuffle_streams *st, const struct shuffle_streams_action *action)
{
    struct actions *q = &st->actions;
    struct shuffle_streams_action *item = actions_push(q);

    *item = *action;
    keep(q, &item->payload);
    keep(q, &item->stage);
    keep(q, &item->name);
    keep(q, &item->sinks.packed);
    if (item->rows_count > 0) {
        item->rows = actions_copy(q, item->rows, item->rows_count * sizeof(*item->rows));
    }
    if (item->text.data != NULL) {
        item->text.data = actions_copy(q, item->text.data, item->text.size + 1);
    }
}

void shuffle_streams_request_turn(struct shuffle_streams *st)
{
    st->is_unsettled = true;
    shuffle_programs_make_all_due(st);
}

void shuffle_streams_arm(struct shuffle_streams *st, uint64_t at_ms)
{
    st->deadline_ms = MIN(st->deadline_ms, at_ms);
}

bool shuffle_streams_has_expired(struct shuffle_streams *st, uint64_t at_ms)
{
    if (st->now_ms < at_ms) {
        shuffle_streams_arm(st, at_ms);
    }
    return st->now_ms >= at_ms;
}

void shuffle_streams_arm_turn(struct shuffle_streams *st, uint64_t at_ms)
{
    st->turn_ms = MIN(st->turn_ms, at_ms);
}

uint32_t shuffle_streams_find_link(struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);

    if (node == st->options.id) {
        return SHUFFLE_LINK_SELF;
    }
    if (entry != NULL && entry->link != 0) {
        return entry->link;
    }
    shuffle_streams_emit(
            st, &(struct shuffle_streams_action){.type = SHUFFLE_STREAMS_WANT, .node = node});
    return 0;
}

void shuffle_streams_use_link(struct shuffle_streams *st, uint32_t link, bool is_used)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_LINK_USED, .link = link, .is_used = is_used};

    if (link != 0 && link < SHUFFLE_LINK_SELF_BACK) {
        shuffle_streams_emit(st, &action);
    }
}

uint64_t shuffle_streams_reconnect_ms(const struct shuffle_streams *st)
{
    return SHUFFLE_RECONNECT_TIMEOUTS * st->options.connect_timeout_ms;
}

bool shuffle_streams_has_lost_node(struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);

    if (entry == NULL) {
        return true;
    }
    return !(entry->is_member && entry->facts.live) &&
           shuffle_streams_has_expired(st, entry->received_ms + shuffle_streams_reconnect_ms(st));
}
