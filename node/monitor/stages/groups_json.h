/* Groups in the cluster's view: each node describes its own members in its summary, and the view adds
 * up those with the same name. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

struct json_object;

/* Appends a row for each local member to the array of a summary. */
void monitor_groups_write(struct json_object *rows, const struct node *n);

/* Merges the rows of a summary into the view. */
void monitor_groups_read(struct monitor_view *view, uint64_t node, struct json_object *rows);

/* Returns the index of the group with that name, or `groups_count`. */
size_t monitor_groups_find(const struct monitor_view *view, struct bytes name);

/* Finds or adds the group. Returns NULL if the name is invalid or the view is full. */
struct monitor_group *monitor_group_of(struct monitor_view *view, struct bytes name);

/* Appends the group with that name to the array of an answer, or all groups if `name` is empty. A
 * failing group is also added to `faults`. */
void monitor_groups_answer(struct json_object *rows, struct json_object *faults,
        const struct node *n, const struct monitor_view *view, struct bytes name);
