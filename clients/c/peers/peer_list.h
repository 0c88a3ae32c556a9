/* Membership as a handle sees it: the list of peers, its changes, and the owners of keys. */
#pragma once

#include "clients/c/peers/peer_inbox.h"

enum {
    /* The number of departures that are remembered. A send to a peer whose departure has been
     * forgotten waits for that peer again. */
    PEER_DEPARTED_MAX = 256,
};

/* Initialize this with zeros. */
struct peer_list {
    uint64_t self;
    uint64_t *nodes; /* The nodes in the latest PEERS. */
    size_t count;
    uint8_t *sinks; /* The latest ROSTER, or NULL if the node runs release 0.9. */
    size_t sinks_bytes;
    /* The handles that were reported as LEFT, and whose nodes have no known new handle. */
    struct shuffle_sink_id departed[PEER_DEPARTED_MAX];
    size_t departed_count;
};

void peer_list_close(struct peer_list *list);

/* These handle ROSTER and PEERS, and return false if there is no memory. A ROSTER also queues LEFT
 * and JOINED if the inbox has the option WEFT_PEERS_WATCH. */
bool peer_list_set_sinks(struct peer_list *list, struct peer_inbox *in, struct bytes sinks);
bool peer_list_set_nodes(struct peer_list *list, const struct shuffle_wire_peers *peers);

/* Called when messages arrive. A message from a new handle on a departed peer's node allows sends
 * to that node again, even before JOINED is reported. A late message from the departed handle
 * itself does not. */
void peer_list_on_message(struct peer_list *list, const struct shuffle_wire_sender *sender);

bool peer_list_contains(const struct peer_list *list, uint64_t node);
bool peer_list_has_departed(const struct peer_list *list, uint64_t node);
