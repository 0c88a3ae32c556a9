#include "node/monitor/pipeline/groups_json.h"

#include <string.h>

#include "base/text/build_json.h"
#include "base/text/read_json.h"

void pipeline_groups_write(struct json_object *rows, const struct node *n)
{
    for (const struct shuffle_group *g = n->groups.first; g != NULL; g = g->next) {
        struct json_object *row;

        if (g->state == SHUFFLE_GROUP_LINGERING) {
            continue;
        }
        row = json_append_object(rows);
        json_add_text(row, "name", g->name);
        json_add_number(row, "size", g->size);
        json_add_flag(row, "is_running", g->state == SHUFFLE_GROUP_RUNNING);
        json_add_text_or_null(row, "wait", g->wait.text);
    }
}

size_t pipeline_groups_find(const struct pipeline_view *view, struct bytes name)
{
    size_t at = 0;

    while (at < view->groups_count && !bytes_equal_text(name, view->groups[at].name)) {
        at++;
    }
    return at;
}

static void read_member(struct pipeline_group *group, struct json_object *row)
{
    struct bytes wait = json_text(row, "wait");

    group->size = json_number(row, "size");
    if (json_flag(row, "is_running")) {
        group->running_count++;
    } else {
        group->joining_count++;
    }
    if (group->wait[0] == '\0' && wait.size > 0 && wait.size < sizeof(group->wait)) {
        memcpy(group->wait, wait.data, wait.size);
    }
}

void pipeline_groups_read(struct pipeline_view *view, struct json_object *rows)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct bytes name = json_text(json_item(rows, i), "name");
        size_t at = pipeline_groups_find(view, name);

        if (!shuffle_wire_is_stage(name) || at == PIPELINE_GROUPS_MAX) {
            view->is_truncated = true;
            continue;
        }
        if (at == view->groups_count) {
            view->groups[view->groups_count++] = (struct pipeline_group){.size = 0};
            memcpy(view->groups[at].name, name.data, name.size);
        }
        read_member(&view->groups[at], json_item(rows, i));
    }
}

void pipeline_groups_answer(
        struct json_object *rows, const struct pipeline_view *view, struct bytes name)
{
    for (size_t i = 0; i < view->groups_count; i++) {
        const struct pipeline_group *group = &view->groups[i];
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
    }
}
