#include "shuffle/control/member_epochs.h"

#include <stddef.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/control/codec.h"

#define M(member) offsetof(struct control_epochs, member)

static const struct field EPOCHS_FIELDS[] = {
        {"keeper", DIGITS, M(keeper), 0, 0},
        {"epoch", DIGITS, M(epoch), 0, 0},
        {"can_lead", BOOLEAN, M(can_lead), 0, 0},
        {"is_waiting", BOOLEAN, M(is_waiting), 0, 0},
        {"is_disk_failing", BOOLEAN, M(is_disk_failing), 0, OPTIONAL},
        {"has_slow_disk", BOOLEAN, M(has_slow_disk), 0, OPTIONAL},
        {"disk", DIGITS, M(disk), 0, OPTIONAL},
        {"history", DIGITS, M(history), 0, OPTIONAL},
        {"partitions_epoch", DIGITS, M(partitions_epoch), 0, OPTIONAL},
        {"unreachable", ASCENDING_IDS, M(unreachable), M(unreachable_count), OPTIONAL},
        {"is_in_use", BOOLEAN, M(is_in_use), 0, OPTIONAL},
        {"is_idle", BOOLEAN, M(is_idle), 0, OPTIONAL},
        {"unanswering", ASCENDING_IDS, M(detours.unanswering), M(detours.unanswering_count),
                OPTIONAL},
        {"avoided", ASCENDING_IDS, M(detours.avoided), M(detours.avoided_count), OPTIONAL},
        {"sources", STAGE_NUMBERS, M(detours.sources), M(detours.sources_count), OPTIONAL},
        {"jobs", STAGE_NUMBERS, M(detours.jobs), M(detours.jobs_count), OPTIONAL},
};

bool control_read_epochs(struct control_memory *m, struct bytes json, struct control_epochs *epochs)
{
    epochs->is_known = codec_read_message(
            m, json, EPOCHS_FIELDS, COUNT_OF(EPOCHS_FIELDS), NULL, epochs, sizeof(*epochs));
    return epochs->is_known;
}

int control_write_epochs(const struct control_epochs *epochs, char *text, size_t capacity)
{
    return codec_write_message(EPOCHS_FIELDS, COUNT_OF(EPOCHS_FIELDS), 0, epochs, text, capacity);
}

bool control_epochs_are_equal(const struct control_epochs *a, const struct control_epochs *b)
{
    return codec_are_equal(EPOCHS_FIELDS, COUNT_OF(EPOCHS_FIELDS), a, b);
}

uint64_t control_zone_id(struct bytes name)
{
    return name.size > 0 ? hash_xxh3(name) : 0;
}

static const struct control_stage_number *copy_counts(struct writer *arrays, struct writer *texts,
        const struct control_stage_number *counts, size_t count)
{
    struct control_stage_number *copy = writer_copy_array(arrays, counts, count * sizeof(*counts));

    for (size_t i = 0; i < count; i++) {
        copy[i].stage = writer_copy(texts, counts[i].stage);
    }
    return copy;
}

struct control_epochs *control_epochs_copy(const struct control_epochs *epochs)
{
    const struct control_detours *from = &epochs->detours;
    size_t ids_count = epochs->unreachable_count + from->unanswering_count + from->avoided_count;
    size_t arrays_bytes = sizeof(*epochs) + ids_count * sizeof(uint64_t) +
                          (from->sources_count + from->jobs_count) * sizeof(*from->jobs);
    size_t texts_bytes = (from->sources_count + from->jobs_count) * SHUFFLE_STAGE_MAX;
    struct writer arrays = writer_of(xmalloc(arrays_bytes + texts_bytes), arrays_bytes);
    struct writer texts = writer_of(arrays.data + arrays_bytes, texts_bytes);
    struct control_epochs *copy = writer_copy_array(&arrays, epochs, sizeof(*epochs));
    struct control_detours *d = &copy->detours;

    copy->unreachable = writer_copy_array(
            &arrays, copy->unreachable, copy->unreachable_count * sizeof(uint64_t));
    d->unanswering =
            writer_copy_array(&arrays, d->unanswering, d->unanswering_count * sizeof(uint64_t));
    d->avoided = writer_copy_array(&arrays, d->avoided, d->avoided_count * sizeof(uint64_t));
    d->sources = copy_counts(&arrays, &texts, d->sources, d->sources_count);
    d->jobs = copy_counts(&arrays, &texts, d->jobs, d->jobs_count);
    return copy;
}

void control_epochs_set(
        struct shuffle_members *members, uint64_t id, const struct control_epochs *epochs)
{
    struct shuffle_member *member = &shuffle_members_entry(members, id)->facts;
    struct control_epochs *copy = control_epochs_copy(epochs);

    /* A history outlives a restart, so it is kept until the new process's KV entries arrive, and
     * while that process runs without its data directory. Otherwise an empty node could forget that
     * the history exists, and found a second one. */
    if (!copy->is_known && (!member->active || !member->can_commit) && copy->history == 0) {
        copy->history = control_epochs_of(member)->history;
    }
    free(member->epochs);
    member->epochs = copy;
}
