#include "shuffle/link/remote.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "base/xmalloc.h"

void shuffle_remotes_init(struct shuffle_remotes *remotes, size_t max)
{
    *remotes = (struct shuffle_remotes){.max = max};
    remotes->items = xcalloc(max, sizeof(remotes->items[0]));
}

void shuffle_remotes_close(struct shuffle_remotes *remotes)
{
    while (remotes->count > 0) {
        shuffle_remotes_remove(remotes, remotes->items[remotes->count - 1]);
    }
    free(remotes->items);
    remotes->items = NULL;
}

static int compare_id(const void *id, const void *item)
{
    struct shuffle_remote *const *remote = item;

    return sort_compare_id(id, &(*remote)->id);
}

/* Returns the index at which the remote with this id is stored, or would be inserted. */
static size_t position_of(const struct shuffle_remotes *remotes, uint64_t id)
{
    return sort_position(
            &id, remotes->items, remotes->count, sizeof(remotes->items[0]), compare_id);
}

struct shuffle_remote *shuffle_remotes_find(const struct shuffle_remotes *remotes, uint64_t id)
{
    size_t position = position_of(remotes, id);

    if (position < remotes->count && remotes->items[position]->id == id) {
        return remotes->items[position];
    }
    return NULL;
}

struct shuffle_remote *shuffle_remotes_add(struct shuffle_remotes *remotes, uint64_t id)
{
    size_t position = position_of(remotes, id);
    struct shuffle_remote *remote;

    assert(shuffle_remotes_find(remotes, id) == NULL);
    if (remotes->count == remotes->max) {
        return NULL;
    }
    remote = xcalloc(1, sizeof(*remote));
    remote->id = id;
    array_insert(remotes->items, &remotes->count, position, sizeof(*remotes->items));
    remotes->items[position] = remote;
    return remote;
}

void shuffle_remotes_remove(struct shuffle_remotes *remotes, struct shuffle_remote *remote)
{
    size_t position = position_of(remotes, remote->id);

    assert(position < remotes->count && remotes->items[position] == remote);
    assert(outbox_is_empty(&remote->pending));
    array_remove(remotes->items, &remotes->count, position, 1, sizeof(*remotes->items));
    free(remote);
}

bool shuffle_remote_is_known(const struct shuffle_remote *remote)
{
    return remote->is_member || remote->is_registered;
}

/* For each state, a bit mask of the states that may follow it (see remote.h). */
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

void shuffle_remote_set_state(struct shuffle_remote *remote, enum shuffle_remote_state state)
{
    assert((next_states[remote->state] & 1 << state) != 0);
    remote->state = state;
}
