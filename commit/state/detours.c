#include "commit/state/detours.h"

#include "base/array.h"
#include "base/macros.h"
#include "commit/state/links.h"
#include "commit/state/participants.h"

enum {
    HOLD_MIN_MS = 10000,
    HOLD_MAX_MS = 320000,
    /* A stage whose sources have ended on a node may get new ones there, so that node still counts,
     * but a running source counts this many times as much. */
    SOURCE_WEIGHT = 1024,
};

/* True if no node has published a job of the stage (shuffle_sink_has_job). */
static bool may_take_detour(const struct commit *c, struct bytes stage)
{
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);
        const struct control_detours *d = &control_epochs_of(&entry->facts)->detours;

        if (commit_participants_include(c, entry) &&
                array_find_bytes(d->jobs, d->jobs_count, sizeof(*d->jobs), stage) != NULL) {
            return false;
        }
    }
    return commit_find_unpartitioned_sinks(c, stage) != NULL;
}

/* --- this node's links --- */

bool commit_detours_is_missed_by(const struct commit *c, uint64_t id)
{
    const struct control_detours *d = &commit_participants_record(c, id)->detours;

    return array_has_u64(d->unanswering, d->unanswering_count, c->options.id);
}

static bool is_severed(const struct commit *c, uint64_t id)
{
    return commit_links_is_unreachable(c, id) && commit_detours_is_missed_by(c, id) &&
           commit_links_can_be_served(c);
}

bool commit_detours_is_severed(const struct commit *c, struct bytes stage, uint64_t id)
{
    return is_severed(c, id) && may_take_detour(c, stage);
}

static void update_hold(const struct commit *c, uint64_t now_ms, struct commit_link *link)
{
    if (is_severed(c, link->id)) {
        if (now_ms >= link->avoided_until_ms) {
            link->hold_ms = MIN(MAX(2 * link->hold_ms, HOLD_MIN_MS), HOLD_MAX_MS);
        }
        link->avoided_until_ms = now_ms + link->hold_ms;
    } else if (now_ms >= link->avoided_until_ms + HOLD_MAX_MS) {
        link->hold_ms = 0;
    }
}

/* Stages stay listed without sources, so that short-lived sources do not keep moving keys. */
static size_t merge_sources(const struct control_detours *local, const struct control_detours *last,
        struct control_stage_number merged[static COMMIT_STAGES_MAX])
{
    size_t count = 0;

    for (; count < local->sources_count; count++) {
        merged[count] = local->sources[count];
    }
    for (size_t i = 0; i < last->sources_count && count < COMMIT_STAGES_MAX; i++) {
        if (array_find_bytes(merged, count, sizeof(*merged), last->sources[i].stage) == NULL) {
            merged[count++] = (struct control_stage_number){last->sources[i].stage, 0};
        }
    }
    return count;
}

bool commit_detours_publish(struct commit *c, uint64_t now_ms, const struct control_detours *local)
{
    struct control_epochs own = *commit_self(c)->epochs;
    uint64_t unanswering[COMMIT_REPORTS_MAX];
    uint64_t avoided[COMMIT_REPORTS_MAX];
    struct control_stage_number sources[COMMIT_STAGES_MAX];
    struct control_detours next = {.unanswering = unanswering,
            .avoided = avoided,
            .sources = sources,
            .jobs = local->jobs,
            .jobs_count = local->jobs_count};

    for (size_t i = 0; i < c->links.count; i++) {
        struct commit_link *link = &c->links.items[i];

        update_hold(c, now_ms, link);
        if (commit_links_is_unreachable(c, link->id) && commit_links_can_be_served(c) &&
                next.unanswering_count < COMMIT_REPORTS_MAX) {
            unanswering[next.unanswering_count++] = link->id;
        }
        if (now_ms < link->avoided_until_ms && next.avoided_count < COMMIT_REPORTS_MAX) {
            avoided[next.avoided_count++] = link->id;
        }
    }
    if (next.avoided_count > 0) {
        next.sources_count = merge_sources(local, &own.detours, sources);
    }
    own.detours = next;
    if (control_epochs_are_equal(&own, commit_self(c)->epochs)) {
        return false;
    }
    control_epochs_set(&c->own, c->options.id, &own);
    commit_agenda_add(c, COMMIT_DUE_PLAN);
    return true;
}

/* --- choosing sinks --- */

/* Returns the weight of the sources on the i-th node if they avoid the node `id`, or else 0. */
static uint64_t weight_at(const struct commit *c, size_t i, struct bytes stage, uint64_t id)
{
    const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);
    const struct control_detours *d = &control_epochs_of(&entry->facts)->detours;
    const struct control_stage_number *sources =
            array_find_bytes(d->sources, d->sources_count, sizeof(*sources), stage);

    if (sources == NULL || !array_has_u64(d->avoided, d->avoided_count, id) ||
            !commit_participants_include(c, entry)) {
        return 0;
    }
    return 1 + SOURCE_WEIGHT * sources->number;
}

uint64_t commit_detours_find_avoider(const struct commit *c, struct bytes stage, uint64_t id)
{
    for (size_t i = 0; i <= c->members->count; i++) {
        if (weight_at(c, i, stage, id) > 0 && may_take_detour(c, stage)) {
            return commit_participants_node_at(c, i)->facts.id;
        }
    }
    return 0;
}

static bool is_any_node_avoided(const struct commit *c)
{
    for (size_t i = 0; i <= c->members->count; i++) {
        if (control_epochs_of(&commit_participants_node_at(c, i)->facts)->detours.avoided_count >
                0) {
            return true;
        }
    }
    return false;
}

uint64_t commit_detours_choose(const struct commit *c, struct bytes stage, struct bytes packed)
{
    const struct shuffle_wire_sinks sinks = {.packed = packed};
    uint64_t least = UINT64_MAX;
    uint64_t best = 0;

    if (!is_any_node_avoided(c) || !may_take_detour(c, stage)) {
        return 0;
    }
    for (size_t k = 0; k < shuffle_wire_sinks_count(&sinks) && least > 0; k++) {
        const struct shuffle_sink_id sink = shuffle_wire_sink_at(&sinks, k);
        uint64_t weight = 0;

        for (size_t i = 0; i <= c->members->count; i++) {
            weight += weight_at(c, i, stage, sink.node);
        }
        if (weight < least || (weight == least && commit_is_placed(c, stage, &sink))) {
            least = weight;
            best = sink.node;
        }
    }
    return best;
}

bool commit_detours_are_alike(const struct commit *c, struct bytes stage, uint64_t a, uint64_t b)
{
    for (size_t i = 0; i <= c->members->count; i++) {
        if (weight_at(c, i, stage, a) != weight_at(c, i, stage, b)) {
            return false;
        }
    }
    return true;
}
