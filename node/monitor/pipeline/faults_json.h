/* The list of distinct faults, which the console and `weft stages` show to people.
 *
 * A fault is a cause and a remedy. Neither mentions a duration or the node that reports it, so an
 * error that affects many workers or stages is one entry, with the names of those nodes and stages.
 *
 * A stage contributes the fault that its diagnosis has chosen, and then the errors of its programs.
 * Its first fault is always listed, and further ones while the list is short. */
#pragma once

#include "node/monitor/pipeline/diagnose.h"

struct json_object;

/* Merges the faults of one stage into the array `faults`. */
void pipeline_faults_add(struct json_object *faults, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage,
        const struct pipeline_diagnosis *diagnosis);
