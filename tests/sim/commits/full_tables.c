#include "tests/sim/commits/full_tables.h"

#include <stdlib.h>

#include "commit/acceptor/messenger.h"
#include "shuffle/exactly_once/tables/unfinished.h"

enum {
    LIMIT_MS = 120000,
    /* The earliest epoch in which a source can end, so the added entries are evicted first. */
    OLD_EPOCH = COMMIT_EVICTED_EPOCH + 1,
};

/* Returns NULL unless the node is running and has a disk. */
static struct commit *core_of(struct world *w, uint64_t number)
{
    struct node *node = world_node(w, number);

    return node != NULL && node->commit.options.has_disk ? &node->commit : NULL;
}

/* While this holds, no message is under way whose state a node would adopt. */
static bool have_same_stored_state(struct world *w, uint64_t unused)
{
    const struct commit *previous = NULL;

    (void)unused;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct commit *c = core_of(w, i);

        if (c == NULL) {
            continue;
        }
        if (!commit_is_durable(c) ||
                (previous != NULL && commit_head(c) != commit_head(previous))) {
            return false;
        }
        previous = c;
    }
    return true;
}

static void await_same_stored_state(struct world *w)
{
    if (!world_within(w, have_same_stored_state, 0, LIMIT_MS)) {
        world_fail(w, 0, "the nodes do not store the same state");
    }
}

static void fill_node(struct commit *c, size_t names)
{
    const struct bytes stage = bytes_text("archive");
    struct commit_decided *d = &c->decided;
    char text[SHUFFLE_NOTE_NAME_BYTES];

    while (d->named_sources.count < names) {
        (void)snprintf(text, sizeof(text), "export-%zu", d->named_sources.count);
        shuffle_names_set(&d->named_sources, &(struct shuffle_name){.stage = stage,
                                                     .name = bytes_text(text),
                                                     .records = 1,
                                                     .ended = OLD_EPOCH});
    }
    for (uint32_t number = 1; number <= names / 2; number++) {
        const struct shuffle_source_id lost = {.node = 1, .generation = 1, .number = number};
        const struct shuffle_name note = shuffle_unfinished_note(stage, &lost, text);

        shuffle_unfinished_apply(&d->unfinished, &d->named_sources, &note, OLD_EPOCH);
    }
    /* No epoch contains these entries, so only a snapshot can store them. */
    commit_journal_abandon_file(&c->disk.journal);
    c->disk.changed_version++;
}

void full_tables_fill(struct world *w, size_t names)
{
    await_same_stored_state(w);
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        struct commit *c = core_of(w, i);

        if (c != NULL) {
            fill_node(c, names);
            node_leave_fast_path(world_node(w, i));
        }
    }
    await_same_stored_state(w);
}

/* Returns a listing of an archive with that many names. The caller frees its data. */
static struct writer make_archive(size_t names)
{
    const uint8_t position[SHUFFLE_POSITION_MAX] = {0};
    struct commit_archive archive = {.count = 0};
    struct writer listing = {.data = NULL};
    char text[SHUFFLE_STAGE_MAX + 1];

    for (size_t i = 0; i < names; i++) {
        (void)snprintf(text, sizeof(text), "old-%zu", i);
        commit_archive_add(&archive, &(struct shuffle_name){.stage = bytes_text("archive"),
                                             .name = bytes_text(text),
                                             .ended = OLD_EPOCH,
                                             .position = bytes_of(position, sizeof(position))});
        commit_archive_condense(&archive);
    }
    (void)commit_archive_list(&archive, bytes_of(NULL, 0), SIZE_MAX, &listing);
    commit_archive_close(&archive);
    return listing;
}

void full_tables_fill_archive(struct world *w, size_t names)
{
    struct writer listing = make_archive(names);

    await_same_stored_state(w);
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        struct commit *c = core_of(w, i);

        if (c == NULL) {
            continue;
        }
        (void)commit_archive_receive(&c->decided.archive, writer_bytes(&listing));
        commit_archive_load(&c->decided.archive, writer_bytes(&listing));
        commit_journal_abandon_file(&c->disk.journal);
        c->disk.changed_version++;
        node_leave_fast_path(world_node(w, i));
    }
    free(listing.data);
    await_same_stored_state(w);
}

/* The other properties of a run depend on smaller divisors of its seed. */
void full_tables_fill_by_seed(struct world *w)
{
    uint64_t kind = w->options.seed % 7;

    if (kind == 1) {
        full_tables_fill(w, CONTROL_NAMES_MAX);
        full_tables_fill_archive(w, COMMIT_ARCHIVE_BUCKETS);
    } else if (kind % 2 == 0 && kind != 0) {
        full_tables_fill(w, COMMIT_SMALL_STATE_ENTRIES);
    }
}
