/* Converts the settings to the options of the node and its cores. */
#pragma once

#include "conf/conf.h"
#include "node/core/node.h"

/* Returns the options that follow from the settings. The caller must add the node's identity, its
 * addresses, the properties of the machine and the random seed. Strings are borrowed from
 * `conf`. */
struct node_options node_options_of(const struct conf *conf);
