/* Resource usage of this process, for metrics. */
#pragma once

#include "node/core/node.h"

/* Sets all facts but the start. */
void usage_measure(struct node_process_facts *facts);
