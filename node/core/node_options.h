/* Converts the settings to the options of the node and its cores. */
#pragma once

#include "conf/conf.h"
#include "node/core/node.h"

/* The caller fills in the rest: identity, addresses, facts about the machine, and
 * seeds. Texts are borrowed from `conf`. */
struct node_options node_options_of(const struct conf *conf);
