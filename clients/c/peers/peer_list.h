/* A handle's view of membership: the current list of peers, and the peers that have left. */
#pragma once

#include "clients/c/peers/peer_inbox.h"

enum {
    /* How many departed peers are remembered. A send to one of them fails at once, whereas a send
     * to any other absent peer first waits for it to appear. */
    PEER_DEPARTED_MAX = 256,
};

/* Initialize this with zeros. */
struct peer_list {
    uint64_t self;
    uint64_t *nodes; /* The nodes in the latest PEERS. */
    size_t count;
    uint8_t *sinks; /* The latest ROSTER, or NULL before the first one. */
    size_t sinks_bytes;
    /* The peers reported as LEFT. An entry is removed when a new handle appears on its node. */
    struct shuffle_sink_id departed[PEER_DEPARTED_MAX];
    size_t departed_count;
};

void peer_list_close(struct peer_list *list);

/* These store a ROSTER frame and a PEERS frame, respectively, and return false if memory runs out.
 * With WEFT_PEERS_WATCH, changes in the roster are queued as LEFT and JOINED notices. */
bool peer_list_set_sinks(struct peer_list *list, struct peer_inbox *in, struct bytes sinks);
bool peer_list_set_nodes(struct peer_list *list, const struct shuffle_wire_peers *peers);

/* Called when messages arrive. If a departed peer's node sends them from a new handle, the peer no
 * longer counts as departed, even before JOINED is reported. Late messages from the old handle
 * change nothing. */
void peer_list_on_message(struct peer_list *list, const struct shuffle_wire_sender *sender);

bool peer_list_contains(const struct peer_list *list, uint64_t node);
bool peer_list_has_departed(const struct peer_list *list, uint64_t node);
