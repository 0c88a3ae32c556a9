#include "shuffle/link/peer.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "base/xmalloc.h"

void shuffle_peers_init(struct shuffle_peers *peers, size_t max)
{
    *peers = (struct shuffle_peers){.max = max};
    peers->items = xcalloc(max, sizeof(peers->items[0]));
}

void shuffle_peers_close(struct shuffle_peers *peers)
{
    while (peers->count > 0) {
        shuffle_peers_remove(peers, peers->items[peers->count - 1]);
    }
    free(peers->items);
    peers->items = NULL;
}

static int compare_id(const void *id, const void *item)
{
    struct shuffle_peer *const *peer = item;

    return sort_compare_id(id, &(*peer)->id);
}

/* Returns the index of the first peer whose id is at least `id`, or the number of peers if there is
 * none. */
static size_t position_of(const struct shuffle_peers *peers, uint64_t id)
{
    return sort_position(&id, peers->items, peers->count, sizeof(peers->items[0]), compare_id);
}

struct shuffle_peer *shuffle_peers_find(const struct shuffle_peers *peers, uint64_t id)
{
    size_t position = position_of(peers, id);

    if (position < peers->count && peers->items[position]->id == id) {
        return peers->items[position];
    }
    return NULL;
}

struct shuffle_peer *shuffle_peers_add(struct shuffle_peers *peers, uint64_t id)
{
    size_t position = position_of(peers, id);
    struct shuffle_peer *peer;

    assert(shuffle_peers_find(peers, id) == NULL);
    if (peers->count == peers->max) {
        return NULL;
    }
    peer = xcalloc(1, sizeof(*peer));
    peer->id = id;
    array_insert(peers->items, &peers->count, position, sizeof(*peers->items));
    peers->items[position] = peer;
    return peer;
}

void shuffle_peers_remove(struct shuffle_peers *peers, struct shuffle_peer *peer)
{
    size_t position = position_of(peers, peer->id);

    assert(position < peers->count && peers->items[position] == peer);
    assert(outbox_is_empty(&peer->pending));
    array_remove(peers->items, &peers->count, position, 1, sizeof(*peers->items));
    free(peer);
}

bool shuffle_peer_is_known(const struct shuffle_peer *peer)
{
    return peer->is_member || peer->is_registered;
}

const struct addr *shuffle_peer_candidate(const struct shuffle_peer *peer)
{
    if (peer->is_registered && !peer->registered_failed) {
        return &peer->registered_addr;
    }
    return peer->discovered.family == ADDR_NONE ? NULL : &peer->discovered;
}

/* The transitions of the diagram in peer.h, with one bit for each state that may follow. */
static const uint8_t next_states[] = {
        [SHUFFLE_PEER_IDLE] = 1 << SHUFFLE_PEER_RESOLVING | 1 << SHUFFLE_PEER_CONNECTING |
                              1 << SHUFFLE_PEER_BACKOFF,
        [SHUFFLE_PEER_RESOLVING] = 1 << SHUFFLE_PEER_CONNECTING | 1 << SHUFFLE_PEER_BACKOFF,
        [SHUFFLE_PEER_CONNECTING] = 0xff & ~(1 << SHUFFLE_PEER_IDLE),
        [SHUFFLE_PEER_LINKED] =
                1 << SHUFFLE_PEER_IDLE | 1 << SHUFFLE_PEER_BACKOFF | 1 << SHUFFLE_PEER_STOPPED,
        [SHUFFLE_PEER_BACKOFF] = 1 << SHUFFLE_PEER_IDLE,
        [SHUFFLE_PEER_STOPPED] = 1 << SHUFFLE_PEER_IDLE,
};

void shuffle_peer_set_state(struct shuffle_peer *peer, enum shuffle_peer_state state)
{
    assert((next_states[peer->state] & 1 << state) != 0);
    peer->state = state;
}
