/* Resource usage of this process, for metrics. */
#pragma once

#include "node/core/node.h"

/* Measures the process, and sets every field except the start time. */
void usage_measure(struct node_process_stats *facts);
