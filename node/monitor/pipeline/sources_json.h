/* The sources in the cluster's view. Each node reports the sources that it knows about
 * (cluster/source_reports.h), and the table of names supplies the rest. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

struct json_object;

/* Adds the rows that node_add_source_rows has written, on any node. They are not trusted. */
void pipeline_sources_read(struct pipeline_view *view, struct json_object *rows);

/* Returns the source that is at fault, or NULL. A crash has precedence over other errors. */
const struct pipeline_source *pipeline_sources_find_fault(const struct pipeline_stage *stage);

/* Appends at most `limit` of the stage's `source_rows` (docs/reference/requests.md), and returns
 * how many it left out. */
size_t pipeline_sources_write(struct json_object *rows, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage, size_t limit);
