/* Resource usage of this process, for metrics. */
#pragma once

#include "node/core/node.h"

/* Sets all facts except the start time. */
void usage_measure(struct node_process_stats *facts);
