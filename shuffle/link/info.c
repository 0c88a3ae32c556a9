#include "shuffle/link/info.h"

#include <string.h>

#include "shuffle/link/internal.h"

static const char *const remote_states[] = {
        [SHUFFLE_REMOTE_IDLE] = "idle",
        [SHUFFLE_REMOTE_RESOLVING] = "resolving",
        [SHUFFLE_REMOTE_CONNECTING] = "connecting",
        [SHUFFLE_REMOTE_LINKED] = "up",
        [SHUFFLE_REMOTE_BACKOFF] = "backoff",
        [SHUFFLE_REMOTE_STOPPED] = "refused",
};

static const char *const link_states[] = {
        [SHUFFLE_LINK_CONNECTING] = "connecting",
        [SHUFFLE_LINK_GREETING] = "greeting",
        [SHUFFLE_LINK_HELLO] = "greeting",
        [SHUFFLE_LINK_NAMED] = "greeting",
        [SHUFFLE_LINK_HELD] = "greeting",
        [SHUFFLE_LINK_UP] = "up",
        [SHUFFLE_LINK_CLOSING] = "closing",
        [SHUFFLE_LINK_FINISHING] = "closing",
};

static bool was_ever_used(const struct shuffle_remote *remote)
{
    return remote->state != SHUFFLE_REMOTE_IDLE || remote->count.frames_out > 0 ||
           remote->why[0] != '\0';
}

static void describe_remote(const struct shuffle_pool *pool, const struct shuffle_remote *remote,
        struct shuffle_info *row)
{
    const struct shuffle_link *link = shuffle_link_find(pool, remote->link);
    const char *keyword = strstr(remote->why, "vnodes: ");

    *row = (struct shuffle_info){
            .id = remote->id,
            .address = remote->tried,
            .dialect = remote->facts.speaks_weft ? SHUFFLE_WEFT_DIALECT : SHUFFLE_LAMINAR_DIALECT,
            .outgoing = true,
            .state = remote_states[remote->state],
            .queued_bytes = remote->pending.queued_bytes,
            .frames = remote->count.frames_out,
            .bytes = remote->count.bytes_out,
            .reconnects = remote->ups > 0 ? remote->ups - 1 : 0,
            .last_error = remote->why,
    };
    if (remote->close_reason == SHUFFLE_CLOSE_VNODES && keyword != NULL) {
        row->vnodes_mismatch = keyword + strlen("vnodes: ");
    }
    if (link != NULL) {
        row->is_encrypted = link->secure != NULL;
        row->cipher = shuffle_secure_cipher_name(link->secure);
        row->queued_bytes += link->out.queued_bytes;
        row->frames += link->count.frames_out;
        row->bytes += link->count.bytes_out;
    }
}

static void describe_link(const struct shuffle_link *link, struct shuffle_info *row)
{
    bool is_unread = link->is_read_stopped && link->state == SHUFFLE_LINK_UP;

    *row = (struct shuffle_info){
            .id = link->node,
            .address = link->address,
            .dialect = link->dialect,
            .is_encrypted = link->secure != NULL,
            .cipher = shuffle_secure_cipher_name(link->secure),
            .state = is_unread ? "unread" : link_states[link->state],
            .queued_bytes = link->out.queued_bytes,
            .frames = link->count.frames_in,
            .bytes = link->count.bytes_in,
            .last_error = "",
    };
}

bool shuffle_info_at(const struct shuffle_pool *pool, size_t index, struct shuffle_info *row)
{
    for (size_t i = 0; i < pool->remotes.count; i++) {
        const struct shuffle_remote *remote = pool->remotes.items[i];

        if (was_ever_used(remote) && index-- == 0) {
            describe_remote(pool, remote, row);
            return true;
        }
    }
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        const struct shuffle_link *link = pool->links[slot];

        if (link != NULL && !link->outgoing && link->node != 0 && index-- == 0) {
            describe_link(link, row);
            return true;
        }
    }
    return false;
}

uint64_t shuffle_info_received_ms(const struct shuffle_pool *pool, uint64_t node)
{
    uint64_t received_ms = 0;

    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        const struct shuffle_link *link = pool->links[slot];

        if (link != NULL && link->node == node && link->count.bytes_in > 0 &&
                link->received_ms > received_ms) {
            received_ms = link->received_ms;
        }
    }
    return received_ms;
}

bool shuffle_info_has_left(const struct shuffle_pool *pool, uint64_t id, uint64_t generation)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, id);

    return remote != NULL && generation != 0 && remote->left_generation == generation;
}
