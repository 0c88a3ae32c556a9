/* The findings about a stage's sinks and workers (finding_json.h). */
#pragma once

#include "node/monitor/stages/finding_json.h"
#include "node/monitor/stages/stage_fault.h"

/* Adds a finding for each sink that has the stage's main fault, and then for each error. Only the
 * fault's own sink gets a cause. */
void sink_findings_add_faults(struct findings *f, struct stage_fault fault);

/* Adds the keys that are failing and the records that were set aside. */
void sink_findings_add_records(struct findings *f);
