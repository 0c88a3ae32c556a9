/* The request register_peer, with which a program sets the address of another node.
 *
 * The connection pool stores the address as it does for the setting shuffle.peer, until the node
 * stops. Members need room in the same table, so at most NODE_REGISTERED_MAX ids can be registered.
 * Further ids are refused, but an address can always be replaced. */
#pragma once

#include "node/core/requests/answer.h"

enum {
    NODE_REGISTERED_MAX = 1024,
};

node_handler node_request_register_peer;
