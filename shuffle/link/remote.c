#include "shuffle/link/remote.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "base/xmalloc.h"

void shuffle_remotes_init(struct shuffle_remotes *peers, size_t max)
{
    *peers = (struct shuffle_remotes){.max = max};
    peers->items = xcalloc(max, sizeof(peers->items[0]));
}

void shuffle_remotes_close(struct shuffle_remotes *peers)
{
    while (peers->count > 0) {
        shuffle_remotes_remove(peers, peers->items[peers->count - 1]);
    }
    free(peers->items);
    peers->items = NULL;
}

static int compare_id(const void *id, const void *item)
{
    struct shuffle_remote *const *peer = item;

    return sort_compare_id(id, &(*peer)->id);
}

/* Returns the index of the first peer whose id is at least `id`, or the number of peers if there is
 * none. */
static size_t position_of(const struct shuffle_remotes *peers, uint64_t id)
{
    return sort_position(&id, peers->items, peers->count, sizeof(peers->items[0]), compare_id);
}

struct shuffle_remote *shuffle_remotes_find(const struct shuffle_remotes *peers, uint64_t id)
{
    size_t position = position_of(peers, id);

    if (position < peers->count && peers->items[position]->id == id) {
        return peers->items[position];
    }
    return NULL;
}

struct shuffle_remote *shuffle_remotes_add(struct shuffle_remotes *peers, uint64_t id)
{
    size_t position = position_of(peers, id);
    struct shuffle_remote *peer;

    assert(shuffle_remotes_find(peers, id) == NULL);
    if (peers->count == peers->max) {
        return NULL;
    }
    peer = xcalloc(1, sizeof(*peer));
    peer->id = id;
    array_insert(peers->items, &peers->count, position, sizeof(*peers->items));
    peers->items[position] = peer;
    return peer;
}

void shuffle_remotes_remove(struct shuffle_remotes *peers, struct shuffle_remote *peer)
{
    size_t position = position_of(peers, peer->id);

    assert(position < peers->count && peers->items[position] == peer);
    assert(outbox_is_empty(&peer->pending));
    array_remove(peers->items, &peers->count, position, 1, sizeof(*peers->items));
    free(peer);
}

bool shuffle_remote_is_known(const struct shuffle_remote *peer)
{
    return peer->is_member || peer->is_registered;
}

const struct addr *shuffle_remote_candidate(const struct shuffle_remote *peer)
{
    if (peer->is_registered && !peer->registered_failed) {
        return &peer->registered_addr;
    }
    return peer->discovered.family == ADDR_NONE ? NULL : &peer->discovered;
}

/* The transitions of the diagram in remote.h, with one bit for each state that may follow. */
static const uint8_t next_states[] = {
        [SHUFFLE_REMOTE_IDLE] = 1 << SHUFFLE_REMOTE_RESOLVING | 1 << SHUFFLE_REMOTE_CONNECTING |
                                1 << SHUFFLE_REMOTE_BACKOFF,
        [SHUFFLE_REMOTE_RESOLVING] = 1 << SHUFFLE_REMOTE_CONNECTING | 1 << SHUFFLE_REMOTE_BACKOFF,
        [SHUFFLE_REMOTE_CONNECTING] = 0xff & ~(1 << SHUFFLE_REMOTE_IDLE),
        [SHUFFLE_REMOTE_LINKED] = 1 << SHUFFLE_REMOTE_IDLE | 1 << SHUFFLE_REMOTE_BACKOFF |
                                  1 << SHUFFLE_REMOTE_STOPPED,
        [SHUFFLE_REMOTE_BACKOFF] = 1 << SHUFFLE_REMOTE_IDLE,
        [SHUFFLE_REMOTE_STOPPED] = 1 << SHUFFLE_REMOTE_IDLE,
};

void shuffle_remote_set_state(struct shuffle_remote *peer, enum shuffle_remote_state state)
{
    assert((next_states[peer->state] & 1 << state) != 0);
    peer->state = state;
}
