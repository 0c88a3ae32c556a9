#include "node/monitor/stages/groups_json.h"

#include <string.h>

#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/core/cluster/named_text.h"
#include "node/monitor/stages/finding_json.h"

static void write_member(
        struct json_object *row, const struct node *n, const struct shuffle_group *g)
{
    char named[SHUFFLE_REASON_BYTES - 1];
    struct bytes wait = node_named_group_text(
            n, g->wait.node, bytes_text(g->wait.text), writer_of(named, sizeof(named)));

    json_add_text(row, "name", g->name);
    json_add_number(row, "size", g->size);
    json_add_flag(row, "is_running", g->state == SHUFFLE_GROUP_RUNNING);
    json_add_bytes_or_null(row, "wait", wait);
    json_add_number_or_null(row, "wait_ms", wait.size > 0, n->now_ms - g->waiting_ms);
    json_add_number_or_null(row, "rank", g->state == SHUFFLE_GROUP_RUNNING, g->rank);
    if (g->has_met && g->meet.kind == SHUFFLE_MEET_BARRIER) {
        json_add_digits(row, "barrier", g->meet.id);
    }
}

void monitor_groups_write(struct json_object *rows, const struct node *n)
{
    for (const struct shuffle_group *g = n->groups.first; g != NULL; g = g->next) {
        if (g->state != SHUFFLE_GROUP_LINGERING) {
            write_member(json_append_object(rows), n, g);
        }
    }
}

size_t monitor_groups_find(const struct monitor_view *view, struct bytes name)
{
    size_t at = 0;

    while (at < view->groups_count && !bytes_equal_text(name, view->groups[at].name)) {
        at++;
    }
    return at;
}

struct monitor_group *monitor_group_of(struct monitor_view *view, struct bytes name)
{
    size_t at = monitor_groups_find(view, name);

    if (!shuffle_wire_is_stage(name) || at == MONITOR_GROUPS_MAX) {
        view->is_truncated = true;
        return NULL;
    }
    if (at == view->groups_count) {
        view->groups[view->groups_count++] = (struct monitor_group){.size = 0};
        memcpy(view->groups[at].name, name.data, name.size);
    }
    return &view->groups[at];
}

static void insert_member(struct monitor_group *group, const struct monitor_group_member *member)
{
    size_t at = group->members_count;

    if (at == SHUFFLE_GROUP_SIZE_MAX) {
        return;
    }
    group->members_count++;
    group->members = xreallocarray(group->members, group->members_count, sizeof(*member));
    for (; at > 0 && group->members[at - 1].node > member->node; at--) {
        group->members[at] = group->members[at - 1];
    }
    group->members[at] = *member;
}

static void read_member(struct monitor_group *group, uint64_t node, struct json_object *row)
{
    struct monitor_group_member member = {.node = node, .rank = rows_read_optional(row, "rank")};
    struct bytes wait = json_text(row, "wait");

    group->size = json_number(row, "size");
    if (json_flag(row, "is_running")) {
        group->running_count++;
        member.activity = wait.size > 0 ? SHUFFLE_ACTIVITY_WAITING : SHUFFLE_ACTIVITY_RUNNING;
    } else {
        group->joining_count++;
        member.activity = SHUFFLE_ACTIVITY_JOINING;
    }
    member.has_barrier = bytes_to_u64(json_text(row, "barrier"), &member.barrier);
    insert_member(group, &member);
    if (wait.size > 0 && json_number(row, "wait_ms") >= group->wait_ms) {
        group->wait_ms = json_number(row, "wait_ms");
        (void)format_shortened(wait, group->wait, sizeof(group->wait));
    }
}

void monitor_groups_read(struct monitor_view *view, uint64_t node, struct json_object *rows)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);
        struct monitor_group *group = monitor_group_of(view, json_text(row, "name"));

        if (group != NULL) {
            read_member(group, node, row);
        }
    }
}

static void answer_members(
        struct json_object *rows, const struct node *n, const struct monitor_group *group)
{
    for (size_t i = 0; i < group->members_count; i++) {
        const struct monitor_group_member *member = &group->members[i];
        struct bytes name = monitor_cut_text(node_value_of(n, member->node, NODE_NAME_KEY));
        struct json_object *row = json_append_object(rows);

        json_add_digits(row, "node", member->node);
        json_add_bytes_or_null(row, "name", name);
        json_add_text(row, "state", shuffle_group_activity_name(member->activity));
        rows_add_optional(row, "rank", member->rank);
        if (member->has_barrier) {
            json_add_digits(row, "barrier", member->barrier);
        } else {
            json_add(row, "barrier", NULL);
        }
    }
}

static const char *condition_of_group(const struct monitor_group *group)
{
    if (group->cause != NULL) {
        return "failing";
    }
    if (group->running_count > 0) {
        return group->wait[0] != '\0' ? "waiting" : "running";
    }
    return group->joining_count > 0 ? "joining" : "ended";
}

void monitor_groups_answer(struct json_object *rows, struct json_object *faults,
        const struct node *n, const struct monitor_view *view, struct bytes name)
{
    for (size_t i = 0; i < view->groups_count; i++) {
        const struct monitor_group *group = &view->groups[i];
        struct json_object *row;

        if (name.size > 0 && !bytes_equal_text(name, group->name)) {
            continue;
        }
        row = json_append_object(rows);
        json_add_text(row, "name", group->name);
        json_add_number(row, "size", group->size);
        json_add_number(row, "running", group->running_count);
        json_add_number(row, "joining", group->joining_count);
        json_add_text_or_null(row, "wait", group->wait);
        json_add_number_or_null(row, "wait_ms", group->wait_ms != 0, group->wait_ms);
        json_add_number(row, "crashes", group->crashes);
        json_add_number_or_null(row, "crashed_ms", group->crashes > 0, group->crashed_ms);
        json_add_text(row, "condition", condition_of_group(group));
        if (group->cause != NULL) {
            json_add_text(row, "state", "failing");
            json_add_text(row, "cause", group->cause);
            finding_list_group(faults, group->name, group->cause);
        }
        answer_members(json_add_array(row, "members"), n, group);
    }
}
