#include "node/commit/state/participants.h"

#include <stdlib.h>

#include "base/xmalloc.h"
#include "node/commit/state/history.h"
#include "node/control/compat.h"

/* --- nodes --- */

bool commit_participants_can_commit(
        const struct commit *c, const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && entry->facts.can_commit &&
           (c->decided.roster.history == 0 || compat_knows_voters(&entry->facts)) &&
           !commit_history_is_foreign(c, &entry->facts);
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

uint64_t commit_participants_find_without_feature(
        const struct commit *c, bool (*has_feature)(const struct shuffle_member *))
{
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (commit_participants_include(c, entry) && !has_feature(&entry->facts)) {
            return entry->facts.id;
        }
    }
    return 0;
}

uint64_t commit_participants_find_unable_node(const struct commit *c)
{
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (entry->is_member && entry->facts.live && entry->facts.active &&
                !commit_participants_can_commit(c, entry) &&
                !commit_history_is_foreign(c, &entry->facts)) {
            return entry->facts.id;
        }
    }
    return 0;
}

bool commit_participants_is_silent(const struct commit *c, uint64_t id)
{
    for (size_t i = 0; i < c->blocked.silent_count; i++) {
        if (c->blocked.silent[i].id == id) {
            return true;
        }
    }
    return false;
}

bool commit_participants_can_skip_stages(const struct commit *c)
{
    return commit_participants_find_without_feature(c, compat_knows_blocked) == 0;
}

bool commit_participants_hold_name(const struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_member_entry *entry =
            name->node == 0 ? NULL : commit_participants_find_node(c, name->node);

    return entry != NULL && entry->facts.live && entry->facts.generation == name->generation;
}

/* --- participants --- */

/* Both lists are in ascending order of id. */
static void copy_idle_flags(
        struct commit_lead *lead, const struct commit_participant *before, size_t count)
{
    size_t k = 0;

    for (size_t i = 0; i < lead->participants_count; i++) {
        struct commit_participant *participant = &lead->participants[i];

        while (k < count && before[k].id < participant->id) {
            k++;
        }
        participant->is_idle = k < count && before[k].id == participant->id && before[k].is_idle;
    }
}

void commit_participants_rebuild(struct commit *c, uint64_t now_ms, enum commit_audience audience)
{
    struct commit_lead *lead = &c->lead;
    struct commit_participant *before = lead->participants;
    size_t before_count = before == NULL ? 0 : lead->participants_count;

    lead->participants = xcalloc(c->members->count + 1, sizeof(*lead->participants));
    lead->participants_count = 0;
    lead->answers = 0;
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);
        uint64_t id = entry->facts.id;

        if (entry == c->own.items || (commit_participants_include(c, entry) &&
                                             (audience == COMMIT_WITH_SILENT ||
                                                     !commit_participants_is_silent(c, id)))) {
            lead->participants[lead->participants_count++] = (struct commit_participant){
                    .id = id, .generation = entry->facts.generation, .heard_ms = now_ms};
        }
    }
    copy_idle_flags(lead, before, before_count);
    free(before);
}

struct commit_participant *commit_participants_find(const struct commit_lead *lead, uint64_t id)
{
    for (size_t i = 0; i < lead->participants_count; i++) {
        if (lead->participants[i].id == id) {
            return &lead->participants[i];
        }
    }
    return NULL;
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
