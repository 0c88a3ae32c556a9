/* Backward compatibility: the checks that the streams need only for nodes and clients of earlier
 * releases. */
#pragma once

#include "shuffle/data_path/context.h"

/* True if the node runs release 0.1 or 0.2 and that release does not support hashed records in this
 * delivery mode. Such a node rejects hashed records at its sinks, and removes the hashes at its
 * sources. The release of a node is known once there is a link to it. */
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

/* True if the attaching client can share the sink. An exactly-once client that does not attach with
 * the role of a worker, such as one that predates that role, must be the only one on its node. */
static inline bool shuffle_compat_can_share(
        const struct shuffle_sink *sink, const struct shuffle_wire_attach *attach)
{
    if (sink->mode->is_exactly_once) {
        return sink->workers != NULL && shuffle_role_is_worker(attach->role);
    }
    return sink->format == SHUFFLE_FORMAT_WHOLE && attach->format == SHUFFLE_FORMAT_WHOLE;
}

/* True if the node supports neither direct (single-destination) sources nor groups. A dead node
 * does not count, because it may return upgraded. */
static inline bool shuffle_compat_lacks_sending_to_peers(const struct shuffle_member *node)
{
    return node->live && node->speaks_weft && node->level < SHUFFLE_LEVEL_0_8;
}

/* True if the node predates peers (release 0.9), and so would wrongly include their streams in
 * checkpoints. */
static inline bool shuffle_compat_lacks_handles(const struct shuffle_member *node)
{
    return node->live && node->speaks_weft && node->level < SHUFFLE_LEVEL_0_9;
}

/* True if the node is known to run release 0.9. Such a node does not tell its handles that a
 * receiver is leaving, so they would keep sending to it. */
static inline bool shuffle_compat_ignores_leaving(const struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);

    return entry != NULL && entry->is_member && entry->facts.level == SHUFFLE_LEVEL_0_9;
}

/* True if the node is known to send NEED for a stream that begins with a window smaller than
 * SHUFFLE_FIRST_WINDOW_BYTES. Releases up to 0.10 would wait for credit without asking. */
static inline bool shuffle_compat_accepts_quiet_start(
        const struct shuffle_streams *st, uint64_t node)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);

    if (node == st->options.id) {
        return true;
    }
    return entry != NULL && entry->is_member && entry->facts.level >= SHUFFLE_LEVEL_0_11;
}

/* Returns a live node that takes part in commits but cannot reopen a finished source name, or 0.
 * With such a node, the table of names could show a failed source as finished. */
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
