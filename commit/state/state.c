#include "commit/state/state.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

/* --- lookups in the decided state --- */

const struct commit_placement *commit_find_placement(const struct commit *c, struct bytes stage)
{
    return commit_decided_find_placement(&c->decided, stage);
}

bool commit_is_placed(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    const struct commit_placement *placement = commit_find_placement(c, stage);

    return placement != NULL && shuffle_wire_has_sink(&placement->sinks, sink);
}

const struct shuffle_partition *commit_find_partitions(const struct commit *c, struct bytes stage)
{
    return shuffle_partitions_of(&c->decided.partitions.entries, stage);
}

bool commit_is_granted(const struct commit *c, const struct shuffle_partition *claim)
{
    const struct shuffle_partition *first = commit_find_partitions(c, bytes_text(claim->stage));

    return first != NULL && first->count == claim->count &&
           shuffle_wire_is_same_sink(&first[claim->index].holder, &claim->holder);
}

const struct shuffle_wire_sinks *commit_find_unpartitioned_sinks(
        const struct commit *c, struct bytes stage)
{
    const struct commit_placement *placement = commit_find_placement(c, stage);

    return placement != NULL && placement->sinks.owners.size == 0 &&
                           commit_find_partitions(c, stage) == NULL
                   ? &placement->sinks
                   : NULL;
}

const struct shuffle_name *commit_find_name(const struct commit *c, const struct shuffle_name *name)
{
    return shuffle_names_find(&c->decided.named_sources, name->stage, name->name);
}

const struct shuffle_name *commit_recall_name(
        const struct commit *c, const struct shuffle_name *name, struct shuffle_name *archived)
{
    if (commit_archive_find(&c->decided.archive, name, archived)) {
        return archived;
    }
    return commit_find_name(c, name);
}

/* --- Paxos values --- */

bool commit_value_parse(struct commit_value *value, struct bytes text)
{
    struct control_memory memory = {.lists_count = 0};
    struct epoch_message msg;
    char *copy;

    if (text.size == 0 || !epoch_message_read(&memory, text, &msg) || msg.kind != EPOCH_ACCEPT) {
        control_memory_close(&memory);
        return false;
    }
    copy = memcpy(xmalloc(text.size + 1), text.data, text.size);
    copy[text.size] = '\0';
    commit_value_clear(value);
    *value = (struct commit_value){.decoded = msg.accept, .text = copy, .memory = memory};
    return true;
}

/* Encoding and decoding the proposal both copies its lists and applies the receivers' checks. */
bool commit_value_set(
        struct commit *c, struct commit_value *value, const struct epoch_value *proposal)
{
    const struct epoch_message accept = {EPOCH_ACCEPT, .accept = *proposal};

    return epoch_message_write(&accept, c->text, COMMIT_TEXT_BYTES) == 0 &&
           commit_value_parse(value, bytes_text(c->text));
}

void commit_value_clear(struct commit_value *value)
{
    free(value->text);
    control_memory_close(&value->memory);
    *value = (struct commit_value){.text = NULL};
}
