/* The diagnosis of a stage: its state, and its list of findings (finding_json.h).
 *
 * The list begins with the main fault (stage_fault.h), which decides the state. Errors of programs
 * and remarks follow. A few failing keys, a full connection, a slow disk, and a peer that is slow
 * or unresponsive are only remarks, so that they cannot hide a worse fault.
 *
 * Disks and connections are judged by the clock. If a node that such a finding concerns lacks
 * processor time (node/monitor/health/health.h), the finding names that cause instead. */
#pragma once

#include "node/monitor/stages/finding_json.h"

extern const char *const monitor_states[]; /* The names of enum monitor_state. */

/* Returns true for the states behind, failing and stalled. */
bool monitor_state_is_fault(enum monitor_state state);

/* Fills in `result`, and merges the stage's faults into the array `faults` unless that is NULL. */
void monitor_diagnose(const struct node *n, const struct monitor_view *view,
        const struct monitor_stage *stage, struct json_object *faults,
        struct monitor_diagnosis *result);
