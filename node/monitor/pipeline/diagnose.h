/* The diagnosis of a stage: its state, and its list of findings (finding.h).
 *
 * The list begins with the main fault (stage_fault.h), which decides the state. Errors of programs
 * and remarks follow. A few failing keys, a full connection, a slow disk, and a peer that is slow
 * or unresponsive are only remarks, so that they cannot hide a worse fault.
 *
 * Disks and connections are judged by the clock. If a node that such a finding concerns lacks
 * processor time (node/monitor/health/pressure.h), the finding names that cause instead. */
#pragma once

#include "node/monitor/pipeline/finding.h"

enum pipeline_state {
    PIPELINE_IDLE,
    PIPELINE_OK,
    PIPELINE_BEHIND,
    PIPELINE_FAILING,
    PIPELINE_STALLED,
};

const char *pipeline_state_name(enum pipeline_state state);

/* Returns true for the states behind, failing and stalled. */
bool pipeline_state_is_fault(enum pipeline_state state);

/* Passes each finding of the stage to `render`, and returns the stage's state. */
enum pipeline_state pipeline_list_findings(struct findings *f);

struct pipeline_diagnosis {
    enum pipeline_state state;
    uint64_t node; /* The node at fault, or 0. */
    char cause[PIPELINE_CAUSE_BYTES]; /* The causes of all findings, or an empty text. */
};

void pipeline_diagnose(const struct node *n, const struct pipeline_view *view,
        const struct pipeline_stage *stage, struct pipeline_diagnosis *result);
