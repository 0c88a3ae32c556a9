#include "clients/c/peers/peer_list.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "shuffle/wire/wire.h"

void peer_list_close(struct peer_list *list)
{
    free(list->nodes);
    free(list->sinks);
}

static const struct shuffle_sink_id *find_departed(const struct peer_list *list, uint64_t node)
{
    return array_find_id(list->departed, list->departed_count, sizeof(*list->departed), node);
}

bool peer_list_has_departed(const struct peer_list *list, uint64_t node)
{
    return find_departed(list, node) != NULL;
}

static void forget_departure(struct peer_list *list, const struct shuffle_sink_id *id)
{
    if (id != NULL) {
        array_remove(list->departed, &list->departed_count, (size_t)(id - list->departed), 1,
                sizeof(*id));
    }
}

void peer_list_on_message(struct peer_list *list, const struct shuffle_wire_sender *sender)
{
    const struct shuffle_sink_id *id = find_departed(list, sender->node);

    if (id != NULL && sender->incarnation != shuffle_incarnation(id->generation, id->number)) {
        forget_departure(list, id);
    }
}

static void note_departure(struct peer_list *list, struct shuffle_sink_id id)
{
    if (list->departed_count == PEER_DEPARTED_MAX) {
        forget_departure(list, &list->departed[0]);
    }
    list->departed[list->departed_count++] = id;
}

/* Reports each sink that is in `these` but not in `others`. */
static void report_changes(struct peer_list *list, struct peer_inbox *in,
        enum weft_message_kind kind, struct bytes these, struct bytes others)
{
    const struct shuffle_wire_sinks sinks = {.packed = these};

    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(&sinks, i);

        if (shuffle_wire_has_sink(&(struct shuffle_wire_sinks){.packed = others}, &id)) {
            continue;
        }
        peer_inbox_push_notice(in, kind, id.node, bytes_of(NULL, 0));
        if (kind == WEFT_MESSAGE_LEFT) {
            note_departure(list, id);
        } else {
            forget_departure(list, find_departed(list, id.node));
        }
    }
}

bool peer_list_set_sinks(struct peer_list *list, struct peer_inbox *in, struct bytes sinks)
{
    struct bytes before = bytes_of(list->sinks, list->sinks_bytes);
    uint8_t *copy = malloc(sinks.size + 1);

    if (copy == NULL) {
        return false;
    }
    if ((in->options & WEFT_PEERS_WATCH) != 0) {
        report_changes(list, in, WEFT_MESSAGE_LEFT, before, sinks);
        report_changes(list, in, WEFT_MESSAGE_JOINED, sinks, before);
    }
    free(list->sinks);
    list->sinks = memcpy(copy, sinks.data, sinks.size);
    list->sinks_bytes = sinks.size;
    return true;
}

bool peer_list_set_nodes(struct peer_list *list, const struct shuffle_wire_peers *peers)
{
    struct reader reader = reader_of(peers->nodes);
    size_t count = peers->nodes.size / sizeof(uint64_t);
    uint64_t *nodes = realloc(list->nodes, (count + 1) * sizeof(uint64_t));

    if (nodes == NULL) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        nodes[i] = reader_u64le(&reader);
    }
    list->self = peers->self;
    list->nodes = nodes;
    list->count = count;
    return true;
}

bool peer_list_contains(const struct peer_list *list, uint64_t node)
{
    return sort_find_id(list->nodes, list->count, sizeof(*list->nodes), node) != NULL;
}
