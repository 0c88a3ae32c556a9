/* Checks for backward compatibility with the nodes and clients of earlier releases. */
#pragma once

#include "shuffle/data_path/context.h"

/* True if the node does not support hashed records in this delivery mode. Releases 0.1 and 0.2 lack
 * that support in at-most-once stages: their sinks reject hashed records, and their sources strip
 * the hashes. The result is valid only once there is a link to the node. */
static inline bool shuffle_compat_lacks_hashes(
        const struct shuffle_streams *st, const struct shuffle_mode *mode, uint64_t node)
{
    return !mode->is_exactly_once && shuffle_members_is_old_release(&st->members, node);
}

/* True if the node understands a MARK that carries a CSV header. Releases 0.1 and 0.2 would mistake
 * it for the MARK of a cut. */
static inline bool shuffle_compat_accepts_header(const struct shuffle_streams *st, uint64_t node)
{
    return !shuffle_members_is_old_release(&st->members, node);
}

/* True if the attaching client can share the sink with other clients. In an exactly-once stage,
 * every such client must attach as a worker. Older clients cannot do that. */
static inline bool shuffle_compat_can_share(
        const struct shuffle_sink *sink, const struct shuffle_wire_attach *attach)
{
    if (sink->mode->is_exactly_once) {
        return sink->workers != NULL && shuffle_role_is_worker(attach->role);
    }
    return sink->format == SHUFFLE_FORMAT_WHOLE && attach->format == SHUFFLE_FORMAT_WHOLE;
}

/* True if the node is so old that it supports neither groups nor sending to a single node. Returns
 * false for a dead node, because it may be upgraded before it returns. */
static inline bool shuffle_compat_lacks_sending_to_peers(const struct shuffle_member *node)
{
    return node->live && node->speaks_weft && node->level < SHUFFLE_LEVEL_0_8;
}

/* True if the node is older than release 0.9, which introduced peer-to-peer messages. Such a node
 * would wrongly include the streams of peers in checkpoints. */
static inline bool shuffle_compat_lacks_handles(const struct shuffle_member *node)
{
    return node->live && node->speaks_weft && node->level < SHUFFLE_LEVEL_0_9;
}

/* True if the node is known to run release 0.9. Such a node does not tell its local peers that a
 * receiver is leaving, so they would keep sending to it. */
static inline bool shuffle_compat_ignores_leaving(const struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);

    return entry != NULL && entry->is_member && entry->facts.level == SHUFFLE_LEVEL_0_9;
}

/* True if a stream from the node may start with a window below SHUFFLE_FIRST_WINDOW_BYTES. The
 * sender must then request more credit with NEED. Releases up to 0.10 do not do that. */
static inline bool shuffle_compat_accepts_quiet_start(
        const struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);

    if (node == st->options.id) {
        return true;
    }
    return entry != NULL && entry->is_member && entry->facts.level >= SHUFFLE_LEVEL_0_11;
}

/* Returns the id of a live node that takes part in commits but is too old to reopen the name of a
 * finished source, or 0. With such a node, a source that fails in its second run could appear
 * finished. */
static inline uint64_t shuffle_compat_find_node_without_reruns(const struct shuffle_streams *st)
{
    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_member *node = &st->members.items[i].facts;

        if (node->live && node->can_commit && node->level < SHUFFLE_LEVEL_0_8) {
            return node->id;
        }
    }
    return 0;
}
