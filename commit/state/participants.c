#include "commit/state/participants.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "base/xmalloc.h"
#include "commit/state/history.h"

/* --- nodes --- */

bool commit_participants_is_too_old(const struct commit *c, const struct shuffle_member *facts)
{
    return facts->can_commit && facts->level < COMMIT_EXTENDED_ARCHIVE_LEVEL &&
           (commit_archive_is_extended(&c->decided.archive) ||
                   c->acceptor.accepted.decoded.extends_archive);
}

bool commit_participants_can_extend_archive(const struct commit *c)
{
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (entry->facts.level < COMMIT_EXTENDED_ARCHIVE_LEVEL &&
                commit_participants_can_commit(c, entry)) {
            return false;
        }
    }
    return true;
}

bool commit_participants_can_commit(
        const struct commit *c, const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && entry->facts.can_commit &&
           (c->decided.roster.history == 0 || control_has_disk_id(&entry->facts)) &&
           !commit_history_is_foreign(c, &entry->facts) &&
           !commit_participants_is_too_old(c, &entry->facts);
}

bool commit_participants_include(const struct commit *c, const struct shuffle_member_entry *entry)
{
    return commit_participants_can_commit(c, entry) &&
           (entry->facts.active || entry->facts.draining);
}

bool commit_participants_include_id(const struct commit *c, uint64_t id)
{
    const struct shuffle_member_entry *entry = commit_participants_find_node(c, id);

    return entry != NULL && commit_participants_include(c, entry);
}

bool commit_participants_include_run(const struct commit *c, uint64_t id, uint64_t generation)
{
    return commit_participants_include_id(c, id) &&
           commit_participants_find_node(c, id)->facts.generation == generation;
}

size_t commit_participants_count(const struct commit *c, bool only_active)
{
    size_t count = 0;

    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);

        if (commit_participants_include(c, entry) && (entry->facts.active || !only_active)) {
            count++;
        }
    }
    return count;
}

const struct shuffle_member_entry *commit_participants_node_at(const struct commit *c, size_t i)
{
    const struct shuffle_member_entry *others = c->members->items;
    uint64_t own = c->options.id;

    if (i > 0 && others[i - 1].facts.id >= own) {
        return &others[i - 1];
    }
    return i < c->members->count && others[i].facts.id < own ? &others[i] : c->own.items;
}

const struct shuffle_member_entry *commit_participants_find_node(
        const struct commit *c, uint64_t id)
{
    return id == c->options.id ? c->own.items : shuffle_members_find(c->members, id);
}

const struct control_epochs *commit_participants_record(const struct commit *c, uint64_t id)
{
    static const struct shuffle_member unknown;
    const struct shuffle_member_entry *entry = commit_participants_find_node(c, id);

    return control_epochs_of(entry != NULL ? &entry->facts : &unknown);
}

bool commit_participants_is_diskless(const struct commit *c, uint64_t id)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(c->members, id);

    return entry != NULL && entry->facts.live && entry->facts.active && entry->facts.speaks_weft &&
           !entry->facts.can_commit;
}

bool commit_participants_is_silent(const struct commit *c, uint64_t id)
{
    return array_find_id(c->blocked.silent, c->blocked.silent_count, sizeof(*c->blocked.silent),
                   id) != NULL;
}

struct commit_idler *commit_participants_find_idler(const struct commit *c, uint64_t id)
{
    return sort_find_id(c->lead.idlers, c->lead.idlers_count, sizeof(*c->lead.idlers), id);
}

/* The leader places the sinks that gossip shows, possibly before their node has asked to return. */
bool commit_participants_is_aside(const struct commit *c, const struct shuffle_member_entry *entry)
{
    const struct commit_idler *idler = commit_participants_find_idler(c, entry->facts.id);

    return idler != NULL && idler->is_aside && !idler->holds_name &&
           idler->request.generation == entry->facts.generation && entry->facts.sinks_count == 0 &&
           commit_participants_include(c, entry);
}

bool commit_participants_hold_name(const struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_member_entry *entry =
            name->node == 0 ? NULL : commit_participants_find_node(c, name->node);

    return entry != NULL && entry->facts.live && entry->facts.generation == name->generation;
}

/* --- participants --- */

static bool is_asked(const struct commit *c, const struct shuffle_member_entry *entry,
        enum commit_audience audience)
{
    if (entry == c->own.items) {
        return true;
    }
    if (!commit_participants_include(c, entry)) {
        return false;
    }
    return audience == COMMIT_ASKS_ALL || (!commit_participants_is_silent(c, entry->facts.id) &&
                                                  !commit_participants_is_aside(c, entry));
}

void commit_participants_rebuild(struct commit *c, uint64_t now_ms, enum commit_audience audience)
{
    struct commit_lead *lead = &c->lead;

    free(lead->participants);
    lead->participants = xcalloc(c->members->count + 1, sizeof(*lead->participants));
    lead->participants_count = 0;
    lead->answers = 0;
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);

        if (is_asked(c, entry, audience)) {
            lead->participants[lead->participants_count++] =
                    (struct commit_participant){.id = entry->facts.id,
                            .generation = entry->facts.generation,
                            .heard_ms = now_ms};
        }
    }
}

struct commit_participant *commit_participants_find(const struct commit_lead *lead, uint64_t id)
{
    return array_find_id(
            lead->participants, lead->participants_count, sizeof(*lead->participants), id);
}

bool commit_participants_count_answer(struct commit_lead *lead, uint64_t from, uint64_t disk)
{
    struct commit_participant *participant = commit_participants_find(lead, from);

    if (participant == NULL || participant->has_answered) {
        return false;
    }
    participant->has_answered = true;
    participant->disk = disk;
    lead->answers++;
    return true;
}
