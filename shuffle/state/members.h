/* Table of the other nodes, as the streams see them: sinks, published
 * placements, and our own link to each.
 *
 * The node copies the facts here from the gossip KV, and the links from the
 * connection pool. A member that gossip removes stays in the table without
 * facts while a link to it is up. Entries ascend by id. */
#pragma once

#include "shuffle/wire/wire.h"

struct shuffle_member_sink {
    struct bytes stage;
    uint64_t number;
    bool commits; /* it is an exactly-once sink */
};

/* `weft:place:STAGE` as a member publishes it. */
struct shuffle_member_placement {
    struct bytes stage;
    struct shuffle_wire_sinks sinks;
};

/* `weft:epochs`: what a node that commits knows of the epochs (node/commit/commit.h).
 * Version 0.2 of Weft does not publish it. */
struct shuffle_member_epochs {
    bool is_known;
    /* The node whose disk holds the only copy of the decisions, or 0 if a majority holds them. */
    uint64_t keeper;
    uint64_t epoch; /* a decided epoch at which `keeper` was valid */
    bool can_lead; /* its disk works, and it reaches other nodes */
    bool is_waiting; /* it needs an epoch, and the leader does not answer */
    /* It can remove source names. Weft 0.3 cannot. */
    bool can_forget;
    bool is_disk_failing;
    /* Its disk id (node/commit/roster.h). Weft 0.3 publishes none. */
    uint64_t disk;
    /* The history that it belongs to, or 0 if it can still join any. */
    uint64_t history;
};

struct shuffle_member {
    uint64_t id;
    uint64_t generation; /* the generation of the member's process, or 0 if not yet known */
    bool live; /* according to the failure detector */
    bool active; /* the member has published that it is active */
    bool draining; /* the member has published that it is leaving */
    bool speaks_weft;
    bool can_place; /* it takes part in placing at-most-once stages */
    bool can_commit; /* it has a disk, and takes part in commits */
    struct shuffle_member_epochs epochs;
    const struct shuffle_member_sink *sinks;
    size_t sinks_count;
    const struct shuffle_member_placement *places;
    size_t places_count;
};

struct shuffle_member_entry {
    struct shuffle_member facts; /* arrays and texts are our copy */
    bool is_member;
    uint32_t link; /* the established outgoing link, or 0 */
    uint64_t claimed_generation; /* the highest generation in an OPEN on a current link */
    uint32_t claimed_link;
    uint64_t last_live_generation; /* the latest that the failure detector found live */
    uint64_t dead_generation; /* the latest generation that was declared dead */
    uint64_t received_ms; /* when data last arrived on any of its links */
    uint8_t *memory; /* holds the arrays and texts of `facts` */
};

/* The table of members. A zeroed struct is an empty table. */
struct shuffle_members {
    struct shuffle_member_entry *items;
    size_t count;
    size_t capacity;
};

void shuffle_members_close(struct shuffle_members *m);

/* Returns the member's entry, or NULL if it is unknown. The pointer is valid until a member is
 * added or removed. */
struct shuffle_member_entry *shuffle_members_find(const struct shuffle_members *m, uint64_t id);

/* Finds the member's entry, or adds one without facts. */
struct shuffle_member_entry *shuffle_members_entry(struct shuffle_members *m, uint64_t id);

/* Replaces the facts. Everything is copied. */
void shuffle_members_set(struct shuffle_members *m, const struct shuffle_member *member);

/* Drops the facts, and the entry unless a link is up. */
void shuffle_members_remove(struct shuffle_members *m, uint64_t id);

/* Records the generation of a source of the peer, for as long as the link is
 * up: any process can connect and claim one, and only gossip confirms it. True
 * if it is newer than the published generation. */
bool shuffle_members_note_claim(
        struct shuffle_member_entry *entry, uint32_t link, uint64_t generation);

/* Drops the claim. Returns the member whose outgoing link this was, or NULL. */
struct shuffle_member_entry *shuffle_members_link_down(struct shuffle_members *m, uint32_t link);

/* True if a newer generation is published, or has sent OPEN. */
bool shuffle_members_has_restarted(
        const struct shuffle_members *m, uint64_t id, uint64_t generation);

/* True if that generation of the member is dead, was removed, or has restarted. */
bool shuffle_members_is_dead(const struct shuffle_members *m, uint64_t id, uint64_t generation);

/* True if the member is known to run Weft 0.1 or 0.2. */
bool shuffle_members_is_old_release(const struct shuffle_members *m, uint64_t id);

/* True if the member's sinks and placements may be used. */
bool shuffle_members_is_usable(const struct shuffle_member_entry *entry);

/* True if this node saw that generation live, and then declared it dead, even if it was
 * found live again since. */
bool shuffle_members_was_declared_dead(
        const struct shuffle_members *m, uint64_t id, uint64_t generation);
