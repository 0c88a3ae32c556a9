/* Tells the commit core what the local sources and sinks need from other nodes, so that it probes
 * those nodes and can name a broken link (node/commit/state/links.h). */
#pragma once

#include "node/core/state/state.h"

void node_report_stream_use(struct node *n);
