#include "node/monitor/stages/groups_json.h"

#include "base/array.h"
#include "base/sort.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/named_text.h"
#include "node/monitor/stages/finding_json.h"

#define GROUP(member, kind) ROW_FIELD(monitor_group, member, #member, kind)
#define MEMBER(member, kind) ROW_FIELD(monitor_group_member, member, #member, kind)

static const struct row_field group_fields[] = {
        {GROUP(name, ROW_NAME), .uses = ROW_ANSWER},
        {GROUP(size, ROW_COUNT), .uses = ROW_ANSWER},
        {GROUP(running, ROW_COUNT), .uses = ROW_ANSWER},
        {GROUP(joining, ROW_COUNT), .uses = ROW_ANSWER},
        {GROUP(wait, ROW_NAME), .uses = ROW_ANSWER},
        {GROUP(wait_ms, ROW_CODE), .uses = ROW_ANSWER},
        {GROUP(crashes, ROW_COUNT), .uses = ROW_ANSWER},
        {GROUP(crashed_ms, ROW_AGE), .uses = ROW_ANSWER},
        {.name = NULL},
};

static const struct row_field member_fields[] = {
        {MEMBER(rank, ROW_NUMBER), .uses = ROW_SUMMARY | ROW_ANSWER},
        {MEMBER(barrier, ROW_NAME), .uses = ROW_SUMMARY | ROW_ANSWER},
        {.name = NULL},
};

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

static void read_member(struct monitor_group *group, uint64_t node, struct json_object *row)
{
    struct monitor_group_member member = {.node = node, .state = SHUFFLE_ACTIVITY_JOINING};
    struct bytes wait = json_text(row, "wait");
    size_t at = sort_position(&(uint64_t){node + 1}, group->members, group->members_count,
            sizeof(member), sort_compare_id);

    (void)rows_read(member_fields, ROW_SUMMARY, &member, row);
    group->size = json_number(row, "size");
    if (json_flag(row, "is_running")) {
        group->running++;
        member.state = wait.size > 0 ? SHUFFLE_ACTIVITY_WAITING : SHUFFLE_ACTIVITY_RUNNING;
    } else {
        group->joining++;
    }
    if (group->members_count < SHUFFLE_GROUP_SIZE_MAX) {
        *ARRAY_PUSH_AT(group->members, group->members_count, at) = member;
    }
    if (wait.size > 0 && json_number(row, "wait_ms") >= group->wait_ms) {
        group->wait_ms = json_number(row, "wait_ms");
        (void)format_shortened(wait, group->wait, sizeof(group->wait));
    }
}

void monitor_groups_read(struct monitor_view *view, uint64_t node, struct json_object *rows)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct monitor_group *group =
                monitor_view_group(view, json_text(json_item(rows, i), "name"));

        if (group != NULL) {
            read_member(group, node, json_item(rows, i));
        }
    }
}

static const char *condition_of_group(const struct monitor_group *group)
{
    if (group->cause != NULL) {
        return "failing";
    }
    if (group->running > 0) {
        return group->wait[0] != '\0' ? "waiting" : "running";
    }
    return group->joining > 0 ? "joining" : "ended";
}

void monitor_group_answer(struct json_object *row, struct json_object *faults, const struct node *n,
        const struct monitor_group *group)
{
    struct json_object *members;

    rows_write(group_fields, ROW_ANSWER, group, row);
    json_add_text(row, "condition", condition_of_group(group));
    if (group->cause != NULL) {
        json_add_text(row, "state", "failing");
        json_add_text(row, "cause", group->cause);
        finding_list_group(faults, group->name, group->cause);
    }
    members = json_add_array(row, "members");
    for (size_t i = 0; i < group->members_count; i++) {
        const struct monitor_group_member *member = &group->members[i];

        row = monitor_append_node(members, n, member->node);
        json_add_text(row, "state", shuffle_group_activity_name(member->state));
        rows_write(member_fields, ROW_ANSWER, member, row);
    }
}
