/* The list of distinct faults, which the console and `weft stages` show to people.
 *
 * A fault is the summary and the remedy of a finding (finding.h). An error that affects many
 * workers or stages is one entry, with the names of those nodes and stages. A stage's first fault
 * is always listed, and further ones while the list is short. */
#pragma once

#include "node/monitor/pipeline/diagnose.h"

struct json_object;

/* Merges the faults of one stage into the array `faults`. */
void pipeline_faults_add(struct json_object *faults, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage);

/* Adds the fault of a failing group. */
void pipeline_faults_add_group(struct json_object *faults, const char *name, const char *cause);
