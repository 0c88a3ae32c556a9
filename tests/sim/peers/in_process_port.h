/* The connections of a simulated handle to a node in its own process. Like those of an embedded
 * node, they call the node directly, and pass large frames by reference. */
#pragma once

#include "tests/sim/peers/library.h"

/* Replaces those functions of a library's sockets that differ. */
void in_process_port_install(struct port_io *io);
