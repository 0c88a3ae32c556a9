#include "commit/leader/idlers.h"

#include "base/array.h"
#include "base/sort.h"
#include "commit/acceptor/messenger.h"
#include "commit/state/participants.h"

/* --- requests --- */

static bool is_older(const struct epoch_presence *a, const struct epoch_presence *b)
{
    return a->generation != b->generation ? a->generation < b->generation : a->number < b->number;
}

/* Stores the request, unless a later one has overtaken it on another connection. The list is
 * bounded, because only members get an entry. */
static void note_request(struct commit *c, struct commit_idler next)
{
    struct commit_lead *lead = &c->lead;
    struct commit_idler *idler = commit_participants_find_idler(c, next.id);

    if (idler == NULL && commit_participants_find_node(c, next.id) != NULL) {
        size_t at = sort_position(
                &next.id, lead->idlers, lead->idlers_count, sizeof(next), sort_compare_id);

        *ARRAY_PUSH_AT(lead->idlers, lead->idlers_count, at) = next;
    } else if (idler != NULL && !is_older(&next.request, &idler->request)) {
        *idler = next;
    }
}

void commit_idlers_on_aside(struct commit *c, uint64_t from, const struct epoch_presence *request)
{
    if (c->lead.phase != COMMIT_PHASE_FOLLOWING &&
            commit_compare_terms(request->term, c->lead.term) == 0) {
        note_request(c, (struct commit_idler){.id = from, .request = *request, .is_aside = true});
    }
}

void commit_idlers_on_return(struct commit *c, uint64_t from, const struct epoch_presence *request)
{
    note_request(c, (struct commit_idler){.id = from, .request = *request, .awaits_welcome = true});
}

/* A member that has missed a decision would refuse the next cut, so it gets the state first. */
void commit_idlers_welcome(struct commit *c)
{
    for (size_t i = 0; c->lead.phase != COMMIT_PHASE_CUTTING && i < c->lead.idlers_count; i++) {
        struct commit_idler *idler = &c->lead.idlers[i];

        if (!idler->awaits_welcome) {
            continue;
        }
        idler->awaits_welcome = false;
        c->blocked.must_announce_members = true;
        if (idler->request.epoch < commit_head(c)) {
            commit_messenger_send_state(c, idler->id, EPOCH_STATE);
        }
        commit_messenger_send(
                c, idler->id, &(struct epoch_message){EPOCH_WELCOME, .presence = idler->request});
    }
}

/* --- cuts --- */

void commit_idlers_find_name_holders(struct commit *c)
{
    const struct shuffle_names *names = &c->decided.named_sources;

    for (size_t i = 0; i < c->lead.idlers_count; i++) {
        c->lead.idlers[i].holds_name = false;
    }
    for (size_t i = 0; c->lead.idlers_count > 0 && i < names->count; i++) {
        struct commit_idler *idler = commit_participants_find_idler(c, names->items[i].node);

        if (idler != NULL && idler->request.generation == names->items[i].generation) {
            idler->holds_name = true;
        }
    }
}

/* A node that has asked to return since the cut began still has no streams. A node that has left
 * is not listed, because no other node would take it for an idle one. */
void commit_idlers_describe_omitted(
        const struct commit *c, struct epoch_prepare_cut *prepare, uint64_t *absent)
{
    for (size_t i = 0; c->lead.idlers_count > 0 && i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];
        const struct shuffle_member *node = &entry->facts;
        const struct commit_idler *idler = commit_participants_find_idler(c, node->id);

        if (commit_participants_find(&c->lead, node->id) != NULL) {
            continue;
        }
        if (commit_participants_is_aside(c, entry) || (idler != NULL && idler->awaits_welcome)) {
            prepare->aside_checksum = epoch_add_to_checksum(prepare->aside_checksum, node->id);
        } else if (node->can_commit && (node->live || node->active || node->draining)) {
            absent[prepare->absent_count++] = node->id;
        }
    }
    prepare->absent = absent;
    if (prepare->aside_checksum == 0) {
        prepare->absent_count = 0;
    }
}

/* If the cut covers only stages with intervals of their own, further cuts probably follow soon. */
void commit_idlers_announce(struct commit *c, uint64_t now_ms, const struct epoch_value *value,
        const uint64_t *ids, size_t count)
{
    struct epoch_message msg = {EPOCH_DECIDED, .decided = *value};

    if (value->has_cut) {
        msg.decided.roster = (struct epoch_roster){.history = value->roster.history};
    }
    if (count == 0 || !commit_messenger_encode(c, &msg)) {
        return;
    }
    commit_messenger_postpone(c, now_ms, ids, count);
    if (!value->has_cut || !c->lead.is_cut_selective) {
        commit_messenger_flush(c);
    }
}
