/* Groups in the cluster's view: each node describes its own members in its summary, and the view
 * adds up those with the same name. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

struct json_object;

/* Appends a row for each local member to the array of a summary. */
void monitor_groups_write(struct json_object *rows, const struct node *n);

/* Merges the rows of a summary into the view. */
void monitor_groups_read(struct monitor_view *view, uint64_t node, struct json_object *rows);

/* Fills the group's row in an answer. A failing group is also added to `faults`. */
void monitor_group_answer(struct json_object *row, struct json_object *faults, const struct node *n,
        const struct monitor_group *group);
