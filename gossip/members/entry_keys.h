/* The names of the KV entries that gossip itself reads. The node publishes them, together with
 * those in node/core/state/node_keys.h. */
#pragma once

/* The state of the node, as in LaminarDB. The value is "left" once the node has left. */
#define NODE_STATE_KEY "node:state"
/* Present if the node supports gossip in small datagrams (gossip/send.h). */
#define NODE_GOSSIP_KEY "weft:gossip"
/* Present if the node supports Weft's TCP protocol. */
#define NODE_PROTOCOL_KEY "weft:protocol"
