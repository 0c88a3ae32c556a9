#include "node/commit/state/placement_table.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

/* Returns the index of the stage's placement, or `placements_count` if it has none. */
static size_t find_index(const struct commit *c, struct bytes stage)
{
    size_t i = 0;

    while (i < c->decided.placements_count &&
            !bytes_equal_text(stage, c->decided.placements[i].stage)) {
        i++;
    }
    return i;
}

const struct commit_placement *commit_placement_table_find(
        const struct commit *c, struct bytes stage)
{
    size_t i = find_index(c, stage);

    return i < c->decided.placements_count ? &c->decided.placements[i] : NULL;
}

struct commit_placement *commit_placement_table_find_mutable(struct commit *c, struct bytes stage)
{
    size_t i = find_index(c, stage);

    return i < c->decided.placements_count ? &c->decided.placements[i] : NULL;
}

static void free_placement(struct commit_placement *placement)
{
    free((void *)(uintptr_t)placement->sinks.packed.data);
}

/* If the table is full, the stage evicts the one that was added first. All releases follow this
 * rule; see policy/placement_plan.c for how the leader chooses another victim. */
static struct commit_placement *add_placement(struct commit *c, struct bytes stage)
{
    struct commit_placement *placement;

    if (c->decided.placements_count == COMMIT_STAGES_MAX) {
        free_placement(&c->decided.placements[0]);
        c->decided.placements_count--;
        memmove(&c->decided.placements[0], &c->decided.placements[1],
                c->decided.placements_count * sizeof(c->decided.placements[0]));
    }
    placement = &c->decided.placements[c->decided.placements_count++];
    *placement = (struct commit_placement){.cut_epoch = c->decided.cut_epoch};
    memcpy(placement->stage, stage.data, stage.size);
    return placement;
}

void commit_placement_table_set(
        struct commit *c, const struct shuffle_cut_placement *placements, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct commit_placement *placement =
                commit_placement_table_find_mutable(c, placements[i].stage);
        struct bytes packed = placements[i].sinks.packed;
        struct bytes owners = placements[i].sinks.owners;
        uint8_t *copy = xmalloc(packed.size + owners.size + 1);
        struct writer w = writer_of(copy, packed.size + owners.size);

        writer_put(&w, packed);
        writer_put(&w, owners);
        if (placement == NULL) {
            placement = add_placement(c, placements[i].stage);
        }
        free_placement(placement);
        placement->pace.rest_until_ms = 0;
        placement->sinks = (struct shuffle_wire_sinks){.epoch = placements[i].sinks.epoch,
                .packed = bytes_of(copy, packed.size),
                .owners = bytes_of(copy + packed.size, owners.size)};
    }
}

void commit_placement_table_clear(struct commit *c)
{
    while (c->decided.placements_count > 0) {
        free_placement(&c->decided.placements[--c->decided.placements_count]);
    }
}

void commit_placement_table_replace(struct commit *c, const struct epoch_state *state)
{
    commit_agenda_add(c, COMMIT_DUE_PLAN);
    c->decided.cut_epoch = state->cut_epoch;
    commit_placement_table_clear(c);
    commit_placement_table_set(c, state->placements, state->placements_count);
    for (size_t i = 0; i < state->lagging_count; i++) {
        struct commit_placement *placement =
                commit_placement_table_find_mutable(c, state->lagging[i].stage);

        if (placement != NULL) {
            placement->cut_epoch = state->lagging[i].epoch;
        }
    }
}

bool commit_placement_table_lists_sink(struct bytes packed, const struct shuffle_sink_id *sink)
{
    const struct shuffle_wire_sinks sinks = {.packed = packed};

    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        struct shuffle_sink_id other = shuffle_wire_sink_at(&sinks, i);

        if (shuffle_wire_is_same_sink(&other, sink)) {
            return true;
        }
    }
    return false;
}

bool commit_placement_table_is_placed(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    const struct commit_placement *placement = commit_placement_table_find(c, stage);

    return placement != NULL && commit_placement_table_lists_sink(placement->sinks.packed, sink);
}

void commit_placement_table_mark_due(struct commit *c, struct bytes stage)
{
    struct commit_placement *placement = commit_placement_table_find_mutable(c, stage);

    if (placement != NULL) {
        placement->demand.is_due = true;
    }
}
